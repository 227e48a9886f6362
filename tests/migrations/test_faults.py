"""Migrations that fail, that were changed, that come out of order, and shards that split or merge meanwhile."""

import threading
from collections.abc import Iterator
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from dwd.base.errors import Busy, Conflict, DwError, InvariantViolation, Unavailable, VersionRefused
from dwd.base.ids import GroupId, NodeId
from dwd.base.migrations import CHECKSUM_CHANGED, Scope
from dwd.meta.core.control.shard_map import Resharding
from dwd.meta.core.migrations import commands
from dwd.meta.core.migrations.commands import LowerVersion, MigrateRows, SetVersion
from dwd.meta.core.migrations.migration import Migration, Walk
from dwd.meta.core.shard.commands import DeleteObject
from dwd.meta.core.shard.ranges import LAST
from dwd.meta.core.shard.resharding.commands import CloseShard, TrimShard
from dwd.meta.core.versions import NEWEST, Versions
from dwd.meta.store.databases import Databases, get_group_directory
from dwd.meta.store.dry_run import dry_run_migrations
from dwd.meta.store.machine import WALKING_MS
from dwd.meta.store.meter import Meter
from dwd.runtime.clock import SystemClock
from dwd.runtime.os_files import OsFiles
from tests.migrations.populations import put
from tests.migrations.samples import CAPITALS, FINAL, NEXT, OBJECT_KEY, POISON_BYTES, POISONED, SIZES, binary
from tests.migrations.subject import Subject
from tests.support.fakes.meta_group import CLUSTER, SHARD
from tests.support.sampling import by_form

OBJECTS = 50
BOTH = binary(SIZES, CAPITALS)


@pytest.fixture(scope="module")
def shard(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Subject]:
    """Tests work on copies of it."""
    with Subject(tmp_path_factory.mktemp("shard"), SHARD, BOTH) as made:
        made.climb(NEWEST)
        made.send_all(put(f"k{number:02}") for number in range(OBJECTS))
        made.machine.rest()
        yield made


def refusal(group: Subject, command: Any) -> str:
    """Returns the code, and checks that nothing has changed."""
    was, outcome = group.content(), group.outcome(command)
    assert isinstance(outcome, DwError)
    assert group.content() == was
    assert group.is_sound()
    return outcome.code


def test_failing_row_is_named_and_the_walk_goes_on_once_it_is_gone(shard: Subject, tmp_path: Path) -> None:
    with shard.killed(tmp_path / "g", binary(POISONED)) as group:
        group.send(put("k41", POISON_BYTES))
        with pytest.raises(Conflict, match=r"fails at the row \('b', 'k41', 0\) of objects: SQLITE_CONSTRAINT_CHECK"):
            group.take_to(NEXT)
        assert group.sql("SELECT count(*) FROM lucky") == [(41,)]
        assert refusal(group, MigrateRows(number=POISONED.number, limit=5)) == commands.FAILED
        group.send(DeleteObject(bucket="b", key="k41", bucket_epoch=1))
        group.take_to(NEXT)
        assert group.sql("SELECT count(*) FROM lucky") == [(OBJECTS - 1,)]


def test_walk_is_not_skipped_when_an_earlier_walk_fills_its_table(shard: Subject, tmp_path: Path) -> None:
    walk = Walk(table="sizes", key=OBJECT_KEY, change="UPDATE sizes SET size = -1 WHERE {rows}", done="size = -1")
    second = Migration(number=906, name="second", version=NEXT, scopes=(Scope.SHARD,), walk=walk, irreversible="lost")
    with shard.killed(tmp_path / "g", binary(SIZES, second)) as group:
        group.take_to(NEXT)
        assert group.sql("SELECT size, count(*) FROM sizes GROUP BY size") == [(-1, OBJECTS)]


