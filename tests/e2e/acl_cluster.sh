#!/bin/sh
# Access rules on three nodes: kvctl, concurrent changes, monitoring, the audit log, restarts and backups.
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
cluster up --nodes 3 --base-port "$P" >/dev/null || die "the cluster does not start"
as() { # NODE USER COMMAND..
    node=$1 user=$2
    shift 2
    redis-cli -h "127.0.0.$node" -p "$P" --no-auth-warning --user "$user" --pass "$user-secret" "$@" 2>&1
}
field() { kvctl user list -o json | jq -r ".users[] | select(.name == \"$1\") | .$2"; } # USER FIELD
echo root-secret | kvctl user add root admin '*' >/dev/null || die "an administrator"

echo app-secret | kvctl user add app write default --rules '+nothing' 2>"$T/said" && die "an unknown command is accepted"
grep -q "'+nothing': Unknown command" "$T/said" || die "it says: $(cat "$T/said")"
echo app-secret | kvctl user add app write default --rules '~app:* +@all -@dangerous' >/dev/null || die "user add"
for node in 1 2 3; do
    expect "an allowed key on node $node" OK "$(as $node app set app:1 v)"
    expect "a forbidden command" "NOPERM User app has no permissions to run the 'flushall' command" "$(as $node app flushall)"
    as $node app eval "redis.call('get', KEYS[1]) return redis.call('get', 'secret')" 1 app:1 | grep -q 'ACL failure' ||
        die "a script from node $node reads a forbidden key"
done
expect "ACL shows what kvctl has set" "user app on sanitize-payload #(argon2id) $(field app rules)" \
    "$(as 2 root acl list | grep app | tee "$T/own.acl")"
kvctl user apply "$T/own.acl" 2>/dev/null && die "a list without digests is applied, and removes the password"
kvctl user list | grep -q -- '-@dangerous' || die "the table lacks the rules"
kvctl user alter app --no-rules >/dev/null || die "--no-rules"
expect "without rules" "null OK" "$(field app rules) $(as 3 app set other v)"

kvctl user alter app --rules '+get' >/dev/null || die "--rules"
changes=
for i in 1 2 3 4 5 6; do
    as $((i % 3 + 1)) root acl setuser app "~k$i" >"$T/change-$i" &
    changes="$changes $!"
done
for pid in $changes; do wait "$pid"; done
expect "concurrent changes all hold" "6 6" "$(cat "$T"/change-* | grep -c OK) $(field app rules | grep -o '~k' | wc -l)"
as 1 root acl setuser app "~$(printf '%017000d' 0)" | grep -q 'at most 16 KiB' || die "rules have no limit"

kvctl user add monitor read '*' --new-key "$T/monitor.key" --rules +info >/dev/null || die "a user for monitoring"
monitor() { kvctl --key "$T/monitor.key" "$@" >"$T/said" 2>&1; }
for command in status doctor 'node may-stop 1' ready 'job list'; do
    # shellcheck disable=SC2086 # The command has several words.
    monitor $command
    if [ $? = 5 ] || grep -qi 'denied\|permissions' "$T/said"; then die "$command is refused: $(cat "$T/said")"; fi
done
for command in 'get app:1' scan "export $T/export.jsonl" hot; do
    # shellcheck disable=SC2086 # The command has several words.
    monitor $command
    expect "monitoring may not run $command" 5 $?
done

printf 'step one\nput hidden value\nstep two\nEVAL "error(redis.call(ARGV[1], KEYS[1]))" 1 hidden get\n' |
    kvctl saga run - >/dev/null 2>&1
kvctl saga list -o json | grep -q ': value' || die "the saga's failure does not quote a value"
monitor saga list -o json || die "saga list is refused: $(cat "$T/said")"
expect "monitoring sees nothing of other users' sagas" '' "$(grep -o ': value' "$T/said")"

expect "the slow log's threshold" OK "$(as 1 root config set slowlog-log-slower-than 0)"
as 1 root get slow >/dev/null
as 1 root slowlog get | grep -qx slow || die "the new threshold has no effect"
for threshold in 1500 -1; do
    as 1 root config set slowlog-log-slower-than $threshold >/dev/null
    expect "CONFIG GET" $threshold "$(as 1 root config get slowlog-log-slower-than | tail -n 1)"
done
as 1 root config set slowlog-log-slower-than soon | grep -q 'integer' || die "a word is accepted as a threshold"

expect "SETUSER" OK "$(as 1 root acl setuser moved on '>moved-secret' '~app:*' +get)"
as 1 root acl setuser moved moved-secret >/dev/null
expect "SETUSER by kvctl" OK "$(kvctl ACL SETUSER idle off '>idle-secret' '~*' '&*' +@all)"
expect "its user" false "$(field idle enabled)"
kvctl ACL SETUSER idle +nothing 2>&1 | grep -q "'+nothing': Unknown command" || die "kvctl does not name a bad rule"
kvctl ACL SETUSER brief >/dev/null
expect "DELUSER by kvctl" 1 "$(kvctl ACL DELUSER brief nobody -o raw)"
expect "another node knows the user at once" v "$(as 3 moved get app:1)"
grep -rqs 'audit user=root.*setuser moved on (password) ~app:\* +get' "$T/c/node-1" || die "SETUSER is not audited"
! grep -rqs moved-secret "$T/c" || die "a password is in a node's files"

listed=$(as 1 root acl list)
kvctl backup create "$T/backup" >/dev/null 2>&1 || die "the backup"
expect "DELUSER" 3 "$(as 2 root acl deluser moved idle app)"
kvctl backup restore "$T/backup" --only-users >/dev/null 2>"$T/said" || die "the restore: $(cat "$T/said")"
expect "a backup has the rules" "$listed" "$(as 1 root acl list)"
cluster kill 3 >/dev/null && cluster start 3 >/dev/null || die "the restart"
expect "rules and passwords outlast it" "NOPERM No permissions to access a key" "$(as 3 moved get other)"
