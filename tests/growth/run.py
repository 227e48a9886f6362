"""Follows "Grow a store" word for word under traffic, on hosts with their own network, name and disks.

`test_growth` starts it in namespaces of its own, so no packet leaves the machine, and every process and mount ends with
it. Beyond the page's commands, it does only what the page's text asks for, and checks.
"""

import json
import re
import shutil
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from perf.harness.shell import Shell
from tests.ageing.disks import execute
from tests.growth.traffic import HOST, Traffic
from tests.integration.reader import Step, steps
from tests.partitions.hosts import BRIDGE, ip
from tests.support.daemons.harness import clock, until

ADDRESSES = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3", "us1": "10.0.1.1"}
CLIENTS = "10.0.255.254"
DAEMON = re.compile(r"\bdwd (server|quickstart) ")


class Machine:
    def __init__(self, root: Path, name: str) -> None:
        self.home, self.log, self.daemon = root / name, root / f"{name}.log", None
        shutil.copytree(root / "given", self.home)
        holder = subprocess.Popen(["unshare", "--net", "--uts", "--mount", "sleep", "infinity"])
        until("the namespaces exist", lambda: Path(f"/proc/{holder.pid}/comm").read_text() == "sleep\n")
        self._inside = ["nsenter", f"--target={holder.pid}", "--net", "--uts", "--mount", f"--wd={self.home}"]
        self._inside += ("env", f"HOME={self.home}", f"XDG_CONFIG_HOME={self.home}")
        ip(f"link add v-{name} type veth peer name eth0 netns {holder.pid}")
        ip(f"link set v-{name} master {BRIDGE} up")
        self._shell = Shell(self.home, {}, columns=4000, launcher=self._inside)
        self.type(f"hostname {name} && ip link set lo up && ip link set eth0 up && mount -t tmpfs srv /srv")
        self.type(f"ip address add {ADDRESSES[name]}/16 dev eth0")
        for disk in ("disk1", "disk2"):
            image = root / f"{name}-{disk}.img"
            execute("mkfs.ext4", "-q", image, "8G")
            self.type(f"mkdir /srv/{disk} && mount -o loop {image} /srv/{disk}")

    def type(self, command: str) -> str:
        typed = self._shell.type(command)
        assert typed.code == 0, f"{command}\n{typed.text}"
        return typed.text

    def serve(self, command: str) -> str:
        """Runs a daemon as in a terminal of its own, and returns its output up to its greeting."""
        path = f"PATH={Path(sys.executable).parent}:$PATH"
        with self.log.open("w") as log:
            self.daemon = subprocess.Popen(
                [*self._inside, "bash", "-c", f"{path}; exec env {command}"], stdout=log, stderr=log
            )
        until("it greets", lambda: "Ctrl-C" in self.log.read_text() or self.daemon.poll() is not None, seconds=180)
        return self.log.read_text()


class Pager(BaseHTTPRequestHandler):
    callers: set[str] = set()  # noqa: RUF012

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.callers.add(self.client_address[0])
        self.send_response(204)
        self.end_headers()


def prepare(root: Path) -> None:
    """Provides what the page says that the reader needs."""
    ip("link set lo up")
    ip(f"link add {BRIDGE} type bridge")
    ip(f"address add {CLIENTS}/16 dev {BRIDGE}")
    ip(f"link set {BRIDGE} up")
    execute("mount", "-t", "tmpfs", "share", "/mnt")
    Path("/mnt/backups").mkdir()
    point_name_at(root, "n1")
    execute("mount", "--bind", root / "hosts", "/etc/hosts")
    (given := root / "given").mkdir()
    names = ("-subj", f"/CN={HOST}", "-addext", f"subjectAltName=DNS:{HOST}")
    files = ("-keyout", given / "s3.key", "-out", given / "s3.pem")
    execute("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "90", *names, *files)
    pager = ThreadingHTTPServer((CLIENTS, 8080), Pager)
    threading.Thread(target=pager.serve_forever, daemon=True).start()
    (given / "pager.url").write_text(f"http://{CLIENTS}:8080/page")
    (given / "pager.key").write_text("a key of the test's pager")


def point_name_at(root: Path, machine: str) -> None:
    with (root / "hosts").open("r+" if (root / "hosts").exists() else "w") as hosts:  # never empty, for its readers
        hosts.write(f"127.0.0.1 localhost\n{ADDRESSES[machine]} {HOST}\n")


def follow(step: Step, machine: Machine, printed: list[str]) -> str:
    command, began = step.command, clock.monotonic()
    if command.endswith("TOKEN"):
        command = printed.pop()
        assert command.startswith(step.command.removesuffix("TOKEN")), command
    text = machine.serve(command) if DAEMON.search(command) else machine.type(command)
    print(f"{step.machine}$ {step.command}  # {clock.monotonic() - began:.0f} s\n{text}", flush=True)
    assert re.search(".*".join(map(re.escape, step.shown.split("…"))), text, re.DOTALL), step
    return text


def pass_to_service(machine: Machine) -> None:
    """Runs a node with a copy of its settings file, as the package's unit would."""
    machine.daemon.terminate()
    assert machine.daemon.wait(60) == 0
    machine.type("install -m 644 /srv/disk1/.dwd/store/dwd.toml . && (dwd run --config dwd.toml &>service.log &)")


def check_cluster(machines: dict[str, Machine]) -> None:
    first = machines["n1"]
    pass_to_service(machines["n2"])
    first.type("dwctl wait node/n2=up cluster=healthy layout=ready --timeout 2m")
    devices = json.loads(first.type("dwctl device list --json | cat"))["devices"]
    assert [device["state"] for device in devices] == ["active"] * 6, devices
    for name in ("n1", "us1"):
        machines[name].type("dwctl alert test pager")
    assert ADDRESSES["us1"] in Pager.callers
    assert len(Pager.callers) > 1


def main(root: Path) -> None:
    prepare(root)
    machines = {name: Machine(root, name) for name in ADDRESSES}
    traffic, printed = Traffic(root, root / "given/s3.pem"), []
    for number, step in enumerate(steps("grow")):
        if "failover region" in step.command:
            check_cluster(machines)
        text = follow(step, machines[step.machine], printed)
        if number == 0:
            traffic.start()
        elif "node invite" in step.command:
            printed += re.findall("^dwd .*", text, re.MULTILINE)
        elif "s3.pem" in step.command:
            point_name_at(root, "n3")
            traffic.connect("https")
        elif "region invite" in step.command:
            shutil.copy(machines["n1"].home / "us.token", machines["us1"].home)
    point_name_at(root, "us1")
    traffic.connect("https")
    count = len(traffic.objects), len(traffic.files)
    until("clients write to the standby", lambda: len(traffic.objects) > count[0] and len(traffic.files) > count[1] + 1)
    traffic.stop()
    machines["n1"].type("dwctl geo sync --wait")
    for name in ("n1", "n2", "n3"):
        ip(f"link set v-{name} down")
    assert not traffic.failures, traffic.failures
    traffic.check_every_byte()
    print(f"no request failed; checked {len(traffic.objects)} objects and {len(traffic.files)} backups of restic")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
