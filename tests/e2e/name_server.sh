#!/bin/sh
# A name server that never answers holds up neither kvctl's timeout nor the end of a process.
. "$(dirname "$0")/lib_namespace.sh"
. "$(dirname "$0")/lib.sh"
# A lookup takes at least five attempts of 30 s.
printf 'nameserver 127.0.0.1\nsearch a b c d e f g h i\noptions timeout:30 attempts:5\n' >"$T/resolv.conf"
printf 'passwd: files\ngroup: files\nhosts: dns\n' >"$T/nsswitch.conf"
mount --bind "$T/resolv.conf" /etc/resolv.conf && mount --bind "$T/nsswitch.conf" /etc/nsswitch.conf || die "mount"
/usr/bin/python3 -u -c '
import socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("127.0.0.1", 53))
print("listening")
for _ in range(1000):
    print(server.recv(512))' >"$T/questions" &
started="$started $!"
until_ok 20 grep -q listening "$T/questions" || die "no name server"
"$B/kvd" --make-key "$T/key" >/dev/null || die "a key"

for command in 'get key' ready status; do
    # shellcheck disable=SC2086 # the words of a command
    timeout 60 "$B/kvctl" --addr one.test:7401,two.test:7401 --key "$T/key" --timeout 300ms $command 2>"$T/err"
    code=$?
    [ $code != 0 ] && [ $code != 124 ] && grep -q one.test "$T/err" || die "kvctl $command exits $code: $(cat "$T/err")"
done
grep -q one "$T/questions" || die "kvctl has not asked the name server"
echo "ok: kvctl ends although the name server is silent"

# The kernel drops a signal to process 1 that has no handler.
unshare --pid --fork "$B/kvctl" --addr three.test:7401 --key "$T/key" --timeout 100s backup follow "$T/archive" &
parent=$!
until_ok 30 grep -q three "$T/questions" || die "the archiver does not start"
kill -TERM "$(pgrep -P $parent)"
wait $parent
expect "as process 1, kvctl ends on SIGTERM" 143 $?
