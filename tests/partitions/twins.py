"""A copied machine starts while its original runs out of its reach, or is gone.

It runs inside a network namespace of its own (`tests.integration.test_twins`):
python -m tests.partitions.twins FOLDER SCENARIO
"""

import shutil
import sys
from contextlib import ExitStack
from functools import partial
from itertools import permutations
from pathlib import Path

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.partitions.hosts import Host, make_bridge, sent_by, start_and_join
from tests.support.daemons.clients import SIZES, client_at, content
from tests.support.daemons.harness import clock, until

BUCKET = "twins"
SPLIT_SECONDS = 30


class VirtualMachine(Host):
    """Sees a network card of its own in /sys."""

    def inside(self, *command: str) -> list[str]:
        cards = self.root / "cards"
        if not cards.exists():
            (cards / "eth0/device").mkdir(parents=True)
            (cards / "eth0/address").write_text(f"52:54:00:00:00:0{self.name[-1]}\n")
        script = 'mount --bind "$0" /sys/class/net && exec "$@"'
        return super().inside("unshare", "--mount", "sh", "-c", script, str(cards), *command)


def start_cluster(hosts: list[Host]) -> None:
    first = start_and_join(hosts)

    def has_three_voters():
        status = first.dwctl("cluster", "status").good().json
        roles = [[member["role"] for member in group["members"]] for group in status["groups"]]
        return status["health"] == "healthy" and roles == [["voter"] * 3] * 3

    until("three nodes vote", has_three_voters, seconds=120)
    until("the bucket is created", lambda: first.dwctl("bucket", "create", BUCKET).good())


def copy_machine(original: Host, copy: Host) -> None:
    for source, target in ((original.data, copy.data), (original.identity, copy.identity)):
        shutil.copytree(source, target, ignore=shutil.ignore_patterns("*.sock", "*.pid"))
    for file in (*copy.root.rglob("starts.json"), *copy.root.rglob("devices.json")):
        file.write_text(file.read_text().replace(str(original.root), str(copy.root)))
    settings = original.config.read_text().replace(str(original.root), str(copy.root))
    copy.config.write_text(settings.replace(original.address, copy.address))


class Twins:
    """Three nodes, and a copy of the third that has not started yet."""

    def __init__(self, root: Path, stack: ExitStack) -> None:
        self.hosts = [VirtualMachine(root, f"n{at}", f"10.77.0.{at}", stack) for at in range(1, 5)]
        n1, _, original, copy = self.hosts
        self.acknowledged = {}
        start_cluster(self.hosts[:3])
        self.write(n1)
        original.kill()
        copy_machine(original, copy)
        original.start()
        until("the original serves", original.ready, seconds=120)

    def connect(self, host):
        return client_at(self.hosts[0].s3_settings(), f"http://{host.s3}")

    def put(self, host, size):
        key = f"{host.name}/{len(self.acknowledged)}"
        self.connect(host).put_object(Bucket=BUCKET, Key=key, Body=content(key, size))
        self.acknowledged[key] = content(key, size)
        return key

    def write(self, host):
        for size in SIZES:
            until("it is written", partial(self.put, host, size), seconds=120)

    def check_objects(self, host):
        for key, body in self.acknowledged.items():
            read = partial(self.connect(host).get_object, Bucket=BUCKET, Key=key)
            assert until(f"{key} is read", read)["Body"].read() == body

    def wait_until_copy_runs(self):
        until("the copy runs", lambda: '"serving"' in (self.hosts[3].root / "dwd.log").read_text(), seconds=120)

    def check_that_original_stays(self):
        n1, n2, original, copy = self.hosts

        def write_until_one_stops():
            self.write(n1)
            self.write(n2)
            return [twin for twin in (original, copy) if twin.process.poll() is not None]

        assert until("one twin stays out", write_until_one_stops) == [copy]
        assert f"running at {original.grpc}" in (copy.root / "dwd.log").read_text()
        until("the alert fires", lambda: "NodeRunsTwice" in n1.dwctl("alert", "list").good().out, seconds=120)
        self.write(original)
        for host in self.hosts:
            host.drop()
        n2.kill()  # every quorum now needs the twin that stayed
        self.check_objects(original)


def reach_other_peers(twins: Twins, *, starts_cut_off: bool) -> None:
    """With `starts_cut_off`, the copy reaches nobody at first, so it passes the check at startup."""
    n1, n2, original, copy = twins.hosts
    n1.drop(sent_by(copy))
    n2.drop(sent_by(original))
    original.drop(sent_by(n2, copy))
    copy.drop(sent_by(n1, original, *([n2] if starts_cut_off else [])))
    copy.start()
    if starts_cut_off:
        twins.wait_until_copy_runs()
        copy.drop(sent_by(n1, original))
    twins.check_that_original_stays()


def split_network(twins: Twins) -> None:
    """Each twin and one peer would be a majority."""
    n1, n2, original, copy = twins.hosts
    twins.write(n1)
    for side, other_side in permutations([(n1, original), (n2, copy)]):
        for host in side:
            host.drop(sent_by(*other_side))
    copy.start()
    twins.wait_until_copy_runs()
    twins.write(n1)
    deadline = clock.monotonic() + SPLIT_SECONDS
    while clock.monotonic() < deadline:
        with pytest.raises((ClientError, BotoCoreError)):
            twins.put(n2, 100)
    for host in twins.hosts:
        host.drop()
    twins.check_that_original_stays()


def move(twins: Twins) -> None:
    """The original is gone, so the copy becomes a full voter without any command."""
    n1, n2, original, copy = twins.hosts
    twins.write(n1)
    original.kill()
    copy.start()
    until("the copy serves", copy.ready, seconds=120)
    n1.await_dwctl("wait", "cluster=healthy")
    n2.kill()
    twins.write(copy)
    twins.check_objects(copy)


def move_without_peer(twins: Twins) -> None:
    """The original and a peer are gone. The cluster waits, and the command that it names ends the wait."""
    n1, n2, original, copy = twins.hosts
    twins.write(n1)
    original.kill()
    n2.kill()
    copy.start()
    until("the status explains the wait", lambda: "outdated log" in n1.dwctl("cluster", "status").out, seconds=120)

    def recover():
        plan = n1.dwctl("cluster", "recover", "plan").good().json
        return n1.dwctl("cluster", "recover", "apply", "--hash", plan["hash"], "--yes").good()

    until("the groups are recovered", recover, seconds=120)
    twins.write(copy)
    twins.check_objects(copy)


SCENARIOS = {
    "at-startup": partial(reach_other_peers, starts_cut_off=False),
    "while-running": partial(reach_other_peers, starts_cut_off=True),
    "split": split_network,
    "move": move,
    "move-without-peer": move_without_peer,
}

if __name__ == "__main__":
    make_bridge()
    with ExitStack() as running:
        SCENARIOS[sys.argv[2]](Twins(Path(sys.argv[1]), running))