def test_replica_expects_costly_entries_until_a_while_after_the_last_batch(shard: Subject, tmp_path: Path) -> None:
    with shard.killed(tmp_path / "g") as group:
        group.climb(NEXT)
        assert not group.machine.expects_costly_entries()
        group.send(MigrateRows(number=SIZES.number, limit=5))
        group.send(put("between"))
        assert group.machine.expects_costly_entries()
        group.now_ms += WALKING_MS
        group.send(put("later"))
        assert not group.machine.expects_costly_entries()


def test_time_of_a_walk_is_no_reason_to_split_a_shard() -> None:
    meter = Meter()
    meter.applied(SHARD, [MigrateRows(number=SIZES.number, limit=5)], 20, 0.5)
    meter.applied(SHARD, [put("k")], 20, 0.25)
    assert meter.pop_counters()[SHARD].writes.seconds == 0.25


def test_rehearsal_rests_between_its_batches(shard: Subject, tmp_path: Path) -> None:
    shard.machine.copy_snapshot(tmp_path / "copy")
    stop = threading.Event()
    with patch.object(stop, "wait") as rest:
        done = dry_run_migrations(tmp_path / "copy", BOTH, NEXT, clock=SystemClock(), stop=stop)
    assert (done.rows, rest.call_count) == (2 * OBJECTS, 5)
    assert all(call.args[0] > 0 for call in rest.call_args_list)


def test_batch_is_taken_back_whole_when_its_last_row_fails(shard: Subject, tmp_path: Path) -> None:
    with shard.killed(tmp_path / "g", binary(POISONED)) as group:
        group.send_all([put("k09", POISON_BYTES), SetVersion(version=NEXT)])
        assert refusal(group, MigrateRows(number=POISONED.number, limit=10)) == commands.FAILED
        group.sequence += 2
        batch = (put("k10", 99), MigrateRows(number=POISONED.number, limit=10))
        group.machine.apply([group.entry(one, after=n, sequence=group.sequence - 1 + n) for n, one in enumerate(batch)])
        assert group.is_sound(), "the client's change in the same batch still counts"
        group.take_to(NEWEST)
        assert group.machine.version() == NEWEST


@pytest.mark.campaign
def test_migration_stops_at_the_millionth_row_and_is_taken_back(shard: Subject, tmp_path: Path) -> None:
    poisoned = by_form(short=30_000, long=1_000_000)
    with shard.killed(tmp_path / "g", binary(POISONED)) as group:
        group.machine.rest()
        group.sql(
            """WITH RECURSIVE n(i) AS (SELECT ?1 + 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?3 + 100)
            INSERT INTO objects (bucket, key, size, version, etag, modified, changed, headers, checksum, part_count,
                inline_bytes, sealing)
            SELECT 'c', CAST(printf('%07d', i) AS BLOB), iif(i = ?3, ?2, 0), 0, '', 0, 0, x'', '', 0, -1, x''
            FROM n""",
            OBJECTS,
            POISON_BYTES,
            poisoned,
        )
        group.sql("DELETE FROM state_hash")  # the next start makes it from the rows
        with group.killed(tmp_path / "large") as large:
            with pytest.raises(Conflict, match=rf"at the row \('c', '{poisoned:07}', 0\)"):
                large.take_to(NEXT, batch_rows=commands.BATCH_ROWS_MAX)
            assert large.ledger().rows[-1].rows == poisoned - 1
            large.send(put("still served"))
            assert large.is_sound()
            large.take_to(NEWEST)
            assert large.sql("SELECT count(*) FROM objects") == [(poisoned + 101,)]


def test_verification_names_a_row_that_a_client_wrote_behind_the_cursor(shard: Subject, tmp_path: Path) -> None:
    with shard.killed(tmp_path / "g", binary(POISONED)) as group:
        steps = group.steps_to(NEXT)
        list(islice(steps, 2))
        group.send(put("a"))
        with pytest.raises(Conflict, match=r"left the row \('b', 'a', 0\)") as caught:
            list(steps)
        assert caught.value.code == commands.UNVERIFIED
        assert not group.ledger().rows[-1].is_done(backward=False)


