"""The state machine of the audit trail, without Raft."""

import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Conflict, Corrupt, InvalidArgument
from dwd.base.formats.audit.events import TEXT_FIELDS, encode_event
from dwd.base.formats.audit.roots import Root
from dwd.base.ids import AUDIT_GROUP, NodeId
from dwd.base.units import HOUR_MS
from dwd.meta.core.audit import apply, read
from dwd.meta.core.audit.chunks import unpack_records
from dwd.meta.core.audit.commands import (
    AppendActs,
    CutRoot,
    GetTrailHead,
    ListRoots,
    SelectRecords,
    SignRoot,
    TrimTrail,
)
from dwd.meta.core.idempotency import Once
from dwd.meta.core.shard.commands import DeleteObject
from dwd.meta.rpc.service import check_proposal
from tests.support.fakes.audit_nodes import act
from tests.support.fakes.memory_audit_log import tree_root
from tests.support.fakes.meta_group import ONE_SHARD, SHARD, Group


@pytest.fixture
def trail(tmp_path: Path) -> Iterator[Group]:
    made = Group(tmp_path, AUDIT_GROUP)
    yield made
    made.close()


def batch(count: int, number: int, stream: int = 1, **fields: Any) -> AppendActs:
    acts = tuple(encode_event(act(at, **fields)) for at in range(count))
    return AppendActs(node=NodeId(1), stream=stream, number=number, acts=acts)


def roots(trail: Group) -> tuple[Root, ...]:
    return trail.ask(ListRoots(first=1, last=99)).roots


def sign(trail: Group, root: Root) -> None:
    trail.send(SignRoot(number=root.number, digest=root.digest, signature=b"signed"))


def of_user(user: str, last: int, **more: Any) -> SelectRecords:
    texts = tuple(user if name == "user" else "" for name in TEXT_FIELDS)
    return SelectRecords(**{"first": 1, "last": last, "limit": 1000, "texts": texts, **more})


