"""usage: run.py DIRECTORY PORT kvd|valkey LIBRARY..

The applications of apps.py run side by side on a system of systems.py, while its nodes fail one at a time. Each must go
on. With kvd none may lose an acknowledged write, and only a fault of the node in use may cost an error, a repeat or a
pop. Valkey is the control, which shows that the scenario is fair. The library `complete` needs TLS and a user, and
runs alone.

The printed times are no fair comparison, as those of bench.py are: a Sentinel of Valkey waits for 30 s after it was
paused, and a master that is cut off acknowledges writes which it then loses."""
import collections
import os
import subprocess
import sys
import time

from apps import App, await_success
from systems import HOSTS, Kvd, Valkey, until

DIRECTORY, PORT, IS_CONTROL, NAMES = sys.argv[1], int(sys.argv[2]), sys.argv[3] == "valkey", sys.argv[4:]
IN_FLIGHT_MAX = 4  # of one application at one fault
SECONDS = 60


def make_certificate():
    file = f"{DIRECTORY}/certificate.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
                    "-days", "2", "-subj", "/CN=test", "-keyout", file, "-out", file, "-addext",
                    "subjectAltName=" + ",".join(f"IP:{host}" for host in HOSTS)], check=True, capture_output=True)
    os.chmod(file, 0o600)
    return file


def meet(fault, node, is_in_use):
    """Returns the numbers that each application may have had in flight on that node."""
    first = {app: app.last_number() for app in apps}
    began = time.monotonic()
    system.begin(fault, node)
    # Celery's worker has no timeout for its BRPOP, so it would stay on that node for minutes.
    waiting = [app for app in apps if app.name == "celery" and fault == "pause" and is_in_use]
    recovered = await_success([app for app in apps if app not in waiting], SECONDS, writes=10)
    until("the others name a master", lambda: system.master([host for host in HOSTS if host != node]) != node)
    system.end(fault, node)
    until("the system settles", lambda: system.has_settled(HOSTS))
    system.hold_master()
    recovered = {**await_success(apps, SECONDS, writes=10), **recovered}
    print(f"{system.name}, {fault} of {'the master' if is_in_use else 'another node'}:",
          ", ".join(f"{app.name} {recovered[app] - began:.1f} s" for app in apps), flush=True)
    for app in apps if not IS_CONTROL else ():
        errors = [error[1:] for error in app.errors if error[0] > began]
        is_exposed = is_in_use or app.name.endswith("cluster") or app.only_reads  # which use every node
        resends = app.name != "phpredis"  # which reports every closed connection
        may_fail = is_exposed and (fault != "stop" or not resends)
        # Predis forgets each Sentinel that has failed, as the guide says, so the third failure can cost it one request.
        has_no_sentinel = app.name.startswith("predis") and any("No sentinel server" in text for _, text in errors)
        assert len(errors) <= (IN_FLIGHT_MAX if may_fail else int(has_no_sentinel)), f"{app.name}: {errors}"
        if is_exposed:
            exposures[app].append((fault, range(first[app] - IN_FLIGHT_MAX, app.last_number() + 1)))


def audit(app):
    acknowledged = {n for _, n in app.acknowledged}
    if app.has_jobs:
        deadline = time.monotonic() + (90 if app.name == "bullmq" else 3)  # BullMQ runs a stalled job again
        while acknowledged - {n for _, n in app.ran} and time.monotonic() < deadline:
            time.sleep(0.1)
        stored = collections.Counter(n for _, n in app.ran)
    else:
        stored = collections.Counter(map(int, system.client(HOSTS[0]).lrange(app.name, 0, -1)))
    missing, repeated = acknowledged - set(stored), {n for n, count in stored.items() if count > 1}
    print(f"{app.name}: {len(acknowledged)} acknowledged; in flight on a failed node: {len(app.errors)} failed, "
          f"{len(repeated)} repeated, {len(missing)} popped and not run", flush=True)
    assert not missing or app.name in ("celery", "sidekiq"), f"{app.name} has lost {sorted(missing)}"
    unexplained = missing | repeated
    for fault, numbers in exposures[app]:
        if fault != "stop":
            unexplained -= set(sorted(unexplained & set(numbers))[:IN_FLIGHT_MAX])
    assert not unexplained, f"{app.name} has lost or repeated {sorted(unexplained)}: {exposures[app]}"


apps, exposures = [], collections.defaultdict(list)
system = (Valkey if IS_CONTROL else Kvd)(DIRECTORY, PORT, make_certificate() if NAMES == ["complete"] else None)
try:
    system.hold_master()
    for name in NAMES:
        apps.append(App(name, DIRECTORY, PORT))
    await_success(apps, SECONDS, writes=10)
    for fault in os.environ.get("FAULTS", "kill pause cut").split():
        if os.environ.get("TEST_MODE", "quick") != "quick":
            meet(fault, HOSTS[HOSTS.index(system.master()) - 1], False)
        meet(fault, system.master(), True)
    for host in HOSTS:
        meet("stop", host, host == system.master())
    for app in apps:
        app.stop(app.processes[:1])
    for app in apps:
        if not IS_CONTROL and not app.only_reads:
            audit(app)
finally:
    for app in apps:
        app.stop()
    if IS_CONTROL:  # the files of kvd stay, for their logs
        system.stop()
