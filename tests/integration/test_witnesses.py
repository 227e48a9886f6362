"""A shard of three data voters and two witnesses, chosen through dwctl."""

from collections.abc import Callable

import pytest

from tests.support.daemons.clients import Anywhere
from tests.support.daemons.harness import Cluster, until

BUCKET = "witnessed"


def holders(cluster: Cluster) -> list[str]:
    """Return the names of the shard's data voters once it has two witnesses."""
    status = cluster.dwctl("raft", "status").good().json
    names = {node["id"]: node["name"] for node in status["nodes"]}
    members = next(group for group in status["groups"] if group["group"])["members"]
    if sorted(member["role"] for member in members) != ["voter"] * 3 + ["witness"] * 2:
        return []
    return [names[member["node"]] for member in members if member["role"] == "voter"]


@pytest.mark.campaign
def test_a_shard_with_witnesses_serves_when_two_of_its_three_copies_die(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(5)
    assert "can only be set for a shard" in cluster.dwctl("raft", "member", "auto", "0", "--voters", "3+2", "--yes").err
    cluster.dwctl("raft", "member", "auto", "1", "--voters", "3+2", "--yes").good()
    copies = until("two voters are witnesses", lambda: holders(cluster))
    client, keys = Anywhere(cluster), [f"key-{number}" for number in range(20)]
    client.call(lambda s3: s3.create_bucket(Bucket=BUCKET))
    for key in keys[:-1]:
        client.put(BUCKET, key, key.encode())
    cluster.act("kill", *copies[:2])
    client.put(BUCKET, keys[-1], keys[-1].encode())
    assert [client.get(BUCKET, key).decode() for key in keys] == keys
