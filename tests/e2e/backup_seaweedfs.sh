#!/bin/sh
# test: soak seconds=900
# Follows docs/guide/s3.md on a real S3 server, with its profile and its policy. `tools/deps soak` installs SeaweedFS.
. "$(dirname "$0")/lib.sh"
weed=$(sh tools/deps seaweedfs) || { echo "skipped: SeaweedFS is missing" && exit 0; }
guide() { awk -v fence="\`\`\`$1" '/^```/ { is_in = $0 == fence; next } is_in' docs/guide/s3.md; }
cluster up --nodes 1 --base-port "$P" >/dev/null || die "up"
rm -f "$port_lock" && reserve_ports # ten more, for the store
for name in $(env | sed -n 's/^\(AWS_[A-Z0-9_]*\)=.*/\1/p'); do unset "$name"; done
export AWS_ENDPOINT_URL="http://127.0.0.1:$P" AWS_ACCESS_KEY_ID=key AWS_SECRET_ACCESS_KEY=secret AWS_REGION=us-east-1
export no_proxy='*' AWS_CONFIG_FILE="$T/aws.config" AWS_SHARED_CREDENTIALS_FILE="$T/none"
mkdir "$T/weed" "$T/bin"
jq -n '{identities: [("key", "kvd", "keeper", "reader") |
    {name: ., credentials: [{accessKey: ., secretKey: "secret"}], actions: [select(. == "key") | "Admin"]}]}' >"$T/weed/s3.json"
"$weed" -logtostderr server -dir "$T/weed" -ip 127.0.0.1 -ip.bind 127.0.0.1 -master.telemetry=false -master.peers none \
    -volume.max 100 \
    -master.volumeSizeLimitMB 100 -s3 -s3.config "$T/weed/s3.json" -s3.port.iceberg 0 \
    -s3.port "$P" -s3.port.grpc $((P + 1)) -master.port $((P + 2)) -master.port.grpc $((P + 3)) \
    -volume.port $((P + 4)) -volume.port.grpc $((P + 5)) -filer.port $((P + 6)) -filer.port.grpc $((P + 7)) \
    >"$T/weed.log" 2>&1 &
started="$started $!"
s3() { curl -fsS --max-time 60 --aws-sigv4 aws:amz:us-east-1:s3 --user key:secret \
    -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' -X PUT "$@"; }
until_ok 120 s3 "$AWS_ENDPOINT_URL/bucket" || die "the store does not start"

openssl rand -hex 32 >"$T/key"
expect_nothing "the promises of a dest" "$B/dest_check" s3://bucket/plain check
expect_nothing "and with a key" "$B/dest_check" s3://bucket/secret check "$T/key"
s3 -d x "$AWS_ENDPOINT_URL/bucket/many/[0001-1100]" || die "cannot fill the bucket"
expect "a listing has two pages" 1100 "$("$B/dest_check" s3://bucket/many list | wc -l)"

awk 'BEGIN { for (i = 0; i < 20000; i++) printf "row%d\t%01000d\n", i, i }' | kvctl import -q - >/dev/null || die "import"
kvctl export "$T/before.tsv" -q >/dev/null || die "export"
kvctl backup create s3://bucket/monday --key-file "$T/key" || die "create"
kvctl backup create s3://bucket/monday --key-file "$T/key" 2>/dev/null
expect "a backup is not overwritten" 2 $?
AWS_SECRET_ACCESS_KEY=wrong "$B/kvctl" backup verify s3://bucket/monday 2>/dev/null
expect "a wrong secret is refused" 5 $?
kvctl backup restore s3://bucket/monday --key-file "$T/key" --keyspace default --as copy || die "restore"
kvctl export "$T/after.tsv" --keyspace copy -q >/dev/null || die "export"
expect "the keys are back" "$(sort "$T/before.tsv" | cksum)" "$(sort "$T/after.tsv" | cksum)"
s3 -X DELETE "$AWS_ENDPOINT_URL/bucket/monday/000002.rows" || die "delete"
kvctl backup verify s3://bucket/monday --key-file "$T/key" 2>&1 | grep -q '000002.rows: damaged: it is missing' ||
    die "a missing file is not named"

"$B/kvctl" --cluster "$T/c/cluster.json" backup follow s3://bucket/archive --key-file "$T/key" 2>"$T/follow.log" &
started="$started $!"
until_ok 60 grep -q 'its newest base' "$T/follow.log" || die "the archive has no base"
kvctl put last word --keyspace copy >/dev/null || die "put"
moment=$(sleep 0.01 && date -u +%FT%T.%3NZ)
kvctl keyspace drop copy --yes copy >/dev/null || die "drop"
kvctl backup restore s3://bucket/archive --key-file "$T/key" --at "$moment" --keyspace copy || die "restore a moment"
expect "the last write before the drop is back" word "$(kvctl get last --keyspace copy)"
kvctl backup verify s3://bucket/archive --key-file "$T/key" || die "verify the archive"
kvctl backup unfollow >/dev/null || die "unfollow"

s3 -H 'x-amz-bucket-object-lock-enabled: true' "$AWS_ENDPOINT_URL/backups" || die "cannot make the guide's bucket"
s3 "$AWS_ENDPOINT_URL/backups?object-lock=" -H 'Content-Type: application/xml' -d '<ObjectLockConfiguration>
    <ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days>
    </DefaultRetention></Rule></ObjectLockConfiguration>' || die "cannot lock the bucket"
# The user `kvd` has the guide's policy, `keeper` may not delete, and `reader` may only list and read.
guide json | jq '.Statement |= ({kvd: ., keeper: .[:2], reader: (.[:2] | .[1].Action = ["s3:GetObject"])} |
    [to_entries[] | .value[] + {Principal: ["arn:aws:iam::*:user/" + .key]}])' >"$T/policy" || die "the guide's policy"
