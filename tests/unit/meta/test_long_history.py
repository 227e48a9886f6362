"""A step costs the same however many versions a key has, and its pages still add up to the whole history."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.ids import RegionId, Stamp
from dwd.base.versions import NULL_VERSION
from dwd.meta.codec import decode_envelope, encode_envelope
from dwd.meta.core.apply import Command
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.changelog.commands import ScanVersions
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.replication.commands import AdoptVersions, ShareBucket
from dwd.meta.core.shard.trash.commands import DROPPED_MAX, DropTrash, ListTrash, TrashCursor
from tests.support.fakes.meta_group import Group
from tests.support.meta.versions import OFF, SUSPENDED, delete_version, newest, put

CREATED = Stamp(5)
"""When the bucket was created. A command that names it keeps a trash."""
FEW, MANY = 300, 900


@pytest.fixture
def shard(tmp_path: Path) -> Iterator[Group]:
    with closing(newest(tmp_path)) as group:
        yield group


def send_batch(shard: Group, commands: Sequence[Command]) -> list[Stamp]:
    """Applies the commands in one batch, to buckets that keep a trash, and returns their stamps."""
    entries = []
    for after, command in enumerate(commands):
        shard.sequence += 1
        entry = shard.entry(command, after=after)
        entries.append(replace(entry, payload=encode_envelope(replace(decode_envelope(entry.payload), trash=CREATED))))
    assert not entries or all(isinstance(outcome, Receipt) for outcome in shard.machine.apply(entries))
    return [entry.stamp for entry in entries]


def test_steps_cost_the_same_when_a_key_has_more_versions(shard: Group) -> None:
    def measure(stamps: list[Stamp]) -> dict[str, int]:
        steps: dict[str, Callable[[], object]] = {
            "first page of a backup": lambda: shard.ask(ScanVersions(bucket="b", limit=5)),
            "later page": lambda: shard.ask(ScanVersions(bucket="b", after_key="k", after_version=stamps[9], limit=5)),
            "null version": lambda: shard.ask(HeadObject(bucket="b", key="k", version=NULL_VERSION)),
        }
        return {name: shard.steps(work) for name, work in steps.items()}

    few = measure(send_batch(shard, [put()] * FEW))
    many = measure(send_batch(shard, [put()] * MANY))

    assert not [name for name in few if many[name] > 1.2 * few[name]]


@pytest.mark.slow
def test_trash_steps_cost_the_same_when_a_key_has_more_entries(shard: Group) -> None:
    def measure(count: int) -> dict[str, int]:
        send_batch(shard, [delete_version(stamp) for stamp in send_batch(shard, [put()] * count)])
        send_batch(shard, [put(versioning=SUSPENDED)] * 2)
        query = ListTrash(bucket="b", created=CREATED, by_time=True, limit=1_000)
        while (page := shard.ask(query)).next:
            query = replace(query, after=page.next)
        oldest = page.entries[-1].id
        steps: dict[str, Callable[[], object]] = {
            "overwrite": lambda: send_batch(shard, [put(versioning=SUSPENDED)]),
            "last page": lambda: shard.ask(
                ListTrash(bucket="b", created=CREATED, after=TrashCursor(key="k", entry=oldest))
            ),
            "drop": lambda: shard.send(DropTrash(bucket="b", created=CREATED, prefix="k", entry=oldest)),
        }
        return {name: shard.steps(work) for name, work in steps.items()}

    few, many = measure(FEW), measure(MANY)

    assert not [name for name in few if many[name] > 1.2 * few[name]]


@pytest.mark.parametrize("limit", [1, 2, 3, 5, 8, 100])
def test_pages_of_a_backup_hold_every_version_once_and_oldest_first(shard: Group, limit: int) -> None:
    expected = []
    for key, before, after in (("a", 4, 3), ("b", 0, 0), ("c", 0, 9), ("d", 2, 0), ("e", 0, 0)):
        stamps = send_batch(shard, [put(key)] * before)
        send_batch(shard, [put(key, versioning=SUSPENDED if before else OFF)])
        stamps += send_batch(shard, [put(key)] * after)
        expected += [(key, version) for version in (NULL_VERSION, *stamps)]

    query = ScanVersions(bucket="b", limit=limit)
    pages = [shard.ask(query)]
    while pages[-1].more:
        last = pages[-1].images[-1]
        pages.append(shard.ask(replace(query, after_key=last.key, after_version=last.version)))

    assert [(image.key, image.version) for page in pages for image in page.images] == expected


def test_scan_stays_right_when_a_key_changes_on_both_sides_of_its_position(shard: Group) -> None:
    stamps = send_batch(shard, [put()] * 120)
    send_batch(shard, [delete_version(stamps.pop(50)) for _ in range(20)])
    changed_tables = set()

    while not (step := shard.machine.scan(5)).finished:
        progress = shard.machine._hasher._scan
        if progress is not None and progress.table in {"versions", "trash"}:
            send_batch(shard, [delete_version(stamps.pop(0)), delete_version(stamps.pop())])
            changed_tables.add(progress.table)

    assert (step.found, changed_tables) == (None, {"versions", "trash"})


@pytest.mark.slow
def test_replication_adopts_every_version_of_a_long_history(shard: Group) -> None:
    send_batch(shard, [put("a"), *[put()] * MANY, put("z", versioning=OFF)])
    shard.send(ShareBucket(bucket="b", created=CREATED, identity=9, own=RegionId(1), peers=(RegionId(2),)))

    while shard.send(AdoptVersions(bucket="b")).more:
        pass

    assert shard.sql("SELECT count(*) FROM entries") == [(MANY + 2,)]


@pytest.mark.slow
def test_oldest_entries_are_dropped_first_when_more_buckets_have_some_than_one_command_drops(shard: Group) -> None:
    names = [f"b{number:03}" for number in reversed(range(DROPPED_MAX + 5))]
    send_batch(shard, [put(bucket=name, versioning=OFF) for name in names for _ in range(2)])

    receipt = shard.send(DropTrash())

    assert (receipt.count, receipt.more) == (DROPPED_MAX, True)
    assert {bucket for (bucket,) in shard.sql("SELECT bucket FROM trash")} == set(names[DROPPED_MAX:])
