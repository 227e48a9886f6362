"""The audit trail of real daemons: edited on a disk, without its quorum, and at rest."""

from collections.abc import Callable
from typing import Any

import pytest
from botocore.exceptions import ClientError

from tests.support.daemons.audit_replicas import FORGE, FORGED, GROUP, PLANS, sql
from tests.support.daemons.clients import catch_up, client_at
from tests.support.daemons.harness import Cluster, until

pytestmark = pytest.mark.campaign


def records(cluster: Cluster, *conditions: str) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = cluster.dwctl("audit", "query", *conditions).good().json["records"]
    return found


def puts(cluster: Cluster, bucket: str) -> list[str]:
    found = records(cluster, "--bucket", bucket, "--action", "s3:PutObject", "--outcome", "ok")
    return [record["target"] for record in found]


def audited(cluster: Cluster, bucket: str, level: str) -> None:
    cluster.dwctl("bucket", "create", bucket).good()
    cluster.dwctl("settings", "set", "audit.objects", level, "--bucket", bucket, "--yes").good()
    catch_up(cluster)


def put(cluster: Cluster, name: str, bucket: str, key: str) -> None:
    client = client_at(cluster.document["s3"], f"http://{cluster.node(name)['s3']}")
    client.put_object(Bucket=bucket, Key=key, Body=b"x")


def test_edited_rows_are_never_shown_and_are_mended_and_told(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(3)
    audited(cluster, "plans", "writes")
    put(cluster, "n2", "plans", "secret-plan")
    until("every replica has the record", lambda: all(sql(cluster, name, PLANS) for name in cluster.names))

    def mended(name: str, times: int) -> None:
        until(f"{name} is mended", lambda: sql(cluster, name, PLANS) and not sql(cluster, name, FORGED))
        until("the trail tells of it", lambda: len(records(cluster, "--action", "audit:ReplicaWrong")) >= times)
        cluster.wait_healthy()

    cluster.act("stop", "n3")
    sql(cluster, "n3", FORGE)
    assert sql(cluster, "n3", FORGED)
    cluster.act("start", "n3")  # its first scan finds it
    mended("n3", 1)

    cluster.dwctl("raft", "transfer", GROUP, "--to", "n1").good()
    sql(cluster, "n1", FORGE)
    assert puts(cluster, "plans") == ["secret-plan"]  # this read finds it
    mended("n1", 2)


def test_acts_wait_on_disk_without_a_quorum_and_strict_access_is_refused(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(3)
    audited(cluster, "usual", "writes")
    audited(cluster, "strict", "strict")
    for name in ("n1", "n2"):
        cluster.dwctl("raft", "member", "remove", GROUP, name, "--force", "--yes").good()
    put(cluster, "n1", "strict", "before")
    cluster.act("kill", "n3")

    def refused() -> bool:
        with pytest.raises(ClientError, match=r"ServiceUnavailable|SlowDown"):
            put(cluster, "n2", "strict", "refused")
        return any("n2 cannot reach the audit log" in reason for reason in cluster.status()["reasons"])

    until("n2 says that it cannot reach the trail", refused)
    until("control and the shard have leaders", lambda: cluster.status()["health"] == "degraded")
    keys = [f"key-{number}" for number in range(10)]
    for key in keys:
        put(cluster, "n2", "usual", key)
    assert "audit-gap" in cluster.dwctl("doctor", json_out=False).out
    spool = cluster.data("n2") / "audit"
    until("they are on disk", lambda: any(keys[-1].encode() in path.read_bytes() for path in spool.glob("[0-9]*[0-9]")))
    cluster.act("kill", "n2")
    cluster.start_all(["n2", "n3"])
    until("the spool is empty", lambda: not any(spool.glob("[0-9]*[0-9]")))
    assert records(cluster, "--action", "audit:ActsMayBeLost")
    assert (puts(cluster, "usual"), puts(cluster, "strict")) == (keys, ["before"])
    put(cluster, "n2", "strict", "after")
    cluster.dwctl("raft", "member", "auto", GROUP, "--yes").good()
    cluster.wait_healthy()


def test_trail_rests_and_keeps_its_key_when_the_keyring_is_rotated(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(1)
    key = cluster.dwctl("audit", "key").good().json
    cluster.dwctl("keyring", "rotate", "--yes").good()
    cluster.act("stop", "n1")
    cluster.act("start", "n1")
    assert cluster.dwctl("audit", "key").good().json == key
    until("it rests", lambda: cluster.status()["groups"][-1]["hibernating"], seconds=120)


def test_trail_begins_again_when_all_replicas_are_lost_and_takes_a_new_key(
    make_cluster: Callable[..., Cluster],
) -> None:
    cluster = make_cluster(3)
    audited(cluster, "strict", "strict")
    put(cluster, "n1", "strict", "before")
    sealed = cluster.dwctl("audit", "seal").good().json["sealed"]
    for name in ("n1", "n2"):
        cluster.dwctl("raft", "member", "remove", GROUP, name, "--force", "--yes").good()
    restart = ("audit", "restart", "--reason", "fire", "--yes")
    assert "audit.replica_left" in str(cluster.dwctl(*restart))
    until("only n3 has a replica", lambda: "replica on n3" in str(cluster.dwctl(*restart)))
    cluster.act("kill", "n3")
    until("n3 is missed", lambda: "audit.node_silent" in str(cluster.dwctl(*restart)))
    until("n3 is down", lambda: any(node["state"] == "down" for node in cluster.status()["nodes"]))
    cluster.dwctl("raft", "member", "auto", GROUP, "--yes").good()
    cluster.dwctl("node", "remove", "n3", "--force", "--yes").good()
    assert cluster.dwctl(*restart).good().json["rooted"] >= 1
    (note,) = records(cluster, "--action", "audit:TrailRestarted")
    assert note["purpose"] == "fire"
    assert f"after {sealed} " in note["detail"]
    put(cluster, "n1", "strict", "after")
    assert puts(cluster, "strict") == ["after"]
    key = cluster.dwctl("audit", "rotate-key", "--yes").good().json["public_key"]
    cluster.dwctl("audit", "seal").good()
    assert records(cluster, "--action", "audit:SealedRecordsLost")
    cluster.dwctl("audit", "verify", "--key", key).good()
