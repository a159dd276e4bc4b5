"""Headless Chromium, driven over its DevTools pipe. With SCREENSHOTS=DIRECTORY it saves pictures there."""
import base64
import fcntl
import json
import os
import subprocess
import time

from http_lib import HTTP, run, until


class Browser:
    def __init__(self):
        its_input, self.output = os.pipe()
        own_input, its_output = os.pipe()
        self.input = os.fdopen(own_input, "rb")

        def pass_pipes():
            for target, source in enumerate([fcntl.fcntl(fd, fcntl.F_DUPFD, 100) for fd in (its_input, its_output)], 3):
                os.dup2(source, target)
        sandbox = ["--no-sandbox"] if os.geteuid() == 0 else []  # Chromium has none for root
        self.process = subprocess.Popen(
            ["chromium", "--headless", "--disable-gpu", "--remote-debugging-pipe", "--no-first-run",
             "--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-proxy-server",
             "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.*", "--disable-lcd-text", "--hide-scrollbars",
             f"--user-data-dir={os.environ['T']}/browser", *sandbox, "about:blank"],
            close_fds=False, preexec_fn=pass_pipes, stderr=subprocess.DEVNULL)
        os.close(its_input)
        os.close(its_output)
        self.sequence, self.session, self.unread, self.problems, self.urls = 0, {}, b"", [], set()
        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **target)
        for domain in ("Runtime", "Network", "Log"):
            self.call(domain + ".enable")

    def call(self, method, **params):
        self.sequence += 1
        request = {"id": self.sequence, "method": method, "params": params, **self.session}
        os.write(self.output, json.dumps(request).encode() + b"\0")
        while True:
            while b"\0" not in self.unread:
                chunk = self.input.read1(1 << 20)
                assert chunk, "Chromium has ended"
                self.unread += chunk
            text, self.unread = self.unread.split(b"\0", 1)
            message = json.loads(text)
            if message.get("id") == self.sequence:
                return message["result"]
            event, facts = message.get("method"), message.get("params")
            if event == "Network.requestWillBeSent":
                self.urls.add(facts["request"]["url"])
            is_logged = event == "Log.entryAdded" and facts["entry"]["source"] != "network"
            if is_logged or event == "Runtime.exceptionThrown":
                self.problems.append(facts)

    def evaluate(self, expression):
        return self.call("Runtime.evaluate", expression=expression, returnByValue=True)["result"].get("value")

    def texts(self, selector):
        return self.evaluate(f"[...document.querySelectorAll({selector!r})].map(e => e.textContent)") or []

    def shows(self, selector, text):
        until(f"{selector} shows {text}", lambda: any(text in found for found in self.texts(selector)))

    def click(self, selector):
        until(selector, lambda: self.evaluate(f"document.querySelector({selector!r})?.checkVisibility()"))
        self.evaluate(f"document.querySelector({selector!r}).click()")

    def visit(self, fragment="", node=1, login=""):
        self.call("Page.navigate", url="about:blank")
        self.call("Page.navigate", url=f"http://{login}127.0.0.{node}:{HTTP}/{fragment}")
        self.shows("#where", f"node {node}")

    def cells(self, keyspace, kind=".cell"):
        return self.evaluate(f"""[...document.querySelectorAll('#partitions h3')]
            .find(e => e.firstChild.data === {keyspace!r})?.nextSibling.querySelectorAll({kind!r}).length""")

    def resize(self, width, height):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)

    def screenshot(self, name, after_seconds=0):
        if "SCREENSHOTS" in os.environ:
            time.sleep(after_seconds)  # for the charts to fill
            width, height = self.evaluate("[innerWidth, document.documentElement.scrollHeight]")
            picture = self.call("Page.captureScreenshot", captureBeyondViewport=True,
                                clip={"x": 0, "y": 0, "width": width, "height": height, "scale": 1})
            with open(f"{os.environ['SCREENSHOTS']}/{name}.png", "wb") as file:
                file.write(base64.b64decode(picture["data"]))

    def type(self, selector, text):
        self.evaluate(f"document.querySelector({selector!r}).value = {text!r}")

    def run(self, *tests):
        try:
            run(*tests)
            assert not self.problems, self.problems
            assert all(address.startswith("http://") and "127.0.0." in address for address in self.urls), self.urls
        except AssertionError:
            print(self.problems, self.evaluate("document.body.innerText"))
            self.screenshot("failed")
            raise
        finally:
            self.process.terminate()
            self.process.wait()
