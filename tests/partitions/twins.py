"""A copied machine runs beside its original, and each of the two reaches another peer.

It runs inside a network namespace of its own (`tests.integration.test_twins`): python -m tests.partitions.twins FOLDER
"""

from __future__ import annotations

import shutil
import sys
from contextlib import ExitStack
from pathlib import Path

from tests.partitions.hosts import Host, make_bridge, sent_by, start_and_join
from tests.support.daemons.clients import SIZES, client_at, content
from tests.support.daemons.harness import until

BUCKET = "twins"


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


def play(root: Path, stack: ExitStack, *, starts_cut_off: bool) -> None:
    """With `starts_cut_off`, the copy reaches nobody at first, so it passes the check at startup."""
    n1, n2, original, copy = hosts = [Host(root, f"n{at}", f"10.77.0.{at}", stack) for at in range(1, 5)]
    start_cluster(hosts[:3])
    acknowledged = {}

    def write(host):
        for size in SIZES:
            key, s3 = f"{host.name}/{len(acknowledged)}", client_at(n1.s3_settings(), f"http://{host.s3}")
            until("it is written", lambda: s3.put_object(Bucket=BUCKET, Key=key, Body=content(key, size)))  # noqa: B023
            acknowledged[key] = content(key, size)

    write(n1)
    original.kill()
    copy_machine(original, copy)
    original.start()
    until("the original serves", original.ready, seconds=120)
    n1.drop(sent_by(copy))
    n2.drop(sent_by(original))
    original.drop(sent_by(n2, copy))
    copy.drop(sent_by(n1, original, *([n2] if starts_cut_off else [])))
    copy.start()
    if starts_cut_off:
        until("the copy runs", lambda: '"serving"' in (copy.root / "dwd.log").read_text(), seconds=120)
        copy.drop(sent_by(n1, original))

    def write_until_one_stops():
        write(n1)
        write(n2)
        return [twin for twin in (original, copy) if twin.process.poll() is not None]

    assert until("one twin stays out", write_until_one_stops) == [copy]
    assert f"running at {original.grpc}" in (copy.root / "dwd.log").read_text()
    until("the alert fires", lambda: "NodeRunsTwice" in n1.dwctl("alert", "list").good().out, seconds=120)
    write(original)
    for host in hosts:
        host.drop()
    n2.kill()  # every quorum now needs the twin that stayed
    s3 = client_at(n1.s3_settings(), f"http://{original.s3}")
    for key, body in acknowledged.items():
        assert until("it is read", lambda key=key: s3.get_object(Bucket=BUCKET, Key=key))["Body"].read() == body


if __name__ == "__main__":
    make_bridge()
    with ExitStack() as running:
        play(Path(sys.argv[1]), running, starts_cut_off="--starts-cut-off" in sys.argv)