s3 "$AWS_ENDPOINT_URL/backups?policy=" -H 'Content-Type: application/json' -d "@$T/policy" || die "the policy is refused"
guide ini >"$AWS_CONFIG_FILE"
printf '#!/bin/sh\necho %s\n' "'{\"Version\": 1, \"AccessKeyId\": \"kvd\", \"SecretAccessKey\": \"secret\"}'" >"$T/bin/aws"
printf '#!/bin/sh\nexec "%s" --cluster "%s" "$@"\n' "$(realpath "$B/kvctl")" "$T/c/cluster.json" >"$T/bin/kvctl"
chmod +x "$T/bin/aws" "$T/bin/kvctl"
guide sh | sed "s|https://s3.example.com|$AWS_ENDPOINT_URL|" >"$T/guide.sh"
grep -q "^export AWS_ENDPOINT_URL=$AWS_ENDPOINT_URL " "$T/guide.sh" || die "the guide names no server to replace"
AWS_ACCESS_KEY_ID='' AWS_SECRET_ACCESS_KEY='' PATH="$T/bin:$PATH" sh -e "$T/guide.sh" || die "the guide's commands"
expect "the guide restores the keys" "$(kvctl get row7)" "$(kvctl get row7 --keyspace monday)"

archive_as() { # USER; until its archive has a new write, and it has combined the first chunks
    AWS_ACCESS_KEY_ID=$1 "$B/kvctl" --cluster "$T/c/cluster.json" backup follow "s3://backups/$1" 2>"$T/$1.log" &
    archiver=$!
    started="$started $archiver"
    until_ok 300 writes_until_packed "$1" || die "$1 combines no chunks: $(cat "$T/$1.log")"
    kvctl put last "$1" >/dev/null && sleep 3 && kvctl backup unfollow >/dev/null
    wait "$archiver"
    AWS_ACCESS_KEY_ID=reader "$B/kvctl" --cluster "$T/c/cluster.json" backup restore "s3://backups/$1" \
        --keyspace default --as "$1" 2>"$T/restore.log" || die "restore: $(cat "$T/restore.log")"
    grep -q 'without a lease' "$T/restore.log" || die "a reader is not told that it has no lease"
    expect "the archive of $1 has the last write" "$1" "$(kvctl get last --keyspace "$1")"
    AWS_ACCESS_KEY_ID=reader "$B/kvctl" backup verify "s3://backups/$1" || die "verify"
}
objects() { "$B/dest_check" "s3://backups/$1" list; }
writes_until_packed() { kvctl incr ticks && objects "$1" | grep -q '^packs/'; }
archive_as kvd
objects kvd | grep -q 'log/000000000150' && die "a combined chunk stays"
archive_as keeper
objects keeper | grep -q 'log/000000000001' || die "a chunk is deleted without the right"
grep -q 'refuses deletions' "$T/keeper.log" || die "the archiver does not say that it cannot delete"
