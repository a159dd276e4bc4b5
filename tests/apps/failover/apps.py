"""Applications with the settings of docs/guide/applications.md, as they stand there.

Each numbers its writes, and prints `ok N` or `error N TEXT` for each. It pushes N to the list that its argument names,
or adds a job, whose worker prints `ran N`. One whose name ends in -replica reads from a replica instead."""
import os
import re
import signal
import subprocess
import threading
import time
from pathlib import Path

from systems import MASTER, PASSWORD

HERE = Path(__file__).parent
PYTHON = os.environ.get("CELERY_PYTHON", "/usr/bin/python3")
PHP = ["php", "-d", "error_reporting=E_ERROR"]  # Debian's Predis is older than its PHP
# name: its heading in the guide, its source, how to run that, and how to run its worker
LIBRARIES = {
    "redis-py": ("redis-py", "redis_py.py", [PYTHON], None),
    "celery": ("Celery", "celery_jobs.py", [PYTHON], [PYTHON, "FILE", "worker"]),
    "ioredis": ("ioredis and BullMQ", "push.js", ["node"], None),
    "bullmq": ("ioredis and BullMQ", "bullmq_jobs.js", ["node"], ["node", "FILE", "worker"]),
    "node-redis": ("node-redis", "push.js", ["node"], None),
    "sidekiq": ("Sidekiq", "sidekiq_jobs.rb", ["ruby", "-rsidekiq"], ["sidekiq", "-c", "2", "-r", "FILE"]),
    "go-redis": ("go-redis", "go_redis.go", [], None),
    "ioredis-cluster": ("Cluster clients", "push.js", ["node"], None),
    "predis": ("Predis", "predis.php", PHP, None),
    "phpredis": ("phpredis", "phpredis.php", PHP, None),
    "complete": ("A complete example", "redis_py.py", [PYTHON], None),
}
# What the guide's section on replicas says to change in a library's settings.
READERS = {
    "redis-py": ("master_for", "slave_for"),
    "ioredis": ("  name:", '  role: "slave",\n  name:'),
    "node-redis": ("  name:", "  replicaPoolSize: 1,\n  name:"),
    "predis": ("", ""),
}


def settings(heading, port):
    guide = (HERE / "../../../docs/guide/applications.md").read_text()
    text = re.search(rf"^###? {heading}\n.*?^```(?!sh)\w+\n(.*?)^```", guide, re.M | re.S)[1]
    text = text.replace("mymaster", MASTER).replace("/etc/kvd/ca.pem", "certificate.pem")
    return re.sub(r"\b740(\d)\b", lambda m: str(port + int(m[1])), re.sub(r"\bdb(\d)\b", r"127.0.0.\1", text))


class App:
    def __init__(self, name, directory, port):
        heading, source, interpreter, worker = LIBRARIES[name.removesuffix("-replica")]
        self.only_reads = name.endswith("-replica")
        self.name, self.has_jobs = name, worker is not None
        self.acknowledged, self.errors, self.ran = [], [], []  # each as (time, number); errors have their text too
        file = Path(directory, "app_" + name.replace("-", "_")).with_suffix(Path(source).suffix)
        text, lines = (HERE / source).read_text(), settings(heading, port)
        if self.only_reads:
            lines = lines.replace(*READERS[name.removesuffix("-replica")])
        if file.suffix == ".php":
            lines = "<?php\nrequire 'Predis/autoload.php';\n" + lines
        file.write_text(text.replace("// SETTINGS", lines) if file.suffix == ".go" else lines + text)
        if file.suffix == ".go":
            subprocess.run(["go", "build", "-o", file.with_suffix(""), file], check=True, env=dict(
                os.environ, GO111MODULE="off", GOPATH="/usr/share/gocode", GOCACHE=f"{directory}/go", CGO_ENABLED="0"))
            file = file.with_suffix("")
        self.log = open(file.with_suffix(".log"), "w")
        self.processes = [self.start([*interpreter, file, name], directory)]
        if worker:
            self.processes.append(self.start([file if word == "FILE" else word for word in worker], directory))

    def start(self, command, directory):
        process = subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, stderr=self.log, text=True,
                                   start_new_session=True, env=os.environ | {"REDIS_PASSWORD": PASSWORD})
        threading.Thread(target=self.listen, args=(process.stdout,), daemon=True).start()
        return process

    def listen(self, output):
        for line in output:
            if found := re.fullmatch(r"(ok|error|ran) (\d+) ?(.*)\n", line):
                event = (time.monotonic(), int(found[2]))
                if found[1] == "error":
                    self.errors.append((*event, found[3]))
                else:
                    (self.acknowledged if found[1] == "ok" else self.ran).append(event)

    def last_number(self):
        return max((event[1] for event in self.acknowledged[-1:] + self.errors[-1:]), default=-1)

    def success_after(self, number):
        """When a later write was acknowledged, or a later job ran; None: not yet."""
        assert all(process.poll() is None for process in self.processes), f"{self.name} has exited"
        return next((at for at, n in (self.ran if self.has_jobs else self.acknowledged) if n > number), None)

    def stop(self, processes=None):
        for process in processes or self.processes:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def await_success(apps, seconds=60, writes=1):
    """Until each has succeeded with so many writes that began after this call. Returns when each first did."""
    numbers = {app: app.last_number() + 1 for app in apps}  # the next may be under way
    deadline = time.monotonic() + seconds
    while waiting := [app.name for app in apps if app.success_after(numbers[app] + writes - 1) is None]:
        assert time.monotonic() < deadline, f"standing still: {', '.join(waiting)}"
        time.sleep(0.02)
    return {app: app.success_after(numbers[app]) for app in apps}
