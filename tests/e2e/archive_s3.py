"""archive_s3.py BUILD DIRECTORY: run by archive_s3.sh. Every store and service here is a mock on loopback."""
import contextlib
import json
import os
import shutil
import subprocess
import sys
import threading
import time
from datetime import datetime, timezone
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl

import s3_mock

BUILD, ROOT = Path(sys.argv[1]), Path(sys.argv[2])
KVCTL = [BUILD / "kvctl", "--cluster", ROOT / "c/cluster.json"]
DEST, LOG, TOKEN_FILE = "s3://bucket/a", ROOT / "follow.log", ROOT / "token"
store = s3_mock.Store()
store.page = 1000
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")} | store.variables()
ENVIRONMENT["HOME"] = str(ROOT)
NO_KEYS = {"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}


def kvctl(*words, code=0, says="", **variables):
    done = subprocess.run([*KVCTL, *words], env=ENVIRONMENT | variables, capture_output=True, text=True, timeout=120)
    assert done.returncode == code and says in done.stdout + done.stderr, (words, done)
    return done.stdout + done.stderr


def until(what, condition):
    end = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < end, (what, LOG.read_text())
        time.sleep(0.1)


@contextlib.contextmanager
def archiver(*options, dest=DEST, **variables):
    with open(LOG, "w") as log:
        words = *KVCTL, "backup", "follow", dest, *options
        process = subprocess.Popen(words, env=ENVIRONMENT | variables, stderr=log)
    try:
        until("the archiver has a base", lambda: "archiving to" in LOG.read_text())
        yield process
    finally:
        process.kill()
        process.wait()


def write_and_archive():
    value = os.urandom(8).hex()
    kvctl("put", "last", value)
    until("the write is archived", lambda: any(value.encode() in body for body in list(store.objects.values())))
    return value


def refuse(wanted, status, code):
    store.fault = lambda request: wanted(request) and not request.refuse(status, code)


def restores(name, value, says="", **variables):
    kvctl("backup", "restore", DEST, "--keyspace", "default", "--as", name, says=says, **variables)
    assert kvctl("get", "last", "--keyspace", name, "-o", "raw").strip() == value


def serial_requests():
    """Counts the requests that began after the one counted before had ended."""
    count, end = 0, 0
    for began, ended in sorted(store.times):
        if began >= end:
            count, end = count + 1, ended
    return count


class Issuer(BaseHTTPRequestHandler):
    """A token service, and a container's credentials service. Both want the present content of TOKEN_FILE."""
    life, status, count = 3600, 200, 0

    def log_message(self, *_):
        pass

    def serve(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()))
        status = Issuer.status
        if form.get("WebIdentityToken", self.headers["Authorization"]) != TOKEN_FILE.read_text().strip():
            status = 403
        body = "<ErrorResponse><Error><Code>InvalidIdentityToken</Code></Error></ErrorResponse>"
        if status == 200:
            Issuer.count += 1
            key, secret, token = f"key{Issuer.count}", f"secret/{Issuer.count}", "t+" * 900
            end = time.time() + self.life
            store.sessions[key] = secret, token, end
            fields = {"AccessKeyId": key, "SecretAccessKey": secret, "Token": token, "SessionToken": token,
                      "Expiration": datetime.fromtimestamp(end, timezone.utc).isoformat(), "Version": 1}
            body = json.dumps(fields)
            if form.get("Action") == "AssumeRoleWithWebIdentity" and form["RoleArn"] == "arn:aws:iam::1:role/kvd":
                body = "".join(f"<{name}>{value}</{name}>" for name, value in fields.items())
                for name in "Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse":
                    body = f"<{name}>{body}</{name}>"
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body.encode())

    do_GET = do_POST = serve


issuer = ThreadingHTTPServer(("127.0.0.1", 0), Issuer)
threading.Thread(target=issuer.serve_forever, daemon=True).start()
ISSUER = f"http://127.0.0.1:{issuer.server_port}/"
WEB_IDENTITY = NO_KEYS | {"AWS_WEB_IDENTITY_TOKEN_FILE": str(TOKEN_FILE), "AWS_ROLE_ARN": "arn:aws:iam::1:role/kvd",
                          "AWS_ENDPOINT_URL_STS": ISSUER}
