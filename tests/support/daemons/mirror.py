"""Fills a cluster of two nodes, and waits for its metadata mirror."""

from typing import Any

from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import Cluster, until
from tests.support.daemons.quorum_loss import BUCKET, groups

OBJECT_BYTES = 300_000
KEYS = ("a", "k", "z")


def connect(cluster: Cluster, name: str) -> Any:
    s3 = cluster.document["s3"]
    return client_at(s3, s3["endpoints"][cluster.names.index(name)])


def fill(cluster: Cluster) -> None:
    s3 = connect(cluster, "n1")
    s3.create_bucket(Bucket=BUCKET)
    for key in KEYS:
        s3.put_object(Bucket=BUCKET, Key=key, Body=content(key, OBJECT_BYTES))


def wait_for_mirror(cluster: Cluster) -> None:
    def is_mirrored(group: dict[str, Any]) -> bool:
        return sorted((m["role"], m["in_sync"]) for m in group["members"]) == [("learner", True), ("voter", False)]

    until("every group has a voter and a mirror in sync", lambda: all(map(is_mirrored, groups(cluster))))


def plan_without_quorum(cluster: Cluster) -> dict[str, Any]:
    return until("a plan is made", lambda: cluster.dwctl("cluster", "recover", "plan").good().json)


def check_serves(cluster: Cluster, name: str, small_keys: tuple[str, ...] = ()) -> None:
    """Checks that the node returns every object, and accepts one that is stored in the metadata."""
    s3 = connect(cluster, name)
    expected = {key: content(key, OBJECT_BYTES) for key in KEYS} | {key: key.encode() for key in small_keys}
    until("a write is accepted", lambda: s3.put_object(Bucket=BUCKET, Key="new", Body=b"new"))
    for key, body in expected.items():
        assert until("it is read", lambda key=key: s3.get_object(Bucket=BUCKET, Key=key))["Body"].read() == body