@pytest.mark.parametrize(
    ("change", "code"),
    [
        ({"forward": (*CAPITALS.forward, "INSERT INTO sizes VALUES (NULL, NULL, 0, 0)")}, commands.FAILED),
        ({"holds": "FALSE"}, commands.UNVERIFIED),
    ],
)
def test_version_stays_and_earlier_migrations_are_undone_when_a_later_one_fails(
    shard: Subject, tmp_path: Path, change: dict[str, Any], code: str
) -> None:
    with shard.killed(tmp_path / "g", binary(SIZES, replace(CAPITALS, **change))) as group:
        assert refusal(group, SetVersion(version=NEXT)) == code
        assert group.machine.version() == NEWEST


def test_commands_are_refused_out_of_order(shard: Subject, tmp_path: Path) -> None:
    with shard.killed(tmp_path / "g", replace(BOTH, newest=NEXT + 1)) as group:
        assert refusal(group, MigrateRows(number=SIZES.number, limit=1)) == "migration.unknown"
        group.send(SetVersion(version=NEXT))
        assert refusal(group, MigrateRows(number=CAPITALS.number, limit=1)) == commands.UNFINISHED
        assert refusal(group, SetVersion(version=NEXT + 1)) == commands.UNFINISHED
        assert refusal(group, LowerVersion(version=NEWEST)) == commands.UNFINISHED
        assert refusal(group, LowerVersion(version=NEXT)) == commands.VERSION_ACTIVE
        assert refusal(group, LowerVersion(version=NEWEST - 1)) == "meta.version_skipped"
        assert refusal(group, MigrateRows(number=SIZES.number, limit=0)) == "meta.limit"


def test_walk_that_is_done_does_nothing_when_it_is_sent_again(shard: Subject, tmp_path: Path) -> None:
    with shard.killed(tmp_path / "g") as group:
        group.send(SetVersion(version=NEXT))
        group.now_ms += 1_500
        group.take_to(NEXT)
        was = group.content()
        group.now_ms += 1_000
        assert not group.send(MigrateRows(number=SIZES.number, limit=5)).more
        assert group.content() == was
        assert group.ledger().rows[-1].duration_ms == 1_500


def test_group_is_migrated_whole_when_its_way_back_is_given_up_halfway(shard: Subject, tmp_path: Path) -> None:
    with shard.killed(tmp_path / "g") as group:
        group.take_to(NEXT)
        migrated = group.content()
        list(islice(group.steps_to(NEWEST), 2))
        assert group.content("migrations") != migrated
        group.take_to(NEXT)
        assert group.content() == migrated


def test_version_is_not_lowered_past_an_irreversible_migration(shard: Subject, tmp_path: Path) -> None:
    with shard.killed(tmp_path / "g", binary(FINAL)) as group:
        group.send(SetVersion(version=NEXT))
        assert refusal(group, LowerVersion(version=NEWEST)) == commands.IRREVERSIBLE


@pytest.mark.parametrize("other", [binary(replace(SIZES, holds="1")), binary()], ids=["changed", "left out"])
def test_binary_with_another_checksum_neither_applies_nor_opens(
    shard: Subject, tmp_path: Path, other: Versions
) -> None:
    with shard.killed(tmp_path / "g", binary(SIZES)) as group:
        with pytest.raises(VersionRefused) as applying:
            group.send(SetVersion(version=NEXT, checksum=other.checksum(NEXT)))
        assert group.machine.version() == NEWEST
        group.take_to(NEXT)
        with pytest.raises(VersionRefused, match="migration 901") as opening:
            group.killed(tmp_path / "other", other)
        assert applying.value.code == opening.value.code == CHECKSUM_CHANGED


def test_checksum_stays_when_only_layout_and_comments_change() -> None:
    def checksum(statement: Any) -> str:
        return replace(SIZES, forward=(statement,)).description.checksum

    assert checksum("SELECT f(a,'x  y')") == checksum("  SELECT -- it's a remark\n\tf( a, 'x  y' )")
    assert len({checksum(f"SELECT {one}") for one in ("'x y'", "'x  y'", "'x--y'", "'x--z'", "a b", "ab")}) == 6


