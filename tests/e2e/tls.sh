#!/bin/sh
# TLS on the Redis ports, with redis-cli: large values and pipelines, clients that do not speak it, a certificate that
# is replaced on SIGHUP, and files that are wrong.
. "$(dirname "$0")/lib.sh"
certificate() { # NAME
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj "/CN=$1" \
        -addext subjectAltName=IP:127.0.0.1 -keyout "$T/$1.key" -out "$T/$1.pem" 2>/dev/null || die "openssl req"
}
install_certificate() { cp "$T/$1.pem" "$T/cert.pem" && cp "$T/$2.key" "$T/key.pem"; }
redis() { # TRUSTED ARGUMENTS..
    trusted=$1
    shift
    redis-cli --tls --cacert "$T/$trusted.pem" -p "$P" "$@"
}
node() { exec "$B/kvd" --node-data "$T/d" --resp-port "$P" --native-port "$N" --limit-handshake 1s "$@"; }
refused() { # WHAT PATTERN OPTIONS..
    what=$1 pattern=$2
    shift 2
    said=$(node "$@" 2>&1) && die "$what: starts"
    echo "$said" | grep -q "$pattern" || die "$what: says '$said'"
    echo "ok: $what"
}
certificate first
certificate second
refused "a missing file" "tls.cert: .*No such file" --tls-cert "$T/none" --tls-key "$T/first.key"
refused "a key as certificate" "tls.cert: .*not a usable PEM" --tls-cert "$T/first.key" --tls-key "$T/first.key"
refused "another certificate's key" "tls.key: .*not the" --tls-cert "$T/first.pem" --tls-key "$T/second.key"
openssl pkey -in "$T/first.key" -aes128 -passout pass:secret -out "$T/locked.key" || die "openssl pkey"
refused "a key with a passphrase" "tls.key: .*unencrypted" --tls-cert "$T/first.pem" --tls-key "$T/locked.key"

install_certificate first first
node --tls-cert "$T/cert.pem" --tls-key "$T/key.pem" 2>"$T/node.log" &
pid=$!
started="$started $pid"
until_ok 20 "$B/kvctl" --addr "127.0.0.1:$N" --key "$T/d/client.key" ready --timeout 1s || die "no start"
expect "SET" OK "$(redis first SET k v)"
expect "the cluster port" v "$(redis first -c -p $((P + 2)) GET k)"
expect "the Sentinel port" "127.0.0.1 $P" "$(redis first -p $((P + 4)) SENTINEL get-master-addr-by-name any | xargs)"
head -c 1000000 /dev/urandom >"$T/value"
expect "a large value goes in" OK "$(redis first -x SET large <"$T/value")"
redis first -r 20 GET large >"$T/got"
for _ in $(seq 20); do cat "$T/value" && echo; done | cmp -s - "$T/got" || die "a large value comes back changed"
expect "a pipeline" "errors: 0, replies: 20000" \
    "$(seq 20000 | sed 's/.*/INCR n\r/' | redis first --pipe | tail -n 1)"
expect "a client without TLS is told" "ERR this port requires TLS; use redis-cli --tls, or rediss://" \
    "$(redis-cli -p "$P" PING | head -n 1)"
printf '\026\003\001\000\005hello' | timeout 20 nc 127.0.0.1 "$P" >/dev/null || die "a broken handshake is not closed"
timeout 20 nc -d 127.0.0.1 "$P" || die "a silent client is not closed"