CONTAINER = NO_KEYS | {"AWS_CONTAINER_CREDENTIALS_FULL_URI": ISSUER,
                       "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(TOKEN_FILE)}


def profile(text):
    (ROOT / ".aws").mkdir(exist_ok=True)
    start = "[default]\nregion = other\n# kvd\n[profile kvd]\r\n"
    (ROOT / ".aws/config").write_text(f"{start}{text}\ns3 =\n  region = nested\n")
    return NO_KEYS | {"AWS_PROFILE": "kvd"}


def process_profile():
    return profile(f"""credential_process = curl -sf -H "Authorization: $(cat '{TOKEN_FILE}')" {ISSUER}""")


def test_conditional_writes_are_checked_at_every_start():
    def is_conditional(request):
        return "If-None-Match" in request.headers

    def ignores(request):
        del request.headers["If-None-Match"]
    refuse(is_conditional, 501, "NotImplemented")
    kvctl("backup", "create", "s3://bucket/plain")
    kvctl("backup", "verify", "s3://bucket/plain")
    kvctl("backup", "follow", DEST, code=2, says="If-None-Match")
    store.fault = ignores
    for _ in range(2):
        kvctl("backup", "follow", DEST, code=2, says="ignores If-None-Match")
    store.fault = lambda request: False
    with archiver():
        pass
    before, store.fault = dict(store.objects), ignores
    kvctl("backup", "follow", DEST, code=2, says="ignores If-None-Match")
    assert store.objects == before


def test_without_the_right_to_delete():
    refuse(lambda request: request.command == "DELETE", 403, "AccessDenied")
    with archiver("--keep", "1s") as process:
        first = json.loads(kvctl("backup", "list", DEST, "-o", "json"))["ranges"][0]["from"]
        until("the first base expires", lambda: write_and_archive() and first not in kvctl("backup", "list", DEST))
        write_and_archive()
        assert process.poll() is None and LOG.read_text().count("refuses deletions") == 1, LOG.read_text()
    assert "a/log/000000000001" in store.objects
    kvctl("backup", "restore", DEST, "--keyspace", "default", "--as", "undeleted")
    store.fault = lambda request: False
    with archiver():
        until("the chunks and the ended lease go", lambda: "a/log/000000000001" not in store.objects)
    assert not [name for name in store.objects if "leases/" in name]
    refuse(lambda request: request.command == "DELETE" or request.name.endswith(".json"), 403, "AccessDenied")
    assert "s3:PutObject" in kvctl("backup", "create", "s3://bucket/failed", code=5, says="failed backup stay")


def test_credentials_are_renewed():
    for variables in WEB_IDENTITY, CONTAINER, process_profile():
        Issuer.life = 4
        with archiver(**variables):
            TOKEN_FILE.write_text(os.urandom(8).hex() + "+/=\n")
            Issuer.life, count = 3600, Issuer.count
            until("they are renewed before they expire", lambda: write_and_archive() and Issuer.count > count)
            store.sessions.clear()
            value = write_and_archive()
    assert store.expired == 0
    count = Issuer.count
    restores("renewed", value, **process_profile())
    assert Issuer.count == count + 1, "the threads of a restore share their credentials"


def test_a_source_may_be_away():
    Issuer.life = 2
    with archiver(**CONTAINER) as process:
        Issuer.status = 503
        kvctl("put", "last", "while it is away")
        time.sleep(3)
        Issuer.status, Issuer.life = 200, 3600
        write_and_archive()
        Issuer.status = 403
        store.sessions.clear()
        kvctl("put", "last", "revoked")
        assert process.wait(60) == 5 and "service answers 403" in LOG.read_text()
    Issuer.status = 200


def test_fixed_credentials_expire():
    store.sessions["fixed"] = "secret", "token", time.time() + 3600
    with archiver(AWS_ACCESS_KEY_ID="fixed", AWS_SECRET_ACCESS_KEY="secret", AWS_SESSION_TOKEN="token") as process:
        store.sessions["fixed"] = "secret", "token", 0
        assert process.wait(60) == 5 and "credentials have expired" in LOG.read_text()


def test_mistakes_with_credentials_are_named():
    def fails(code, says, variables, **more):
        return kvctl("backup", "list", DEST, "--timeout", "1s", code=code, says=says, **variables | more)
    requests = store.requests
    (ROOT / "other").write_text("other")
    fails(2, "there are no credentials", NO_KEYS)
    fails(2, "no such profile", NO_KEYS, AWS_PROFILE="absent")
    fails(2, "AWS_ROLE_ARN", WEB_IDENTITY, AWS_ROLE_ARN="")
    fails(5, "No such file", WEB_IDENTITY, AWS_WEB_IDENTITY_TOKEN_FILE=str(ROOT / "absent"))
    fails(5, "403 InvalidIdentityToken", WEB_IDENTITY, AWS_WEB_IDENTITY_TOKEN_FILE=str(ROOT / "other"))
    fails(2, "must be an http", CONTAINER, AWS_CONTAINER_CREDENTIALS_FULL_URI=f"file://{ROOT}/other")
    fails(2, "assumes a role", profile("role_arn = x\nsource_profile = default"))
    keys = '"AccessKeyId": "k", "SecretAccessKey": "hush"'
    for command, says in (("exit 3", "exits with 3"), ("sleep 30", "has not ended"), ("yes", "prints over"),
                          ("echo hush", "not answer with JSON"), ("echo {}", "no AccessKeyId"),
                          (f"""echo '{{{keys}, "Expiration": "soon"}}'""", "Expiration"),
                          (f"""echo '{{{keys}, "SessionToken": "a b"}}'""", "blanks"),
                          (f"""echo '{{{keys}, "Version": 2}}'""", "Version")):
        assert "hush" not in fails(5, says, profile(f"credential_process = {command}"))
    assert store.requests == requests
    keys = f"aws_access_key_id = {s3_mock.KEY}\naws_secret_access_key={s3_mock.SECRET}\nregion = {s3_mock.REGION}"
    fails(3, "there is no archive", profile(keys), AWS_REGION="")


def test_the_profile_applies_wherever_the_keys_come_from():
    profile(f"region = {s3_mock.REGION}")
    for source in {}, WEB_IDENTITY:
        variables = source | {"AWS_PROFILE": "kvd", "AWS_REGION": ""}
        kvctl("backup", "list", DEST, code=3, says="there is no archive", **variables)
    kvctl("backup", "list", DEST, code=2, says="no such profile", AWS_PROFILE="absent")


def test_a_full_quota_is_pruned_whatever_its_status():
    for status, code in (403, "QuotaExceeded"), (400, "XMinioAdminBucketQuotaExceeded"):
        with archiver("--keep", "1m", "--base-every", "1s"):
            until("several bases", lambda: write_and_archive() and LOG.read_text().count("archiving to") >= 4)
        first = min(name for name in store.objects if "/log/" in name)
        refuse(lambda request, first=first: request.command == "PUT" and first in store.objects, status, code)
        with archiver("--keep", "1s"):
            write_and_archive()
        assert first not in store.objects
        store.fault = lambda request: False


def test_an_idle_archive_is_small_and_restores_quickly():
    with archiver():
        value = write_and_archive()
        count = len(store.objects)
        time.sleep(7)
        assert len(store.objects) <= count + 4, sorted(store.objects)
    place = ROOT / "idle"
    for name, body in store.objects.items():
        (place / name).parent.mkdir(parents=True, exist_ok=True)
        (place / name).write_bytes(body)
    subprocess.run([BUILD / "archive_extend", place / "a", "1"], check=True, stdout=subprocess.DEVNULL)
    store.objects = {str(path.relative_to(place)): path.read_bytes() for path in place.rglob("*") if path.is_file()}
    assert len(store.objects) < 200
    store.delay, store.times = 0.03, []
    refuse(lambda request: request.command != "GET", 403, "AccessDenied")
    restores("idle", value, says="without a lease")
    assert serial_requests() <= 100, serial_requests()  # Without reading ahead, there would be over 300.
    store.delay = 0
    kvctl("backup", "verify", DEST, says="intact")
    del store.objects["a/packs/000000000199"]
    kvctl("backup", "list", DEST, says="log/000000000199 is missing")
    kvctl("backup", "verify", DEST, code=4, says="log/000000000100 is missing")


def test_ap_backups_are_thinned_out():
    """Copies of one backup stand in for those of the following week."""
    place, hour_ms = ROOT / "thinned", 3600 * 1000

    def hours_saved():
        return sorted(int(path.parent.name[:14]) // hour_ms for path in place.glob("ap/*/manifest.json"))
    kvctl("keyspace", "create", "carts", "--mode", "ap", "--partition", "hash:1")
    kvctl("put", "cart", "full", "--keyspace", "carts")
    with archiver(dest=place):
        until("the AP keyspace is saved", hours_saved)
    (first,) = place.glob("ap/*")
    for hours in range(1, 7 * 24):
        shutil.copytree(first, first.with_name(f"{int(first.name[:14]) + hours * hour_ms:014}{first.name[14:]}"))
    with archiver(dest=place):
        def copies():  # The archiver also saves a new one, since these lie in the future.
            return [path for path in place.glob("ap/*") if int(path.name[:14]) > time.time() * 1000]
        until("they are thinned out", lambda: len(copies()) <= 17)
    kept = hours_saved()
    gaps = [later - earlier for earlier, later in zip(kept, kept[1:])]
    assert max(gaps) == 24 and gaps[-3:] == [1, 1, 1] and kept[-1] - kept[0] == 7 * 24 - 1, kept
    kvctl("backup", "verify", place, says="intact")


def test_a_backup_dated_in_the_future_delays_no_other():
    place = ROOT / "ahead"

    def times():
        return sorted(int(path.parent.name[:14]) for path in place.glob("ap/*/manifest.json"))
    kvctl("keyspace", "create", "baskets", "--mode", "ap", "--partition", "hash:1")
    with archiver(dest=place):
        until("the AP keyspaces are saved", times)
    (first,) = place.glob("ap/*")
    soon, tomorrow = (times()[0] + minutes * 60000 for minutes in (30, 24 * 60))
    for ahead in soon, tomorrow:
        shutil.copytree(first, first.with_name(f"{ahead:014}{first.name[14:]}"))
    kvctl("put", "basket", "full", "--keyspace", "baskets")
    with archiver(dest=place):
        until("a new backup replaces the one whose time is near", lambda: soon not in times())
        _, new, last = times()
        assert last == tomorrow and "a clock was wrong" in LOG.read_text()

        def newest():
            listed = json.loads(kvctl("backup", "list", place, "-o", "json"))
            return [datetime.fromisoformat(text).timestamp() * 1000
                    for text in (listed["ap_saved"], listed["ranges"][-1]["to"])]
        assert round(newest()[0]) == new
        kvctl("put", "after", "1")
        until("a moment follows the backup", lambda: newest()[1] > new)
    kvctl("backup", "restore", place, "--keyspace", "baskets", "--as", "saved")
    assert kvctl("get", "basket", "--keyspace", "saved", "-o", "raw").strip() == "full"
    for name in "baskets", "saved":
        kvctl("keyspace", "drop", name, "--yes", name)


TOKEN_FILE.write_text("first\n")
LOG.touch()
for test_name, test in list(globals().items()):
    if test_name.startswith("test_"):
        test()
        print("ok:", test_name[5:].replace("_", " "), flush=True)
        kvctl("backup", "unfollow")
        store.objects.clear()
        store.fault = lambda request: False
