#!/bin/sh
# What the numbers of SELECT mean, what FLUSHALL empties and what protection refuses: in a new cluster, in one that was
# upgraded, and after a restore of each.
. "$(dirname "$0")/lib.sh"
use_cheap_passwords
. tests/e2e/lib_node.sh
k() { kvctl "$@" --timeout 30s >"$T/said" 2>&1 || die "$*: $(cat "$T/said")"; }
cli() { redis-cli -p "$P" --no-auth-warning "$@" 2>&1; }
lines() { # DATABASE COMMAND..: the replies on one line
    database=$1
    shift
    printf '%s\n' "$@" | cli -n "$database" | grep . | paste -sd ' ' -
}
says() { case $3 in *"$2"*) echo "ok: $1" ;; *) die "$1: want '$2' in '$3'" ;; esac; } # WHAT WANT GOT
names() { kvctl keyspace list -o raw | paste -sd ' ' -; }
create() { k keyspace create "$@" --partition hash:1; }
begin() {
    [ ! -d "$T/c" ] || cluster down >/dev/null || die "down"
    rm -rf "$T/c"
    cluster up --nodes 1 --base-port "$P" >/dev/null || die "up"
    until_ok 20 has_layout || die "the cluster is not founded"
}
has_layout() { kvctl keyspace show default -o json | jq -e '.layout == "adaptive"' >/dev/null; }

# --- numbers ---
begin
create orders
k put order 1 --keyspace orders
expect "reads of a database that does not exist" "0 -2 0 none 0" \
    "$(lines 2 'GET order' DBSIZE 'TTL order' 'KEYS *' 'SCAN 0' 'TYPE order' 'HLEN h' 'LRANGE l 0 -1' RANDOMKEY)"
says "also help" "Print this help" "$(timeout 10 redis-cli -p "$P" -n 2 object help)"
expect "create nothing" "default orders" "$(names)"
expect "the first write does, also in MULTI" "OK OK QUEUED QUEUED OK 1 1" \
    "$(lines 0 'SET n 0' MULTI 'SELECT 2' 'INCR n' EXEC 'GET n')"
expect "an id is no number" "OK 1" "$(lines 2 FLUSHDB) $(kvctl dbsize --keyspace orders -o raw)"
says "nor is it shown as one" db=2147483647 "$(lines 0 'SELECT orders' 'CLIENT INFO')"
says "a number that is taken" "database 2 is keyspace 'db2'" "$(kvctl keyspace alter orders --database 2 2>&1)"
says "dbN keeps its own" "always database 2" "$(kvctl keyspace alter db2 --database 3 2>&1)"
says "0 is default's" "not a number from 1" "$(kvctl keyspace alter orders --database 0 2>&1)"
k keyspace alter orders --database 5
create carts --database 40 --mode ap
expect "given numbers" "1 OK" "$(lines 5 'GET order') $(lines 40 'SET cart 1')"
says "INFO knows them" db5:keys=1 "$(cli info keyspace)"
says "so does COPY" 1 "$(lines 5 'COPY order copy DB 5')"
says "dbN cannot take one" "database 5 is another keyspace" "$(kvctl keyspace create db5 2>&1)"
k export "$T/five.rdb" --db 5
expect "an export follows it" 1 "$(grep -ac order "$T/five.rdb")"

# --- FLUSHALL ---
expect "in a named keyspace" "OK OK 0" "$(lines 2 'SET n 1') $(lines 5 FLUSHALL) $(lines 0 'GET n')"
k put order 1 --keyspace orders
says "not in a script, while another database has keys" "another database has keys" \
    "$(cli eval "redis.call('flushall')" 0)"
says "nor in MULTI" "another database has keys" "$(lines 2 MULTI FLUSHALL EXEC)"
expect "of the databases" "OK 0 0 1" "$(lines 2 FLUSHALL DBSIZE) $(lines 0 DBSIZE) $(lines 5 DBSIZE)"
expect "in MULTI once they are empty" "OK OK QUEUED OK 0" "$(lines 2 'SET n 1' MULTI FLUSHALL EXEC DBSIZE)"

# --- protection ---
k keyspace alter orders --protect
for refused in FLUSHDB FLUSHALL "EVAL \"redis.call('flushdb')\" 0"; do
    says "$refused" "'orders' is protected" "$(lines 5 "$refused")"
