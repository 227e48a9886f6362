"""A node whose links to all peers lose packets over 1,400 bytes must serve large objects while it says it is ready."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from botocore.exceptions import BotoCoreError, ClientError

from tests.partitions.hosts import Host, sent_by
from tests.partitions.results import Result
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import clock, until

NAME = "mtu 1400 and ready"
BUCKET = "data"
SIZES = (5_000_000, 300_000, 3_000)


def play(root: Path) -> Iterator[Result]:
    with ExitStack() as stack:
        peers = [Host(root, f"mtu{number}", f"10.77.8.{number}", stack) for number in (1, 2)]
        node = Host(root, "mtu3", "10.77.8.3", stack)
        peers[0].init()
        peers[0].start()
        until("the first node serves", peers[0].ready, seconds=120)
        for host in (peers[1], node):
            host.join(peers[0])
            host.start()
        until("the node is ready", lambda: node.passes("ready"), seconds=120)
        until("three devices", lambda: peers[0].dwctl("bucket", "create", BUCKET, "--profile", "rs-2-1").good())
        yield _use("before", node, peers[0])
        node.drop(f"{sent_by(*peers)} meta length > 1400")
        for peer in peers:
            peer.drop(f"{sent_by(node)} meta length > 1400")
        yield _use("at once", node, peers[0])
        node.kill()
        node.start()
        until("the node is ready again", lambda: node.passes("ready"), seconds=120)
        yield _use("restarted", node, peers[0])


def _use(when: str, node: Host, first: Host) -> Result:
    clients = [client_at(first.s3_settings(), f"http://{host.s3}", read_seconds=60) for host in (node, first)]
    wrong, seconds = [], []
    for writer, reader in (clients, clients[::-1]):
        for size in SIZES:
            key, began = f"{when}/{len(seconds)}", clock.monotonic()
            try:
                writer.put_object(Bucket=BUCKET, Key=key, Body=content(key, size))
                assert reader.get_object(Bucket=BUCKET, Key=key)["Body"].read() == content(key, size)
            except (BotoCoreError, ClientError) as error:
                wrong.append(f"{key}: {error}")
            seconds.append(clock.monotonic() - began)
    seen = f"{len(wrong)} of {len(seconds)} objects failed; ready: {node.passes('ready')}"
    return Result(fault=f"{NAME}, {when}", gap_seconds=max(seconds), seen=seen, wrong=tuple(wrong))
