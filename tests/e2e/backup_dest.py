"""backup_dest.py BUILD DIRECTORY KVCTL..: backups in directories and in a mock of S3. Run by backup_dest.sh."""
import hashlib
import json
import os
import signal
import socket
import struct
import subprocess
import sys
import threading
import time
from pathlib import Path

import s3_mock

BUILD, ROOT, KVCTL = Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:]
store = s3_mock.Store()
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")} | store.variables()
KEY, OTHER_KEY = ROOT / "backup.key", ROOT / "other.key"


def run(command, code=0, says="", **variables):
    environment = ENVIRONMENT | variables
    assert "127.0.0.1" in environment["AWS_ENDPOINT_URL"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120)
    said = done.stdout + done.stderr
    assert done.returncode == code and says in said, f"{command}: exit {done.returncode}, not {code} '{says}': {said}"
    return said


def kvctl(*words, **expected):
    return run([*KVCTL, *words], **expected)


def faults(method, *steps):
    """The next requests of that method get these steps, one each."""
    left = list(steps)

    def fault(request):
        if request.command != method or not left:
            return False
        left.pop(0)(request)
        return True
    store.fault = fault
    return left


def refusal(status, code):
    return lambda request: request.refuse(status, code)


def hang_up(request):
    request.close_connection = True


def store_and_hang_up(request):
    request.store()
    hang_up(request)


def restores(place, *options):
    kvctl("put", "greeting", "changed")
    kvctl("backup", "restore", place, "--force", *options)
    assert kvctl("get", "greeting", "-o", "raw").strip() == "plain-text"


def test_the_promises_of_a_dest():
    for place in ROOT / "contract", "s3://bucket/contract/", "s3://bucket":
        for key in [], [KEY]:
            run([BUILD / "dest_check", place, "check", *key])
    assert not (ROOT / "contract").exists() and not store.objects


def test_claims():
    def claim(name, result):
        run([BUILD / "dest_check", "s3://bucket/claims", "claim", name], says=result)
    faults("PUT", store_and_hang_up)
    claim("own", "OK")
    store.objects["claims/taken"] = b"another's"
    faults("PUT", hang_up)
    claim("taken", "CONFLICT")
    faults("PUT", *[lambda request: request.answer(200)] * 2)
    claim("unconditional", "VERSION")


def test_a_backup_goes_through_transient_errors():
    store.objects["flaky/"] = b""  # a folder, as consoles make it
    left = faults("PUT", refusal(503, "SlowDown"), refusal(409, "ConditionalRequestConflict"), store_and_hang_up)
    kvctl("backup", "create", "s3://bucket/flaky")
    assert not left
    left = faults("GET", refusal(500, "InternalError"), lambda request: request.answer(200, b"{", claimed_size=99))
    restores("s3://bucket/flaky/")
    assert not left
    kvctl("backup", "create", "s3://bucket/flaky", code=2, says="not empty")
    store.token = "session/token=="
    kvctl("backup", "verify", "s3://bucket/flaky", AWS_SESSION_TOKEN=store.token)
    store.token = None


def test_a_failed_backup_leaves_nothing():
    def refuses_manifest(request):
        if request.command != "PUT" or not request.name.endswith(".json"):
            return False
        request.refuse(403, "AccessDenied", "no\u009b2J")
        return True
    store.fault = refuses_manifest
    kvctl("backup", "create", "s3://bucket/failed", code=5, says=r"403 AccessDenied: no\xc2\x9b2J")
    assert not store.objects

    def rival_comes_first(request):
        store.objects[request.name] = b"another's"
        request.refuse(412, "PreconditionFailed")
    faults("PUT", rival_comes_first)
    kvctl("backup", "create", "s3://bucket/failed", code=2, says="another writer")
    assert store.objects == {"failed/000001.rows": b"another's"}


