"""Sealed segments: when they are made, how they are locked, when the hot records go, and that nobody notices."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Corrupt, PermissionDenied
from dwd.base.formats.audit.events import encode_event
from dwd.base.formats.audit.records import build_chained_record
from dwd.base.formats.audit.verifier import verify
from dwd.base.units import DAY_MS
from dwd.base.versions import Lock, LockMode
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.retention import archiver, full_log, segments
from dwd.features.audit.retention import archiver as sealer
from dwd.features.audit.retention.proofs import build_inclusion_proof
from dwd.features.audit.retention.settings import RETENTION_YEARS
from dwd.objects.bodies import GivenBody
from dwd.objects.transfer.own_bucket import TRANSFER
from dwd.objects.values import ObjectHeaders, ObjectInfo
from tests.support.fakes.audit_retention_node import Kept, act, exported, retention_node
from tests.support.fakes.meta_nodes import soon


@pytest.fixture
async def kept(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Kept]:
    """Has ten records under two roots. Segments have three, so they end elsewhere than roots do."""
    monkeypatch.setattr(segments, "SEGMENT_RECORDS_MAX", 3)
    monkeypatch.setattr(full_log, "WINDOW_RECORDS", 4)
    monkeypatch.setattr(sealer, "RELOCKS_A_TURN", 3)
    async with retention_node(tmp_path) as made:
        await made.write("ann", "bob", "ann", "bob")
        await made.write("ann", "bob", "bob", "bob", "bob", "ann")
        yield made


async def entries(kept: Kept) -> list[ObjectInfo]:
    return [entry async for entry in kept.archive.iter_objects()]


async def found(kept: Kept, query: Query, limit: int) -> list[int]:
    pages = [await kept.history.query(query, limit=limit)]
    while pages[-1].cursor:
        pages.append(await kept.history.query(query, cursor=pages[-1].cursor, limit=limit))
    assert all(len(page.records) <= limit for page in pages)
    return [record.sequence for page in pages for record in page.records]


async def test_records_are_sealed_after_a_day_and_trimmed_when_old(kept: Kept) -> None:
    await kept.settle(0.9)
    assert not kept.node.meta.view.buckets(), "a young cluster has no bucket that it did not ask for"
    kept.trail.leader = False
    await kept.settle(0.2)
    assert not kept.archive.state().sealed
    kept.trail.leader = True
    kept.trail.note(act())
    await kept.settle(88)
    assert (kept.archive.state().sealed, (await kept.trail.head()).first) == (10, 1), "11 is under no root"
    await kept.settle(1)
    assert (await kept.trail.head()).first == 11
    key = await kept.trail.public_key()
    assert [verify([await kept.archive.read(entry)], key).last for entry in await entries(kept)] == [3, 6, 9, 10]


async def test_queries_exports_and_proofs_are_the_same_after_trimming(kept: Kept) -> None:
    began = kept.trail.acts[0].at_ms
    kept.trail.note(act(began + 500, user="ann"))
    conditions: list[dict[str, Any]] = [{}, {"user": "ann"}, {"user": "nobody"}, {"since_ms": began + 6_000}]
    conditions += [{"until_ms": began + 2_000}, {"since_ms": began + 3_000, "until_ms": began + 5_000}]

    async def answers() -> list[object]:
        queries = [Query(newest_first=backwards, **one) for one in conditions for backwards in (False, True)]
        told: list[object] = [await found(kept, query, limit) for query in queries for limit in (2, 100)]
        kept.trail.quorum = False  # so the last record gets no root, and stays hot
        told += [await exported(kept.history, **one) for one in conditions]
        kept.trail.quorum = True
        return [*told, await build_inclusion_proof(kept.history, 6)]

    before = await answers()
    await kept.settle(91)
    assert (await kept.trail.head()).first == 11
    assert await answers() == before


async def test_segments_of_two_nodes_that_sealed_at_once_give_each_record_once(kept: Kept) -> None:
    before = await exported(kept.history)
    await kept.retention.archiver.archive_segment(2)
    stale = await kept.archive.open()
    await kept.archive._replace_state(stale, replace(stale.value, sealed=0))
    await kept.settle(91)
    assert len(await entries(kept)) == 5
    assert await exported(kept.history) == before
    assert await found(kept, Query(newest_first=True), 100) == list(range(10, 0, -1))


async def test_administrator_can_neither_delete_nor_hide_nor_plant_a_segment(kept: Kept) -> None:
    before, objects = await exported(kept.history), kept.node.service
    await kept.settle(91)
    first, second, *_ = await entries(kept)
    assert first.lock.until_unix_ms >= kept.clock.unix_ms() + 2_192 * DAY_MS
    with pytest.raises(PermissionDenied):
        await objects.delete_version(TRANSFER, first.bucket, first.key, first.version, bypass=True, deadline=soon())
    await objects.delete(TRANSFER, first.bucket, first.key, deadline=soon())
    for key in (second.key, "segments/00000000000000000002-1-0-0.0000000000000000.jsonl", "segments/x"):
        headers = ObjectHeaders(lock=first.lock)
        await objects.put(TRANSFER, first.bucket, key, GivenBody(b"forged"), headers=headers, deadline=soon())
    assert await exported(kept.history) == before


async def test_longer_retention_and_a_hold_reach_every_segment_and_only_the_hold_goes_back(kept: Kept) -> None:
    await kept.settle(2)
    await kept.set(RETENTION_YEARS, "10")
    await kept.archive.set_hold("case 7")
    await kept.settle()
    await kept.set(RETENTION_YEARS, "")  # as one would who edits the database
    await kept.write("ann")
    await kept.settle(2)
    held = await entries(kept)
    assert len(held) == 5
    assert all(one.lock.hold and one.lock.until_unix_ms >= one.modified_unix_ms + 3_653 * DAY_MS for one in held)
    await kept.archive.set_hold("")
    await kept.settle()
    released = [Lock(mode=LockMode.COMPLIANCE, until_unix_ms=one.lock.until_unix_ms) for one in held]
    assert [one.lock for one in await entries(kept)] == released


async def test_hold_reaches_what_was_being_written_while_it_came(kept: Kept) -> None:
    earlier = (await kept.archive.open()).value
    await kept.archive.set_hold("case 7")
    await kept.settle()
    await kept.archive.put(earlier, "late", "txt", b"x")
    assert [one.lock.hold for one in await entries(kept)] == [True]


async def test_nothing_is_trimmed_whose_segment_is_damaged(kept: Kept, monkeypatch: pytest.MonkeyPatch) -> None:
    read = kept.archive.read

    async def damaged(entry: ObjectInfo) -> bytes:
        return (await read(entry)).replace(b"bob", b"rob")

    for days, sealed in ((2, 0), (91, 10)):
        monkeypatch.setattr(kept.archive, "read", damaged)
        with pytest.raises(Corrupt, match="HashMismatch"):
            await kept.settle(days)
        assert (kept.archive.state().sealed, (await kept.trail.head()).first) == (sealed, 1)
        monkeypatch.setattr(kept.archive, "read", read)
        await kept.settle()


async def test_nothing_is_trimmed_that_was_sealed_from_an_edited_replica(kept: Kept) -> None:
    for at, record in enumerate(kept.trail.records[:3]):
        previous = kept.trail.records[at - 1].hash if at else record.previous
        kept.trail.records[at] = build_chained_record(
            record.sequence, record.stamp, record.node, previous, encode_event(act())
        )
    with pytest.raises(Corrupt, match="do not match root 1"):
        await kept.settle(91)
    assert (await kept.trail.head()).first == 1


@pytest.mark.parametrize("lost", [0, 1])
async def test_lost_segment_is_an_error_unless_it_is_the_oldest_and_past_its_retention(
    kept: Kept, monkeypatch: pytest.MonkeyPatch, lost: int
) -> None:
    await kept.settle(91)
    gone, is_own = (await entries(kept))[lost].key, kept.archive._has_valid_tag

    async def is_left(key: str) -> bool:
        return key != gone and await is_own(key)

    monkeypatch.setattr(kept.archive, "_has_valid_tag", is_left)
    for reading in (exported(kept.history), found(kept, Query(), 9), found(kept, Query(newest_first=True), 9)):
        with pytest.raises(Corrupt, match="no archived segment"):
            await reading
    if not lost:
        kept.clock.advance(2_200 * 86_400)
        assert verify([await exported(kept.history)], await kept.trail.public_key()).first == 4


@pytest.mark.parametrize(("left", "written"), [(10, 2), (5, 1), (5, 9), (4, 3), (0, 4)])
async def test_sealing_and_trimming_go_on_and_tell_when_a_recovery_has_lost_sealed_records(
    kept: Kept, left: int, written: int
) -> None:
    await kept.settle(2)
    old = await entries(kept)
    kept.trail.lose(left)
    await kept.write(*["eve"] * written)
    await kept.settle(2)  # control hears of the recovery late, and meanwhile more may be sealed
    kept.recoveries = 1
    await kept.settle()
    told = [one.detail for one in kept.trail.acts if one.action == archiver.RECONCILE_ACTION]
    assert [f"archived records {left + 1} to" in detail for detail in told] == [True] * (left < 10)
    before, count = await exported(kept.history), len(kept.trail.records)
    await kept.settle(91)
    assert (await kept.trail.head()).first == count + 1
    assert await exported(kept.history) == before
    assert await found(kept, Query(newest_first=True), 100) == list(range(count, 0, -1))
    assert {one.key for one in old} <= {one.key for one in await entries(kept)}


async def test_segments_are_deleted_and_recorded_when_expired_and_not_held(tmp_path: Path) -> None:
    async with retention_node(tmp_path) as kept:
        now_ms = kept.clock.unix_ms()
        kept.clock.set_unix_ms(now_ms - 3_000 * DAY_MS)  # so the locks have ended by the shard's clock too
        await kept.write("ann", "bob")
        await kept.settle(91)
        (expiring,) = await entries(kept)
        kept.clock.set_unix_ms(now_ms + 2_100 * DAY_MS)
        await kept.write("eve")
        await kept.settle(2)
        assert expiring in await entries(kept)
        await kept.archive.set_hold("case 7")
        kept.clock.set_unix_ms(now_ms + 2_200 * DAY_MS)
        assert not await kept.retention.archiver._expiry.delete_next_expired(await kept.trail.head())
        await kept.archive.set_hold("")
        held = await kept.archive.open()
        await kept.archive._replace_state(
            held, replace(held.value, relock_after=None)
        )  # relocking goes by the shard's clock
        await kept.settle(2)
        assert [one.target for one in kept.trail.acts if one.action == archiver.EXPIRY_ACTION] == [expiring.key]
        assert [one.key.partition("-")[0][-2:] for one in await entries(kept)] == ["03"]
        await kept.set(RETENTION_YEARS, "100")
        assert verify([await exported(kept.history)], await kept.trail.public_key()).first == 3


async def test_segments_of_a_former_key_are_read_unless_stored_after_its_time(kept: Kept) -> None:
    await kept.settle(91)
    await kept.trail.rotate_key()
    await kept.write("eve")
    await kept.settle(91)
    assert verify([await exported(kept.history)], await kept.trail.public_key()).records == 11
    kept.trail._former = [replace(one, retired_ms=0) for one in kept.trail.former_keys()]
    with pytest.raises(Corrupt, match="SignatureInvalid"):
        await exported(kept.history)


async def test_segment_with_a_hold_of_its_own_is_neither_recorded_nor_hidden(tmp_path: Path, monkeypatch) -> None:
    async with retention_node(tmp_path) as kept:
        await kept.write("ann", "bob")
        await kept.settle(91)
        (entry,) = await entries(kept)
        await kept.archive._objects.lock_version(
            TRANSFER, entry.bucket, entry.key, version=entry.version, hold=True, deadline=soon()
        )
        monkeypatch.setattr(archiver.Expiry, "_has_expired", lambda *_: True)
        await kept.settle(2)
        assert not (await kept.archive.fetch_state()).expired
        assert archiver.EXPIRY_ACTION not in {one.action for one in kept.trail.acts}
