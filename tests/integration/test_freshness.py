"""Keys that were deleted work nowhere after the limit, whatever ails the node that is asked."""

import json
from collections.abc import Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from dwd.meta.freshness import FRESHNESS_SECONDS
from tests.integration.faulty import Faulty
from tests.support.daemons.harness import clock, running, until


@pytest.fixture
def three(tmp_path: Path) -> Iterator[Faulty]:
    made = Faulty(tmp_path / "three", 3)
    running.append(made)
    try:
        yield made.up()
    finally:
        made.down()
        running.remove(made)


def answer(s3: Any) -> str:
    """Returns the error code of a request that needs no current view, or "" if its key was accepted."""
    try:
        s3.get_bucket_location(Bucket="missing")
    except s3.exceptions.NoSuchBucket:
        pass
    except ClientError as error:
        return str(error.response["Error"]["Code"])
    except BotoCoreError as error:
        return type(error).__name__
    return ""


def says_full(log: str) -> bool:
    """Whichever meets the full disk first, the log or the state, says so."""
    return "disk is full" in log or "temporarily unable to apply" in log


def stall_by_a_full_disk(cluster: Faulty, name: str) -> None:
    """Makes changes for which the database must grow. Small ones still fit after a checkpoint has freed the WAL."""
    cluster.obey(full=[cluster.node(name)["id"]])
    resources = [f"arn:aws:s3:::bucket/{number:0100}" for number in range(120)]
    statement = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": resources}
    (path := cluster.root / "large.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    names = count()

    def add_policy() -> Any:
        return cluster.dwctl("policy", "set", f"p{next(names)}", str(path)).good()

    until("the disk is full", lambda: add_policy() and says_full(cluster.log(name)))
    add_policy()


def keep_dwctl_from(cluster: Faulty, name: str) -> None:
    """It asks the first node that answers, and one whose copy of control is stale rightly refuses operators too."""
    document = json.loads((cluster.root / "cluster.json").read_text())
    document["nodes"] = [node for node in document["nodes"] if node["name"] != name]
    path = cluster.root / "others.json"
    path.write_text(json.dumps(document))
    cluster.env["DWCTL_CLUSTER"] = str(path)


@pytest.mark.campaign
def test_deleted_key_is_refused_within_the_limit_when_the_disk_is_full_or_the_process_was_paused(
    three: Faulty,
) -> None:
    three.dwctl("user", "create", "joe").good()
    key = three.dwctl("key", "create", "joe").good().json
    leader = three.leader("control")
    ill = next(name for name in three.names if name != leader)
    keep_dwctl_from(three, ill)
    s3 = three.s3(ill, key)
    until("the key works there", lambda: answer(s3) == "")
    stall_by_a_full_disk(three, ill)
    three.dwctl("key", "delete", key["id"], "--yes").good()
    deleted = honoured = clock.monotonic()

    def refusal() -> str:
        nonlocal honoured
        began, found = clock.monotonic(), answer(s3)
        honoured = honoured if found else began
        return found

    assert until("it is refused", refusal) == "ServiceUnavailable", "the node does not know: that is what it says"
    assert honoured - deleted <= FRESHNESS_SECONDS
    three.obey()
    until("the node knows again", lambda: answer(s3) == "InvalidAccessKeyId")

    key = three.dwctl("key", "create", "joe").good().json
    s3 = three.s3(ill, key)
    until("the new key works there", lambda: answer(s3) == "")
    three.act("pause", ill)
    three.dwctl("key", "delete", key["id"], "--yes").good()
    paused = clock.monotonic()
    until("the pause is longer than the limit", lambda: clock.monotonic() - paused > FRESHNESS_SECONDS)
    three.act("resume", ill)
    assert answer(s3) in {"ServiceUnavailable", "InvalidAccessKeyId"}


@pytest.mark.campaign
def test_bucket_is_created_whole_through_a_node_whose_disk_fills_up(three: Faulty) -> None:
    three.dwctl("user", "create", "joe").good()
    key = three.dwctl("key", "create", "joe").good().json
    leader = three.leader("control")
    ill = next(name for name in three.names if name != leader)
    s3 = three.s3(ill, key)
    until("the key works there", lambda: answer(s3) == "")
    three.obey(full=[three.node(ill)["id"]])
    tags = [{"Key": f"{number:0100}", "Value": "v" * 250} for number in range(50)]
    names = (f"locked{number}" for number in count())

    def create_bucket() -> str:
        s3.create_bucket(
            Bucket=(name := next(names)), ObjectLockEnabledForBucket=True, CreateBucketConfiguration={"Tags": tags}
        )
        return name if says_full(three.log(ill)) else ""

    name = until("the disk is full", create_bucket)
    assert three.s3(leader, key).get_object_lock_configuration(Bucket=name)["ObjectLockConfiguration"]
    assert three.s3(leader, key).get_bucket_tagging(Bucket=name)["TagSet"] == tags
