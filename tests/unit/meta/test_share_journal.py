"""A shard names the buckets that changed since an earlier answer, or says that it cannot."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.ids import LogIndex, Stamp, Term
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.core.shard.replication.queries import ListChangedShares
from dwd.meta.store import share_journal
from tests.support.fakes.meta_group import Group


def put(bucket: str) -> PutObject:
    return PutObject(bucket=bucket, key="k", bucket_epoch=1, size=1, etag="e", inline=b"x")


@pytest.fixture
def shard(tmp_path: Path) -> Iterator[Group]:
    shard = Group(tmp_path / "shard")
    shard.send(put("earlier"))
    yield shard
    shard.close()


def now(shard: Group) -> ListChangedShares:
    answer = shard.ask(ListChangedShares())
    return ListChangedShares(index=answer.index, stamp=answer.stamp)


def changed(shard: Group, since: ListChangedShares) -> set[str] | None:
    answer = shard.ask(since)
    return set(answer.buckets) if answer.is_complete else None


def test_only_later_changes_are_listed(shard: Group) -> None:
    first = now(shard)
    shard.send(put("a"))
    second = now(shard)
    shard.send(put("b"))
    assert [changed(shard, since) for since in (first, second, now(shard))] == [{"a", "b"}, {"b"}, set()]


def test_reader_starts_over_when_it_missed_more_than_the_journal_holds(
    shard: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(share_journal, "BUCKETS_MAX", 2)
    first = now(shard)
    shard.send(put("a"))
    second = now(shard)
    shard.send(put("b"))
    shard.send(put("c"))
    assert (changed(shard, first), changed(shard, second)) == (None, {"b", "c"})


def test_reader_starts_over_when_the_replica_has_restarted(shard: Group) -> None:
    since = now(shard)
    shard.send(put("a"))
    shard.close()
    restarted = Group(shard.directory)
    assert changed(restarted, since) is None
    restarted.close()


def test_reader_starts_over_when_a_snapshot_has_replaced_the_database(shard: Group, tmp_path: Path) -> None:
    since, other = now(shard), Group(tmp_path / "other")
    other.send(put("earlier"))
    other.send(put("a"))
    shard.machine.install_snapshot(tmp_path / "copy", other.machine.copy_snapshot(tmp_path / "copy"))
    other.close()
    assert changed(shard, since) is None


def test_reader_starts_over_when_a_new_term_has_replaced_the_entries_that_it_saw(shard: Group) -> None:
    kept = now(shard)
    lost = ListChangedShares(index=LogIndex(kept.index + 1), stamp=Stamp(kept.stamp + 1))
    shard.now_ms, shard.sequence = shard.now_ms + 1_000, shard.sequence + 1
    shard.machine.apply([replace(shard.entry(put("a")), term=Term(2))])
    assert changed(shard, lost) is None