def test_a_slow_or_absent_store():
    release = threading.Event()
    faults("GET", *[lambda request: release.wait(60)] * 2)
    kvctl("backup", "verify", "s3://bucket/slow", "--timeout", "200ms", code=7, says="too slow")
    faults("PUT", lambda request: (creating.send_signal(signal.SIGINT), release.wait(60)))
    creating = subprocess.Popen([*KVCTL, "backup", "create", "s3://bucket/slow"], env=ENVIRONMENT)
    assert creating.wait(50) == 130
    release.set()
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        endpoint = f"http://127.0.0.1:{closed.getsockname()[1]}"
        kvctl("backup", "create", "s3://bucket/absent", code=7, says=endpoint, AWS_ENDPOINT_URL=endpoint)


def test_nodes_keep_their_views_while_the_store_is_busy():
    """A node gives a backup up after 30 s of silence."""
    until = time.monotonic() + (0.3 if os.environ.get("TEST_MODE", "quick") == "quick" else 35)

    def is_busy(request):
        if request.command != "PUT" or time.monotonic() > until:
            return False
        request.refuse(503, "SlowDown")
        return True
    store.fault = is_busy
    kvctl("backup", "create", "s3://bucket/busy", "--timeout", "60s", says="of 2 keyspaces")
    assert not json.loads(store.objects["busy/manifest.json"])["warnings"]


def test_mistakes_are_named():
    def create(place, code, says, **variables):
        kvctl("backup", "create", place, code=code, says=says, **variables)
    requests = store.requests
    create("s3://bucket/x", 2, "AWS_SECRET_ACCESS_KEY", AWS_SECRET_ACCESS_KEY="")
    create("s3://bucket/x", 2, "AWS_ACCESS_KEY_ID holds", AWS_ACCESS_KEY_ID="test-key\r")
    create("s3://bucket/x", 2, "must be https://", AWS_ENDPOINT_URL=f"127.0.0.1:{store.server_port}")
    create("s3://bucket/a b", 2, "a prefix is")
    create("s3://bucket/../x", 2, "a prefix is")
    create("s3://", 2, "s3://BUCKET/PREFIX")
    create("gs://bucket/x", 2, "no other URL")
    assert store.requests == requests
    create("s3://bucket/x", 5, "SignatureDoesNotMatch", AWS_SECRET_ACCESS_KEY="wrong")
    create("s3://other/x", 1, "NoSuchBucket")
    kvctl("backup", "verify", "s3://bucket/x", code=2, says="no backup")
    endless = b"<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"
    for body, says in (b"<html></html>", "S3 listing"), (b"<ListBucketResult>", "S3 listing"), (endless, "next page"):
        faults("GET", lambda request: request.answer(200, body))
        create("s3://bucket/x", 1, says)
    same = ("<ListBucketResult><Contents><Key>a</Key><Size>1</Size></Contents><IsTruncated>true</IsTruncated>"
            "<NextContinuationToken>{}</NextContinuationToken></ListBucketResult>")
    # A store that ignores start-after, with a new token each time.
    faults("GET", *(lambda request, n=n: request.answer(200, same.format(n).encode()) for n in range(2)))
    create("s3://bucket/x", 1, "next page")
    faults("GET", refusal(301, "PermanentRedirect"))
    create("s3://bucket/x", 1, "AWS_REGION")


def test_a_certificate_is_checked():
    pem = ROOT / "store.pem"
    run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=store", "-keyout", pem, "-out", pem,
         "-addext", "subjectAltName=IP:127.0.0.1"])
    variables = s3_mock.Store(pem).variables()
    kvctl("backup", "create", "s3://bucket/tls", code=1, says="certificate", **variables)
    kvctl("backup", "create", "s3://bucket/tls", AWS_CA_BUNDLE=str(pem), **variables)


