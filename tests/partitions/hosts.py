"""Hosts in network namespaces on one bridge, each with a node that is installed as a user would, and a firewall.

Everything here runs inside a namespace of the test's own (`tests.partitions.run`), so no packet leaves the machine.
"""

import os
import shutil
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support import child_processes
from tests.support.daemons.harness import Ran, until
from tests.support.daemons.install import Node

BRIDGE = "dwd0"


def ip(line):
    subprocess.run(["ip", *line.split()], check=True)


def make_bridge():
    """Clients and the balancer are on the bridge itself, where no fault reaches them."""
    ip("link set lo up")
    ip(f"link add {BRIDGE} type bridge")
    ip(f"address add 10.77.255.254/16 dev {BRIDGE}")
    ip(f"link set {BRIDGE} up")


class Host(Node):
    """Listens on the default ports of an address of its own."""

    def __init__(self, root: Path, name: str, address: str, stack: ExitStack) -> None:
        super().__init__(root / name, name)
        self.address, self._stack = address, stack
        self.grpc, self.s3, self.admin, self.regions = (f"{address}:{port}" for port in (7400, 7480, 7490, 7410))
        self.configure()
        self.config.write_text(self.config.read_text().replace("[listen]\n", f'[listen]\nregions = "{self.regions}"\n'))
        holder = stack.enter_context(_running(["unshare", "--net", "sleep", "infinity"]))
        self._namespace = f"/proc/{holder.pid}/ns/net"
        until("the namespace exists", lambda: Path(self._namespace).readlink() != Path("/proc/self/ns/net").readlink())
        ip(f"link add v-{name} type veth peer name eth0 netns {holder.pid}")
        ip(f"link set v-{name} master {BRIDGE} up")
        # Without gso_max_segs, a firewall would see packets of 64 KiB that no wire carries.
        for line in ("link set lo up", f"address add {address}/16 dev eth0", "link set eth0 gso_max_segs 1 up"):
            subprocess.run(self.inside("ip", *line.split()), check=True)

    def dwd(self, *arguments: str, stdin: str = "") -> Ran:
        command = self.inside(sys.executable, "-m", "dwd.node.cli", *arguments, "--config", str(self.config))
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False, timeout=120)
        return Ran(code=done.returncode, out=done.stdout, err=done.stderr)

    def start(self) -> None:
        log = self._stack.enter_context((self.root / "dwd.log").open("ab"))
        daemon = (sys.executable, "-m", "dwd.node.cli", "run", "--config", str(self.config))
        command = self.inside(*child_processes.wrap_command(daemon))
        self.process = self._stack.enter_context(_running(command, stdout=log, stderr=log))

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def destroy(self) -> None:
        self.kill()
        for folder in (self.data, self.identity, self.operator):
            shutil.rmtree(folder)

    def join(self, first: Host) -> None:
        token = first.dwctl("node", "join-token").good().json["token"]
        self.dwd("join", "-", stdin=token + "\n").good()

    def drop(self, *rules: str) -> None:
        """Loses the incoming packets that match any of these nftables expressions, and no others."""
        chain = "".join(f"{rule} drop\n" for rule in rules)
        text = f"flush ruleset\ntable ip faults {{ chain input {{ type filter hook input priority 0;\n{chain}}}\n}}\n"
        subprocess.run(self.inside("nft", "-f", "-"), input=text, text=True, check=True)

    @contextmanager
    def slow_link(self, peer: Host | None = None) -> Iterator[None]:
        """Limits the traffic with that peer, or all traffic, to 1 Mbit/s each way. Packets queue for up to 0.4 s."""
        ends = ((self.inside("tc"), "eth0", "dst"), (["tc"], f"v-{self.name}", "src"))
        for tc, device, side in ends:
            match = f"match ip {side} {peer.address if peer else '0.0.0.0/0'}"
            for line in (
                f"qdisc add dev {device} root handle 1: htb",
                f"class add dev {device} parent 1: classid 1:1 htb rate 1mbit",
                f"qdisc add dev {device} parent 1:1 tbf rate 1mbit burst 4k latency 400ms",
                f"filter add dev {device} parent 1: protocol ip u32 {match} flowid 1:1",
            ):
                subprocess.run([*tc, *line.split()], check=True)
        yield
        for tc, device, _ in ends:
            subprocess.run([*tc, "qdisc", "del", "dev", device, "root"], check=True)

    def await_dwctl(self, *arguments: str, from_outside: bool = False) -> None:
        """Runs a command that may take minutes, on this host or across its link. It must succeed."""
        command = [sys.executable, "-m", "dwctl.main", *arguments]
        command = command if from_outside else self.inside(*command)
        done = subprocess.run(command, env=os.environ | self.env, capture_output=True, check=False, timeout=600)
        assert done.returncode == 0, (arguments, done.stderr)

    def passes(self, probe: str) -> bool:
        try:
            with urllib.request.urlopen(f"http://{self.admin}/health/{probe}", timeout=5):
                return True
        except urllib.error.URLError, OSError:
            return False

    def inside(self, *command: str) -> list[str]:
        return ["nsenter", f"--net={self._namespace}", *command]


def sent_by(*hosts: Host) -> str:
    return f"ip saddr {{ {', '.join(host.address for host in hosts)} }}"


@contextmanager
def _running(command, **streams) -> Iterator[subprocess.Popen]:
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True, **streams) as made:
        try:
            yield made
        finally:
            made.kill()


def start_and_join(hosts: list[Host]) -> Host:
    """Starts a cluster on the first host, joins the others to it, and returns the first."""
    first, *others = hosts
    first.init()
    first.start()
    until("the first node serves", first.ready, seconds=120)
    for host in others:
        host.join(first)
        host.start()
    return first