@pytest.mark.parametrize(
    "change",
    [{"backward": ()}, {"irreversible": "both"}, {"scopes": ()}, {"walk": None, "walk_back": SIZES.walk}],
)
def test_declaration_is_refused_when_it_contradicts_itself(change: dict[str, Any]) -> None:
    with pytest.raises(InvariantViolation):
        replace(SIZES, **change)


def test_rehearsal_counts_rows_or_names_the_fault_and_can_be_stopped(shard: Subject, tmp_path: Path) -> None:
    def rehearsed(known: Versions, stop: threading.Event) -> Any:
        group.machine.copy_snapshot(tmp_path / "copy")
        return dry_run_migrations(tmp_path / "copy", known, NEXT, clock=SystemClock(), stop=stop)

    with shard.killed(tmp_path / "g") as group:
        group.send(put("k41", POISON_BYTES))
        good, bad = (rehearsed(known, threading.Event()) for known in (BOTH, binary(POISONED)))
        assert (good.rows, good.fault, bad.rows) == (2 * OBJECTS, "", 41)
        assert "'k41'" in bad.fault
        assert "size != 13" in bad.fault, "it has SQLite's own words"
        (stop := threading.Event()).set()
        with pytest.raises(Unavailable):
            rehearsed(BOTH, stop)


def _children(root: Path, parents: list[Subject], number: int) -> list[Subject]:
    """Closes the parents, and splits one or merges two."""
    one = Resharding(
        id=number,
        job=1,
        parents=tuple(parent.group for parent in parents),
        start=b"",
        cut=b"b\0k30",
        end=LAST,
        voters=(NodeId(1),),
    )
    databases, made = Databases(root, cluster=CLUSTER, files=OsFiles(), versions=BOTH), []
    for parent in parents:
        parent.send(CloseShard(resharding=number, voters=()))
    for child in one.children:
        copies = [root / f"copy-{parent.group}" for parent in parents]
        for parent, copy in zip(parents, copies, strict=True):
            parent.machine.copy_snapshot(copy)
        databases.make_child(copies, one, child.group)
        made.append(Subject(get_group_directory(root, GroupId(child.group)), child.group, BOTH))
        made[-1].sequence = 1_000 * number
    databases.close()
    for parent in parents:
        parent.close()
    return made


def _trim(child: Subject) -> None:
    while child.send(TrimShard(limit=1_000)).more:
        continue


def _migrated(group: Subject) -> list[bytes]:
    """Returns the keys, once the group is taken to the end and every row is found in its new form."""
    group.take_to(NEXT)
    objects = group.sql("SELECT key, size FROM objects WHERE etag = 'E6'")
    assert group.sql("SELECT key, size FROM sizes") == objects
    assert group.is_sound()
    return [key for key, _ in objects]


def test_children_go_on_with_a_walk_once_they_have_trimmed(shard: Subject, tmp_path: Path) -> None:
    parent, keys = shard.killed(tmp_path / "g"), []
    list(islice(parent.steps_to(NEXT), 3))
    for child in _children(tmp_path, [parent], 2):
        with child:
            with pytest.raises(Busy):
                child.take_to(NEXT)
            _trim(child)
            keys += _migrated(child)
    assert len(set(keys)) == len(keys) == OBJECTS


@pytest.mark.parametrize(("left", "right"), [(99, 2), (2, 99), (0, 99), (3, 0), (99, 99)])
def test_merged_shard_is_migrated_whole_however_far_its_parents_were(
    shard: Subject, tmp_path: Path, left: int, right: int
) -> None:
    halves = _children(tmp_path, [shard.killed(tmp_path / "g")], 2)
    for half, entries in zip(halves, (left, right), strict=True):
        _trim(half)
        list(islice(half.steps_to(NEXT), entries))
    with _children(tmp_path, halves, 4)[0] as merged:
        finished = all(row.is_done(backward=False) for row in merged.ledger().rows)
        assert (merged.machine.version(), finished) == (NEXT, left == right)
        assert len(_migrated(merged)) == OBJECTS
