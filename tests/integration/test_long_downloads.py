"""A slow download through a gateway worker outlasts its object, while another node collects the garbage."""

import os
from collections.abc import Callable

import pytest

from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import KIB
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Cluster, until

BLOCKS = 16


@pytest.mark.campaign
def test_download_ends_whole_after_a_delete_a_split_and_new_leaders(
    make_cluster: Callable[..., Cluster], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", "1")
    cluster, data = make_cluster(3), os.urandom(BLOCKS * BLOCK_BYTES)
    s3 = client_at(cluster.document["s3"], f"http://{cluster.node('n2')['s3']}", read_seconds=60)
    cluster.dwctl("settings", "set", "trash.period", "off", "--yes").good()
    s3.create_bucket(Bucket="slow")
    s3.put_object(Bucket="slow", Key="read", Body=data)
    for key in ("a", "z"):
        s3.put_object(Bucket="slow", Key=key, Body=data[:BLOCK_BYTES])
    body, received = s3.get_object(Bucket="slow", Key="read")["Body"], bytearray()

    def count_garbage() -> int:
        received.extend(body.read(64 * KIB))
        return int(cluster.status()["redundancy"]["gc_pending"])

    def collect(key: str, pinned: int) -> None:
        s3.delete_object(Bucket="slow", Key=key)
        until("the unread block is garbage", lambda: count_garbage() == pinned + 1)
        until("only the unread block is collected", lambda: count_garbage() == pinned)

    cluster.dwctl("raft", "transfer", "1", "--to", "n1").good()
    s3.delete_object(Bucket="slow", Key="read")
    collect("a", BLOCKS)
    cluster.dwctl("shard", "split", "1", "--at", "slow/m", "--yes").good()
    collect("z", 2 * BLOCKS)  # both halves inherit the garbage
    s3.delete_bucket(Bucket="slow")
    assert len(received) < len(data) / 2
    assert received + body.read() == data
    until("all garbage is collected", lambda: count_garbage() == 0)