done
says "MULTI" "'orders' is protected" "$(lines 5 MULTI FLUSHDB EXEC)"
says "kvctl" "'orders' is protected" "$(kvctl flushdb --keyspace orders 2>&1)"
says "a drop" "'orders' is protected" "$(kvctl keyspace drop orders --yes orders --force 2>&1)"
k keyspace alter db2 --protect
says "FLUSHALL from another database" "'db2' is protected" "$(lines 0 'SET n 0' FLUSHALL)"
expect "nothing is deleted" "0 1" "$(lines 0 'GET n') $(lines 5 'GET order')"
k keyspace alter db2 --unprotect
k backup create "$T/new"
says "a restore over it" "orders is protected" "$(kvctl backup restore "$T/new" --force 2>&1)"
k keyspace alter orders --unprotect
k backup restore "$T/new" --force
settings() { kvctl keyspace list -o json | jq -r '"\(.name):\(.database):\(.protected)"' | sort | paste -sd ' ' -; }
saved='carts:40:false db2:2:false default:0:false orders:5:true'
expect "a restore in place" "$saved" "$(settings)"

# --- rights ---
echo secret | k user add app write db3 admin carts --password
app() { cli --user app --pass secret "$@"; }
expect "the right on dbN creates it" OK "$(app -n 3 set n 1)"
says "but no other" NOPERM "$(app -n 4 set n 1)"
says "nor reads one" NOPERM "$(app -n 4 get n)"
says "FLUSHALL needs them all" NOPERM "$(app -n 3 flushall)"
expect "and deletes nothing" 1 "$(app -n 3 get n)"
k user alter app --new-key "$T/app.key"
says "a number is the cluster's to give" "on all keyspaces" \
    "$("$B/kvctl" --addr "127.0.0.1:$N" --key "$T/app.key" keyspace alter carts --database 7 2>&1)"

# --- an upgraded cluster ---
cluster down >/dev/null && rm -rf "$T/c" && tar -xzf tests/fixtures/numbers.tar.gz -C "$T" || die "the fixture"
node_start --cluster-upgrade-data true
kvctl() { ctl "$@"; }
expect "an id is a number, unless dbN exists" "1 3" "$(lines 2 'GET order') $(lines 3 'GET n')"
expect "what it keeps" 'keyspace alter orders --database none,keyspace alter default --flushall allow' \
    "$(kvctl upgrade status -o json | jq -r '[.kept[].command[6:] | select(test("replicas") | not)] | join(",")')"
says "FLUSHALL" "--flushall allow" "$(lines 0 FLUSHALL)"
expect "deletes nothing" "0 1" "$(lines 0 'GET n') $(lines 2 'GET order')"
k keyspace drop db3 --yes db3
expect "a dropped database leaves its number to nobody" "carts:null:false default:0:false orders:2:false" "$(settings)"
expect "FLUSHALL beside empty databases" "OK OK" "$(lines 1 FLUSHDB) $(lines 0 FLUSHALL)"
k keyspace alter default --flushall allow
k keyspace alter orders --database none
expect "both are changed" "0 OK OK 0" "$(lines 2 DBSIZE) $(lines 1 'SET n 1') $(lines 0 FLUSHALL) $(lines 1 DBSIZE)"
node_stop
kvctl() { "$B/kvctl" --cluster "$T/c/cluster.json" "$@"; }

# --- restores into new clusters ---
begin
create first
k backup restore "$T/old"
expect "of an earlier release" "1 3" "$(lines 2 'GET order') $(lines 3 'GET n')"
says "its FLUSHALL" "--flushall allow" "$(lines 0 FLUSHALL)"
says "a number that is taken" "database 2, which here is keyspace orders" \
    "$(kvctl backup restore "$T/new" --keyspace db2 2>&1)"
begin
create orders
k backup restore "$T/new"
expect "of this release" "$saved 1 1" "$(settings) $(lines 5 'GET order') $(lines 40 'GET cart')"
k backup restore "$T/new" --keyspace orders --as copy
expect "a copy has neither" '[null,false]' "$(kvctl keyspace show copy -o json | jq -c '[.database, .protected]')"
