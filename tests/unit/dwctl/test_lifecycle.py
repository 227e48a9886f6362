"""dwctl lifecycle: rules and what comes of them, in words."""

from collections.abc import Callable

from dwd.pb.admin.v1 import lifecycle_pb2 as pb
from tests.support.cli.scripted_node import Node, Ran

Dwctl = Callable[..., Ran]
RULE = pb.LifecycleRule(id="logs", enabled=True, words="keys under 'logs/': expire after 30 days")
SHOWN = pb.ShowLifecycleReply(bucket="b", rules=[RULE], day_seconds=86_400)


def test_rules_are_shown_with_how_far_they_are_carried_out(dwctl: Dwctl, node: Node) -> None:
    passes = [
        pb.LifecyclePass(group=1),
        pb.LifecyclePass(group=2, as_of_unix_ms=1, ended=True),
        pb.LifecyclePass(group=3, as_of_unix_ms=1, key="logs/k"),
    ]
    node.answers["ShowLifecycle"] = pb.ShowLifecycleReply(bucket="b", rules=[RULE], passes=passes, day_seconds=10)
    shown = dwctl("lifecycle", "show", "b").out
    for words in ("logs: keys under 'logs/'", "1: not scanned yet", "2: done", "at logs/k", "a lifecycle day is 10 s"):
        assert words in shown
    node.answers["ShowLifecycle"] = pb.ShowLifecycleReply(bucket="b")
    assert "no lifecycle rules" in dwctl("lifecycle", "show", "b", "--dry-run").out


def test_dry_run_says_what_goes_next_and_why(dwctl: Dwctl, node: Node) -> None:
    coming = [
        pb.LifecycleComing(key="logs/a", size=9, action="delete", rule="logs", due_unix_ms=1),
        pb.LifecycleComing(key="logs/b", version="v", action="delete", rule="logs", due_unix_ms=1, stays=True),
    ]
    node.answers["ShowLifecycle"] = pb.ShowLifecycleReply(rules=[RULE], coming=coming, scanned=5, more=True)
    ran = dwctl("lifecycle", "show", "b", "--dry-run", "--limit", "2")
    assert "logs/a" in ran.out
    assert "skipped (locked)" in ran.out
    assert "more not shown; nothing was changed" in ran.err
    request = node.asked[-1][1]
    assert (request.preview, request.limit) == (True, 2)


def test_quota_is_shown_set_and_taken_back(dwctl: Dwctl, node: Node) -> None:
    node.answers["ShowQuota"] = node.answers["SetQuota"] = pb.QuotaInfo(bytes=2048, used_bytes=1024, used_objects=3)
    assert "1 KiB of 2 KiB, 3 object versions (no limit)" in dwctl("bucket", "quota", "b").out
    assert node.changed == []
    assert dwctl("user", "quota", "ann", "--bytes", "2KiB", "--objects", "7").code == 0
    assert dwctl("bucket", "quota", "b", "--none").code == 0
    set_, none = (request for _, request in node.asked[-2:])
    assert (set_.holder, set_.name, set_.bytes, set_.objects) == ("user", "ann", 2048, 7)
    assert (none.holder, none.bytes, none.objects) == ("bucket", 0, 0)
    assert dwctl("bucket", "quota", "b", "--none", "--objects", "1").code == 2


def test_storage_classes_are_listed_and_set(dwctl: Dwctl, node: Node) -> None:
    classes = [pb.StorageClass(name="GLACIER", stored_as="rs-10-2", overhead=1.2, survives=2)]
    node.answers["ListStorageClasses"] = node.answers["SetStorageClass"] = pb.ListStorageClassesReply(classes=classes)
    assert ["GLACIER", "default", "rs-10-2", "2", "1.20"] in [
        line.split("\t") for line in dwctl("storage-class", "list").out.splitlines()
    ]
    assert dwctl("storage-class", "set", "GLACIER", "rs-4-2").code == 0
    assert dwctl("storage-class", "set", "GLACIER", "default").code == 0
    assert [request.profile for _, request in node.asked[-2:]] == ["rs-4-2", ""]


def test_storage_class_is_kept_on_a_remote(dwctl: Dwctl, node: Node) -> None:
    classes = [pb.StorageClass(name="GLACIER", stored_as="rs-10-2", overhead=1.2, survives=2, depot="aws/cold")]
    node.answers["SetStorageClass"] = pb.ListStorageClassesReply(classes=classes)
    told = dwctl("storage-class", "set", "GLACIER", "--remote", "aws/cold").out
    assert ["GLACIER", "remote", "aws/cold"] in [line.split("\t")[:3] for line in told.splitlines()]
    assert [(request.profile, request.depot) for _, request in node.asked[-1:]] == [("", "aws/cold")]
    asked = len(node.asked)
    assert dwctl("storage-class", "set", "GLACIER").code == 2
    assert dwctl("storage-class", "set", "GLACIER", "rs-4-2", "--remote", "aws/cold").code == 2
    assert len(node.asked) == asked
