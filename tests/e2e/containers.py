"""Prints a shell script that does what a container engine would, given a network and a mount namespace.

usage: containers.py VOLUMES SERVICE [health | COMMAND..]; the service `single` is the image by itself.
"""
import json
import shlex
import sys

import yaml

volumes, name, *command = sys.argv[1:]
with open("tools/package/Containerfile") as file:
    lines = file.read().split("\nFROM ")[-1].replace("\\\n", "").splitlines()
with open("tools/package/compose.yaml") as file:
    services = yaml.safe_load(file)["services"]


def instructions(word):
    return [line[len(word) + 1:] for line in lines if line.startswith(word + " ")]


service = {"volumes": ["single:" + instructions("VOLUME")[0]]} if name == "single" else services[name]
environment = dict(pair.split("=", 1) for line in instructions("ENV") for pair in line.split())
environment.update(service.get("environment", {}))
as_init = []
if command == ["health"]:
    command = json.loads(instructions("HEALTHCHECK")[0].split(" CMD ")[1])
elif not command:
    command = service.get("entrypoint", json.loads(instructions("ENTRYPOINT")[0])) + service.get("command", [])
    as_init = ["--pid", "--fork", "--kill-child"]
user, group = instructions("USER")[0].split(":")
workdir = instructions("WORKDIR")[0]

print("set -e; mount -t tmpfs none /var/lib; mkdir", workdir)
for volume in service["volumes"]:
    source, target, *mode = volume.split(":")
    print(shlex.join(["mkdir", "-p", f"{volumes}/{source}", target]))
    print(shlex.join(["mount", "--bind", "-o", *(mode or ["rw"]), f"{volumes}/{source}", target]))
print("cd", workdir)
print("exec", shlex.join(["unshare", "--user", f"--map-user={user}", f"--map-group={group}", *as_init, "env", "-i"]),
      'PATH="$IMAGE_PATH"', shlex.join([f"{key}={value}" for key, value in environment.items()] + command))
