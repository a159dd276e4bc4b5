#!/bin/sh
# test: soak
# Backups on a real S3 server. It needs SeaweedFS's `weed` in PATH; conda-forge has it.
. "$(dirname "$0")/lib.sh"
command -v weed >/dev/null || { echo "skipped: no weed in PATH" && exit 0; }
cluster up --nodes 1 --base-port "$P" >/dev/null || die "up"
rm -f "$port_lock" && reserve_ports # ten more, for the store
unset AWS_ENDPOINT_URL_S3 AWS_SESSION_TOKEN
export AWS_ENDPOINT_URL="http://127.0.0.1:$P" AWS_ACCESS_KEY_ID=key AWS_SECRET_ACCESS_KEY=secret AWS_REGION=us-east-1
export no_proxy='*'
mkdir "$T/weed"
echo '{"identities": [{"name": "test", "credentials": [{"accessKey": "key", "secretKey": "secret"}],
    "actions": ["Admin", "Read", "Write", "List"]}]}' >"$T/weed/s3.json"
weed -logtostderr server -dir "$T/weed" -ip 127.0.0.1 -ip.bind 127.0.0.1 -master.telemetry=false -master.peers none \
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