def test_encryption():
    place = "s3://bucket/secret"
    kvctl("backup", "create", place, "--key-file", KEY)
    assert not any(b"plain-text" in body or b"default" in body for body in store.objects.values())
    kvctl("backup", "verify", place, code=5, says="give --key-file")
    kvctl("backup", "verify", place, "--key-file", OTHER_KEY, code=5, says="another key")
    edited = ROOT / "edited.key"
    edited.write_bytes(b"\xef\xbb\xbf" + KEY.read_bytes().upper().strip() + b" \r\n\r\n")
    restores(place, "--key-file", edited)
    edited.write_text("hunter2\n")
    kvctl("backup", "verify", place, "--key-file", edited, code=2, says="64 hex digits")
    kvctl("backup", "create", ROOT / "plain")
    kvctl("backup", "verify", ROOT / "plain", "--key-file", KEY, code=5, says="not encrypted")
    copy = ROOT / "copy"
    copy.mkdir()
    for name, body in store.objects.items():
        (copy / Path(name).name).write_bytes(body)
    restores(copy, "--key-file", KEY)
    first, second = (copy / "000001.rows").read_bytes(), (copy / "000002.rows").read_bytes()
    flipped = first[:50] + bytes([first[50] ^ 1]) + first[51:]
    plain = (ROOT / "plain/000001.rows").read_bytes()
    for damaged in flipped, first[:-1], first[:20], b"", first + b"x", second, plain:
        (copy / "000001.rows").write_bytes(damaged)
        kvctl("backup", "verify", copy, "--key-file", KEY, code=4, says="000001.rows: damaged")


def manifest_write(place, manifest):
    manifest.pop("blake2b")
    text = json.dumps(manifest, sort_keys=True, separators=(",", ":"))
    manifest["blake2b"] = hashlib.blake2b(text.encode(), digest_size=32).hexdigest()
    (place / "manifest.json").write_text(json.dumps(manifest))


def test_a_large_file_of_an_earlier_release():
    place = ROOT / "large"
    kvctl("backup", "create", place, "--keyspace", "default")
    value = b"\1\1\0" + bytes(8 + 999_983)
    rows = (struct.pack("<II", 1, len(value)) + b"k" + value) * 70
    manifest = json.loads((place / "manifest.json").read_text())
    manifest["files"][0] |= {"bytes": len(rows), "blake2b": hashlib.blake2b(rows, digest_size=32).hexdigest()}
    del manifest["catalog"]
    manifest_write(place, manifest | {"format": 1})
    for content in rows[:-1], rows[:-1] + b"x":
        (place / "000001.rows").write_bytes(content)
        kvctl("backup", "verify", place, code=4)
    (place / "000001.rows").write_bytes(rows)
    kvctl("backup", "verify", place)
    manifest_write(place, manifest | {"format": 1, "files": [], "blake2b": ""})
    kvctl("backup", "restore", place, "--as", "earlier", says="no idempotency keys")


def test_files_have_a_bounded_size():
    lines = ROOT / "large.tsv"
    lines.write_text("".join(f"key{i}\t{chr(65 + i) * 900_000}\n" for i in range(21)))
    kvctl("import", lines, "--keyspace", "carts")
    kvctl("backup", "create", "s3://bucket/pieces", "--keyspace", "carts")
    files = json.loads(store.objects["pieces/manifest.json"])["files"]
    assert [file.get("continues") for file in files] == [None, True]
    kvctl("backup", "restore", "s3://bucket/pieces", "--as", "copy", says="restored 22 keys")
    for i in range(21):
        assert kvctl("get", f"key{i}", "--keyspace", "copy", "-o", "raw").strip() == chr(65 + i) * 900_000
    del store.objects["pieces/000002.rows"]
    kvctl("backup", "verify", "s3://bucket/pieces", code=4, says="000002.rows: damaged: it is missing")


KEY.write_text("0123456789abcdef" * 4 + "\n")
OTHER_KEY.write_text("f" * 64)
kvctl("put", "greeting", "plain-text")
kvctl("keyspace", "create", "carts", "--mode", "ap")
kvctl("put", "cart", "full", "--keyspace", "carts")
for name, test in list(globals().items()):
    if name.startswith("test_"):
        store.objects.clear()
        faults(None)
        test()
        print("ok:", name[5:].replace("_", " "), flush=True)