def test_root_ends_with_its_hour_or_when_it_is_full(trail: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(apply, "ROOT_RECORDS_MAX", 100)
    trail.send(batch(3, 1))
    trail.send(batch(2, 2))
    trail.now_ms += HOUR_MS
    trail.send(batch(110, 3))
    trail.send(CutRoot(through=101))
    assert [(root.first, root.last) for root in roots(trail)] == [(1, 5), (6, 101)]
    trail.send(CutRoot(through=102))
    records = unpack_records(trail.ask(SelectRecords(first=1, last=115, limit=115)).records)
    assert len(roots(trail)) == 3
    for root in roots(trail):
        assert root.tree == tree_root(one.hash for one in records[root.first - 1 : root.last])
        assert (root.head, root.stamp) == (records[root.last - 1].hash, records[root.last - 1].stamp)


def test_only_the_trails_own_roots_are_signed_in_order_and_once_and_only_those_trimmed(
    trail: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(apply, "TRIMMED_SPANS", 1)
    for number in (1, 2):
        trail.send(batch(300, number))
        trail.send(CutRoot(through=300 * number))
    first, second = roots(trail)
    for wrong in (second, replace(first, tree=second.tree), replace(first, number=3)):
        with pytest.raises(Conflict, match=r"audit\.other_root"):
            sign(trail, wrong)
    sign(trail, first)
    trail.send(SignRoot(number=1, digest=first.digest, signature=b"another"))
    assert [root.signature for root in roots(trail)] == [b"signed", b""]
    with pytest.raises(InvalidArgument, match=r"audit\.no_such_root"):
        trail.send(TrimTrail(root=2))
    assert [trail.send(TrimTrail(root=1)).more for _ in range(3)] == [True, False, False]
    assert trail.sql("SELECT min(first) FROM chunks") == [(301,)]
    sign(trail, second)
    while trail.send(TrimTrail(root=2)).more:
        pass
    trail.send(batch(1, 3))
    (record,) = unpack_records(trail.ask(SelectRecords(first=601, last=601, limit=1)).records)
    assert (record.previous, trail.ask(GetTrailHead()).first) == (second.head, 601)


def test_batch_that_came_before_or_is_malformed_changes_nothing(trail: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(apply, "STREAMS_MAX", 2)
    sent = [batch(1, 2), batch(1, 2), batch(1, 1), batch(1, 1, stream=2), batch(1, 3), batch(1, 1, stream=3)]
    assert [trail.send(one).existed for one in sent] == [False, True, True, False, False, False]
    assert trail.sql("SELECT stream FROM streams") == [(1,), (3,)]
    for bad in (b"", encode_event(act()) + b"x", encode_event(act(at_ms=1 << 63))):
        with pytest.raises(InvalidArgument, match=r"audit\.malformed"):
            trail.send(replace(batch(0, 4), acts=(*batch(40, 4).acts, bad)))
    assert trail.ask(GetTrailHead()).last == 4


@pytest.mark.parametrize(
    "edit",
    [
        "UPDATE chunks SET acts = CAST(replace(acts, 'key-1', 'key-7') AS BLOB) WHERE first = 3",
        "UPDATE chunks SET acts = substr(acts, 1, length(acts) / 2) WHERE first = 3",
        "UPDATE chunks SET acts = x'' WHERE first = 3",
        "UPDATE chunks SET stamp = stamp + 1 WHERE first = 3",
        "UPDATE chunks SET node = -1 WHERE first = 3",
        "UPDATE chunks SET previous = zeroblob(32) WHERE first = 3",
        "UPDATE chunks SET first = 4 WHERE first = 3",
        "DELETE FROM chunks WHERE first = 1",
        "DELETE FROM chunks WHERE first = 3",
        "DELETE FROM chunks WHERE first = 5",
        "UPDATE trail SET hash = zeroblob(32)",
    ],
)
def test_edited_row_is_not_served_and_the_scan_finds_it(trail: Group, edit: str) -> None:
    for number in (1, 2, 3):
        trail.send(batch(2, number))
    trail.sql(edit)
    with pytest.raises(Corrupt):
        trail.ask(SelectRecords(first=1, last=6, limit=6))
    while not (step := trail.machine.scan(100)).finished:
        pass
    assert step.found is not None


def test_head_is_refused_when_the_end_was_cut_off(trail: Group) -> None:
    trail.send(batch(2, 1))
    trail.sql("UPDATE trail SET last = 1")
    with pytest.raises(Corrupt, match=r"audit\.chain_broken"):
        trail.ask(GetTrailHead())


def test_query_opens_only_the_spans_that_have_its_user(trail: Group) -> None:
    for number in range(1, 21):
        trail.send(batch(256, number, user="rare" if number == 7 else "usual"))
    rare = trail.steps(lambda: trail.ask(of_user("rare", 5120)))
    assert len(unpack_records(trail.ask(of_user("rare", 5120)).records)) == 256
    assert 3 * rare < trail.steps(lambda: trail.ask(SelectRecords(first=1, last=5120, limit=1, target_prefix="none")))


@pytest.mark.parametrize("limit", ["SPANS_READ_MAX", "RANGE_MAX", "SELECTED_BYTES"])
@pytest.mark.parametrize("newest_first", [False, True])
def test_selection_that_reaches_a_limit_goes_on_at_its_cursor(
    trail: Group, monkeypatch: pytest.MonkeyPatch, limit: str, newest_first: bool
) -> None:
    monkeypatch.setattr(read, limit, {"SPANS_READ_MAX": 1, "RANGE_MAX": 100, "SELECTED_BYTES": 9_000}[limit])
    for number, user in enumerate("abaa", 1):
        trail.send(batch(200, number, user=user))
    question, found, pages = of_user("a", 800, newest_first=newest_first), list[int](), 0
    while True:
        selection, pages = trail.ask(question), pages + 1
        found += [record.sequence for record in unpack_records(selection.records)]
        if not selection.cursor:
            break
        question = (
            replace(question, last=selection.cursor) if newest_first else replace(question, first=selection.cursor)
        )
    assert found == sorted([*range(1, 201), *range(401, 801)], reverse=newest_first)
    assert pages > 1


def test_installed_snapshot_keeps_its_log_when_another_process_opens_it(trail: Group, tmp_path: Path) -> None:
    trail.machine.install_snapshot(tmp_path / "copy", trail.machine.copy_snapshot(tmp_path / "copy"))
    trail.send(batch(1, 1))
    look = "import sqlite3, sys; c = sqlite3.connect(sys.argv[1]); c.execute('SELECT 1 FROM trail'); c.close()"
    subprocess.run([sys.executable, "-S", "-c", look, trail.machine.live.path], check=True)
    assert Path(f"{trail.machine.live.path}-wal").exists(), "it took itself for the last to close the database"


def test_group_takes_only_its_own_commands_and_is_no_shard(trail: Group) -> None:
    check_proposal(AUDIT_GROUP, trail.entry(batch(1, 1)).payload)
    for group, entry in (
        (SHARD, trail.entry(batch(1, 1))),
        (AUDIT_GROUP, trail.entry(DeleteObject(bucket="b", key="k", bucket_epoch=1))),
        (AUDIT_GROUP, trail.entry(batch(1, 1), once=Once(key=b"k", request=b"r"))),
    ):
        with pytest.raises(InvalidArgument, match=r"meta\.wrong_group"):
            check_proposal(group, entry.payload)
    assert not replace(ONE_SHARD, last_group=AUDIT_GROUP + 5).has_replaced(AUDIT_GROUP)