mkfifo "$T/in"
redis first <"$T/in" >"$T/open.out" 2>&1 &
started="$started $!"
exec 3>"$T/in"
echo 'CLIENT SETNAME kept' >&3
until_ok 10 grep -q OK "$T/open.out" || die "no connection"
install_certificate second first
kill -HUP $pid
until_ok 10 grep -q tls-kept "$T/node.log" || die "a certificate without its key is not reported"
expect "the old certificate stays" PONG "$(redis first PING)"
ask() { "$B/kvctl" --addr "127.0.0.1:$N" --key "$T/d/client.key" "$@" 2>&1; }
doctor_says() { ask doctor -o json | grep -q "$1"; }
doctor_says '"file_refused".*tls.key: ' || die "doctor misses the refused files: $(ask doctor)"
ask node may-stop 1 --timeout 3s | grep -q 'refused the new contents of tls.cert' || die "may-stop misses them"
# openssl ca is the one command that takes both dates in every version.
printf '%s\n' '[ca]' 'default_ca=own' '[own]' "database=$T/index" "new_certs_dir=$T" 'rand_serial=yes' \
    'unique_subject=no' 'default_md=sha256' 'policy=any' '[any]' 'commonName=supplied' >"$T/ca.conf"
: >"$T/index"
openssl req -new -key "$T/second.key" -subj /CN=second -out "$T/second.csr" || die "openssl req"
dated() { # NAME FIRST_YEAR LAST_YEAR
    openssl ca -batch -notext -config "$T/ca.conf" -selfsign -keyfile "$T/second.key" -in "$T/second.csr" \
        -startdate "${2}0101000000Z" -enddate "${3}0101000000Z" -out "$T/$1.pem" 2>/dev/null || die "openssl ca"
}
stays() { # NAME MESSAGE
    install_certificate "$1" second
    kill -HUP $pid
    until_ok 10 grep -q "tls-kept.*$2" "$T/node.log" || die "a certificate that is $1 is not reported"
    expect "the old certificate stays for one that is $1" PONG "$(redis first PING)"
}
dated expired 2001 2002 && stays expired 'the certificate expired at 2002-01-01'
dated early 2101 2102 && stays early 'not yet valid.*2101-01-01'
cat "$T/second.pem" "$T/expired.pem" >"$T/chained.pem" && stays chained 'of the chain expired'
install_certificate second second
kill -HUP $pid
until_ok 10 grep -q tls-read "$T/node.log" || die "the certificate is not read again"
expect "the new certificate" PONG "$(redis second PING)"
doctor_says file_refused && die "doctor still reports the refused files"
cp "$T/d/clients.keys" "$T/clients.keys" && echo 'not a key' >>"$T/d/clients.keys" && kill -HUP $pid
until_ok 10 doctor_says '"file_refused".*clients.keys:[0-9]' || die "doctor misses the refused list of keys"
cp "$T/clients.keys" "$T/d/clients.keys"
redis first PING >/dev/null 2>&1 && die "the old certificate is still shown"
echo 'CLIENT GETNAME' >&3
until_ok 10 grep -q kept "$T/open.out" || die "the reload has closed a connection"
kill $pid
wait $pid || die "the node does not stop cleanly"
refused "a start that forgets TLS" "has served TLS.*delete .*tls-required"

install_certificate expired second
cp "$T/expired.pem" "$T/authorities.pem"
node --tls-cert "$T/cert.pem" --tls-key "$T/key.pem" --tls-client-ca "$T/authorities.pem" 2>"$T/expired.log" &
pid=$!
started="$started $pid"
until_ok 10 grep -q 'tls-out-of-date.*expired' "$T/expired.log" || die "a start with an expired certificate is silent"

until_ok 20 doctor_says client_ca_expired || die "doctor misses the expired authority: $(ask doctor)"
cat "$T/first.pem" >>"$T/authorities.pem" && kill -HUP $pid
until_ok 10 doctor_says '"client_ca_expiring".*expired .* ago' || die "doctor misses one expired authority of two"
cp "$T/first.pem" "$T/authorities.pem" && kill -HUP $pid
until_ok 10 doctor_says '"client_ca_expiring".*expires in' || die "doctor does not warn before an authority expires"
dated renewed 2001 2102 && cat "$T/expired.pem" "$T/renewed.pem" >"$T/authorities.pem" && kill -HUP $pid
is_renewed() { ask doctor -o json | grep certificate_expired | grep -qv client_ca_; }
until_ok 10 is_renewed || die "doctor reports an authority that has been renewed: $(ask doctor)"
