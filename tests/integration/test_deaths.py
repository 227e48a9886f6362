"""SIGKILL before and after each block and each command of multipart, versioned put and delete, and lifecycle.

The cluster has one node: gateway, leader and device die together, and no other replica can cover up for them.
"""

import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from dwctl.dev import processes
from dwctl.dev.layout import DevFolder
from dwd.base.units import MIB
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import Cluster, until
from tests.support.sampling import by_form

pytestmark = pytest.mark.campaign

BUCKET = "deaths"
OLDER, OLD, NEW, LARGE = (content(str(size), size) for size in (50_000, 60_000, 70_000, 5 * MIB))
PATIENCE_SECONDS = 180.0
MOMENTS = by_form(short=range(1, 1_000, 2), long=range(1_000))
"""An even moment is before a step, and an odd one is after it."""
State = list[bytes | None]
"""The versions of a key, newest first. None is a delete marker."""
BEFORE: State = [OLD, OLDER]


class Mortal:
    """A node that dies on order, and its client."""

    def __init__(self, cluster: Cluster) -> None:
        self._folder, self._fuse = DevFolder(root=cluster.root), cluster.root / "fuse"
        self.s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoint"], read_seconds=PATIENCE_SECONDS)
        self.deaths = 0
        self.s3.create_bucket(Bucket="probes")
        cluster.act("kill", "n1")
        self._start()

    def attempt(self, moment: int, request: Callable[[], Any]) -> Any:
        """Returns the answer, or None where the node has died at that moment and is back."""
        self._fuse.write_text(str(moment))
        try:
            answer = request()
        except BotoCoreError:
            assert not self._fuse.exists()
            self.deaths += 1
            self._start()
            return None
        self._fuse.unlink()
        return answer

    def insist(
        self, key: str, request: Callable[..., Any], *states: State, moments: range = MOMENTS, **arguments: Any
    ) -> Any:
        """Repeats a request with the node dying ever later. The key passes through `states` and never goes back."""
        for moment in moments:
            answer = self.attempt(moment, partial(request, Bucket=BUCKET, Key=key, **arguments))
            states = states[states.index(self.state(key)) :]
            if answer is not None:
                assert len(states) == 1
                break
        return answer

    def versions(self, key: str) -> list[dict[str, Any]]:
        """Lists markers first: no test writes over one."""
        page = self.s3.list_object_versions(Bucket=BUCKET, Prefix=key)
        return [*page.get("DeleteMarkers", ()), *page.get("Versions", ())]

    def state(self, key: str) -> State:
        get = partial(self.s3.get_object, Bucket=BUCKET, Key=key)
        return [get(VersionId=one["VersionId"])["Body"].read() if "Size" in one else None for one in self.versions(key)]

    def _start(self) -> None:
        assert not processes.wait_for_exit(self._folder, ["n1"], PATIENCE_SECONDS)
        script = Path(__file__).with_name("dying_daemon.py")
        processes.start(self._folder, "n1", [sys.executable, str(script), str(self._fuse), "run"])
        until("the node stores blocks again", self._stores, seconds=PATIENCE_SECONDS)

    def _stores(self) -> bool:
        try:
            return bool(self.s3.put_object(Bucket="probes", Key="probe", Body=NEW))
        except BotoCoreError, ClientError:
            return False


def multipart(node: Mortal, key: str) -> None:
    s3 = node.s3
    moments = by_form(short=MOMENTS[-1:], long=MOMENTS)  # no request reaches the last moment
    upload = node.insist(key, s3.create_multipart_upload, BEFORE, moments=moments)["UploadId"]
    insist = partial(node.insist, key, UploadId=upload)
    sent = insist(s3.upload_part, BEFORE, moments=moments, PartNumber=1, Body=LARGE)
    source = {"CopySource": f"{BUCKET}/{key}", "CopySourceRange": "bytes=7-49999"}
    copied = insist(s3.upload_part_copy, BEFORE, moments=moments, PartNumber=2, **source)["CopyPartResult"]
    parts = [{"PartNumber": number, "ETag": part["ETag"]} for number, part in enumerate((sent, copied), 1)]
    made = LARGE + OLD[7:50_000]
    insist(s3.complete_multipart_upload, BEFORE, [made, *BEFORE], MultipartUpload={"Parts": parts})
    node.insist(key, s3.delete_object, [made, *BEFORE], [made, OLDER], VersionId=node.versions(key)[1]["VersionId"])


def lifecycle(node: Mortal, key: str, moment: int) -> None:
    """Has a rule delete the noncurrent version."""
    rule = {"Status": "Enabled", "Filter": {"Prefix": key}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}}

    def rule_until(done: Callable[[int], bool]) -> None:
        node.s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": [rule]})
        until("the rule is carried out", lambda: done(len(node.versions(key))), seconds=PATIENCE_SECONDS)

    node.attempt(moment, lambda: rule_until(lambda _: False))
    rule_until(lambda left: left == 1)
    assert node.state(key) == [OLD]


def test_nothing_is_lost_or_resurrected_when_the_node_is_killed_at_every_step(
    make_cluster: Callable[..., Cluster],
) -> None:
    cluster = make_cluster(1)
    cluster.dwctl("lifecycle", "set-day", "1", "--yes").good()
    rules = {f"rule-{moment}": moment for moment in (0, 1) if moment in MOMENTS}
    node, keys = Mortal(cluster), ("parts", "put", "delete", *rules)
    node.s3.create_bucket(Bucket=BUCKET)
    node.s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    for key in keys:
        for data in (OLDER, OLD):
            node.s3.put_object(Bucket=BUCKET, Key=key, Body=data)

    multipart(node, "parts")
    # The last attempt that dies has made its version, and the one that is answered makes another.
    node.insist("put", node.s3.put_object, BEFORE, [NEW, *BEFORE], [NEW, NEW, *BEFORE], Body=NEW)
    node.insist("delete", node.s3.delete_object, BEFORE, [None, *BEFORE], [None, None, *BEFORE])
    for key, moment in rules.items():
        lifecycle(node, key, moment)
    assert node.deaths >= by_form(short=6, long=22)

    cluster.dwctl("trash", "purge", BUCKET, "--yes").good()
    until(
        "the collector has nothing left",
        lambda: cluster.status()["redundancy"]["gc_pending"] == 0,
        seconds=PATIENCE_SECONDS,
    )
    cluster.wait_whole(pages=True)
    left = [[LARGE + OLD[7:50_000], OLDER], [NEW, NEW, *BEFORE], [None, None, *BEFORE], *([OLD] for _ in rules)]
    assert [node.state(key) for key in keys] == left
