"""What conflict records keep, for how long, and who pays for it. These regions run in virtual time."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest

from dwd.api.admin.rpc.lifecycle import read_quota
from dwd.base.errors import PermissionDenied
from dwd.base.regions import Region, RegionState
from dwd.base.replication import REPLICATION, Replication, Rule, Strategy, encode_replication
from dwd.base.versions import is_hidden_version
from dwd.meta.core.control.commands import Holder, Quota, SetQuota
from dwd.meta.core.control.events.commands import Severity
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.conflict_commands import Keep
from dwd.objects.bodies import GivenBody
from dwd.objects.documents import store_document
from dwd.objects.values import ObjectHeaders
from dwd.regions.replication.anti_entropy import SyncCheck
from dwd.regions.replication.messages import Acknowledgement, Offered
from dwd.regions.replication.receiver import Receiver
from dwd.regions.replication.shard_config import TOMBSTONE_MS_MIN
from tests.sim.regions.checkers import convergence
from tests.sim.regions.decisions import open_cases
from tests.sim.regions.nemesis import Nemesis, leap
from tests.sim.regions.site import Site
from tests.support.fakes.regions import BUCKET, USER
from tests.support.regions.conflicts import delayed, in_three_regions, lose
from tests.support.regions.outdated_disks import (
    SETTLE_SECONDS,
    caught_up,
    delete,
    forget_deletions,
    in_two_regions,
)

pytestmark = pytest.mark.slow

LOST, WON = 100, 10
"""Writes are told apart by their sizes."""


async def put(site: Site, size: int, key: str = "k") -> None:
    await site.objects.put(USER, BUCKET, key, GivenBody(bytes(size)), headers=ObjectHeaders(), deadline=site.soon())
    await asyncio.sleep(0.01)


def sizes(site: Site, table: str) -> list[int]:
    return sorted(size for (size,) in site.rows(f"SELECT size FROM {table}"))


async def clash(eu: Site, us: Site, net: Nemesis) -> None:
    net.isolate(eu, us)
    await put(eu, LOST)
    await put(us, WON)
    net.heal(eu, us)
    await asyncio.sleep(5)
    assert sizes(eu, "displaced") == sizes(us, "displaced") == [LOST]


async def clash_of_three(eu: Site, us: Site, net: Nemesis) -> None:
    ap = net.sites[2]
    net.isolate(ap, ap)
    net.cut(eu, us)
    for site, size in ((ap, 1), (eu, LOST), (us, WON)):
        await put(site, size)
    net.heal(eu, us)
    await asyncio.sleep(4)


async def settled(*sites: Site) -> None:
    await asyncio.sleep(6)
    assert not list(convergence(sites))
    assert not any(site.rows("SELECT 1 FROM debts") for site in sites)


@contextmanager
def order_arrivals(*, tombstone_first: bool) -> Iterator[None]:
    """Decides the race between a record's tombstone and its replacement, which one round sends together.

    A tombstone that comes first is deferred. Its retry follows after a second here, instead of up to a minute.
    """
    take = Receiver._receive_change

    async def take_in_order(
        self: Receiver, sender: Region, row: BucketRow, offered: Offered, *rest: Any
    ) -> Acknowledgement:
        if offered.register.deleted != tombstone_first:
            await asyncio.sleep(1)
        return await take(self, sender, row, offered, *rest)

    with (
        patch.object(Receiver, "_receive_change", take_in_order),
        patch("dwd.regions.replication.send_queues.DEFERRED_MS_MAX", 1000),
    ):
        yield


@pytest.mark.parametrize("keep", [Keep.LOSER, Keep.BOTH, Keep.MERGED])
def test_record_stays_until_its_replacement_has_arrived(tmp_path: Path, keep: Keep) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        await clash(eu, us, net)
        (case,) = await open_cases(eu)
        with delayed():
            if keep is Keep.BOTH:
                await case.keep_both(".lost", deadline=eu.soon())
            elif keep is Keep.MERGED:
                await case.keep_merged(bytes(LOST), case.record.loser_row, deadline=eu.soon())
            else:
                await case.keep_one(keep, deadline=eu.soon())
            await asyncio.sleep(2)
            assert sizes(us, "displaced") == [LOST]
        await settled(eu, us)
        assert LOST in sizes(us, "objects")

    in_two_regions(scenario)(tmp_path)


@in_two_regions
async def test_record_stays_when_its_replacement_loses_in_turn(eu: Site, us: Site, net: Nemesis) -> None:
    await clash(eu, us, net)
    (case,) = await open_cases(eu)
    with delayed():
        await case.keep_one(Keep.LOSER, deadline=eu.soon())
        await put(us, 1)
        await asyncio.sleep(2)
        assert sizes(us, "displaced") == [LOST]
    await settled(eu, us)
    assert sizes(us, "displaced") == [LOST]


@pytest.mark.parametrize("loses", [False, True])
def test_overwrite_ends_the_wait_only_if_the_replacement_left_no_record(tmp_path: Path, loses: bool) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        await clash(eu, us, net)
        (case,) = await open_cases(eu)
        with delayed(lambda one: one.content is not None and one.content.size == LOST):
            await case.keep_one(Keep.LOSER, deadline=eu.soon())
            if loses:
                await put(us, 1)
            await asyncio.sleep(1)
            await put(eu, 2)
            await put(eu, 3)  # its vector covers every earlier write of eu
            await asyncio.sleep(3)
            assert (sizes(us, "objects"), sizes(us, "displaced")) == ([3], [LOST] if loses else [])
        await settled(eu, us)

    in_two_regions(scenario)(tmp_path)


@in_two_regions
async def test_record_waits_as_a_dead_letter_until_a_refused_replacement_is_deleted(
    eu: Site, us: Site, net: Nemesis
) -> None:
    await clash(eu, us, net)
    await us.meta.control(SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=WON)), deadline=us.soon())
    (case,) = await open_cases(eu)
    await case.keep_both(".lost", deadline=eu.soon())
    with patch("dwd.regions.replication.send_queues.PARKED_MS", 1000):
        await asyncio.sleep(3)
        assert (sizes(us, "displaced"), eu.rows("SELECT parked FROM debts")) == ([LOST], [(1,), (1,)])
        await delete(eu, "k.lost")
        await settled(eu, us)


@in_three_regions
async def test_record_counts_as_unsent_when_an_overwrite_arrives_before_it(eu: Site, us: Site, net: Nemesis) -> None:
    ap = net.sites[2]
    await clash(eu, us, net)
    net.isolate(ap, ap)
    (case,) = await open_cases(eu)
    await case.keep_one(Keep.LOSER, deadline=eu.soon())
    await asyncio.sleep(2)
    assert (sizes(us, "objects"), sizes(us, "displaced")) == ([LOST], [])
    await put(ap, 1)
    net.heal(eu, us)
    net.isolate(us, us)
    await asyncio.sleep(5)
    await put(eu, 2)
    await put(eu, 3)  # its vector covers the replacement, which has lost to the write of ap
    with delayed(lambda one: is_hidden_version(one.slot.name)):
        net.heal(eu, us)
        await asyncio.sleep(8)
        assert (sizes(us, "objects"), sizes(us, "displaced"), sizes(eu, "displaced")) == ([3], [], [LOST])
        assert LOST in sizes(eu, "debts")
        assert not await us.parts.anti_entropy.advance_sync_check(
            us.region, eu.region, SyncCheck(since_unix_ms=us.clock.unix_ms())
        )
    await asyncio.sleep(SETTLE_SECONDS)
    await settled(*net.sites)
    assert sizes(us, "displaced") == [LOST]


async def decide_for_partial_region_only(eu: Site, us: Site, net: Nemesis) -> None:
    ap = net.sites[2]
    await clash(eu, us, net)
    settings = encode_replication(Replication(rules=(Rule(region="ap", prefix="other/"),)))
    await store_document(eu.context, BUCKET, REPLICATION, settings, deadline=eu.soon())
    await asyncio.sleep(3)
    assert sizes(ap, "displaced") == [LOST]
    net.cut(eu, us)
    (case,) = await open_cases(eu)
    await case.keep_both(".lost", deadline=eu.soon())
    await asyncio.sleep(5)
    assert (sizes(ap, "displaced"), sizes(us, "displaced"), sizes(ap, "debts")) == ([], [LOST], [])


@in_three_regions
async def test_partial_region_drops_the_record_for_itself_alone(eu: Site, us: Site, net: Nemesis) -> None:
    await decide_for_partial_region_only(eu, us, net)
    net.heal(eu, us)
    await settled(eu, us)


@in_three_regions
async def test_proof_with_a_partial_region_holds_when_the_decider_is_lost(eu: Site, us: Site, net: Nemesis) -> None:
    ap = net.sites[2]
    await decide_for_partial_region_only(eu, us, net)
    await lose(eu, net)
    for _ in range(2):
        await asyncio.sleep(2)
        holds = await us.parts.anti_entropy.advance_sync_check(
            us.region, ap.region, SyncCheck(since_unix_ms=us.clock.unix_ms())
        )
    assert (holds, sizes(us, "displaced")) == (True, [LOST])
    (case,) = await open_cases(us)
    await case.keep_both(".lost", deadline=us.soon())
    await asyncio.sleep(3)
    assert not ap.rows("SELECT 1 FROM debts WHERE parked")


@in_three_regions
async def test_proof_with_a_partial_region_holds_despite_a_dead_letter(eu: Site, us: Site, net: Nemesis) -> None:
    ap = net.sites[2]
    await decide_for_partial_region_only(eu, us, net)
    await us.meta.control(SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=WON)), deadline=us.soon())
    net.heal(eu, us)
    await asyncio.sleep(12)
    assert eu.rows("SELECT parked FROM debts") == [(1,), (1,)]
    for own, other in ((us, ap), (ap, us)):
        assert await own.parts.anti_entropy.advance_sync_check(
            own.region, other.region, SyncCheck(since_unix_ms=own.clock.unix_ms())
        )
        await asyncio.sleep(1)
    assert (sizes(us, "displaced"), sizes(ap, "debts")) == ([LOST], [])


@in_three_regions
async def test_record_stays_when_its_replacement_is_merged_again_and_loses(eu: Site, us: Site, net: Nemesis) -> None:
    await clash_of_three(eu, us, net)
    with delayed(lambda one: one.content is not None and one.content.size > LOST):
        for size in (LOST + 1, LOST + 2):
            case, *_ = await open_cases(eu)
            await replace(case, automatic=True).keep_merged(bytes(size), case.record.loser_row, deadline=eu.soon())
        await put(us, 2)
        await asyncio.sleep(3)
        assert sizes(us, "displaced") == [1, LOST]
        await put(eu, 3)
        await delete(eu, "k")
        await asyncio.sleep(3)
        assert sizes(us, "displaced") == [1, LOST]
    await asyncio.sleep(4)
    await settled(*net.sites)
    assert sizes(us, "displaced") == [LOST + 2]


@pytest.mark.parametrize("refused", [False, True])
def test_tombstone_is_a_dead_letter_only_if_the_new_winner_is_one(tmp_path: Path, refused: bool) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        await clash(eu, us, net)
        await eu.meta.control(SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=LOST)), deadline=eu.soon())
        (case,) = await open_cases(eu)
        net.isolate(eu, us)
        await case.keep_one(Keep.LOSER, deadline=eu.soon())
        await asyncio.sleep(0.01)
        await put(us, LOST + 1 if refused else 1)
        leap((eu, us), 0 if refused else 3_600_000)
        with delayed(lambda one: one.content is not None and one.content.size == 1):
            net.heal(eu, us)
            await asyncio.sleep(5)
        assert (sizes(us, "displaced"), eu.rows("SELECT parked FROM debts")) == ([LOST], [(refused,)])

    in_two_regions(scenario)(tmp_path)


@pytest.mark.parametrize("keep", [Keep.LOSER, Keep.CURRENT])
def test_old_disks_keep_a_record_until_they_have_its_replacement(tmp_path: Path, keep: Keep) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        await clash(eu, us, net)
        restore = eu.back_up()
        (case,) = await open_cases(us)
        await case.keep_one(keep, deadline=us.soon())
        await asyncio.sleep(1)
        settings = encode_replication(Replication(strategy=Strategy.KEEP_ALL))  # it must not decide a second time
        await store_document(us.context, BUCKET, REPLICATION, settings, deadline=us.soon())
        await asyncio.sleep(SETTLE_SECONDS)
        with delayed(lambda one: one.content is not None or keep is Keep.CURRENT):
            restore()
            await asyncio.sleep(8)
            assert sizes(eu, "displaced") == ([LOST] if keep is Keep.LOSER else [])
        await asyncio.sleep(SETTLE_SECONDS)
        await caught_up(eu)
        await settled(eu, us)
        assert (sizes(eu, "objects"), sizes(eu, "displaced")) == ([LOST if keep is Keep.LOSER else WON], [])

    in_two_regions(scenario)(tmp_path)


@pytest.mark.parametrize("state", [RegionState.FENCED, RegionState.REMOVED])
def test_old_disks_warn_of_what_is_missing_when_the_peer_is_lost(tmp_path: Path, state: RegionState) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        await put(eu, 1, "before renaming")
        await clash(eu, us, net)
        restore = eu.back_up()
        (case,) = await open_cases(us)
        await case.keep_both(".lost", deadline=us.soon())
        await put(us, 1, "after renaming")
        await delete(us, "before renaming")
        await forget_deletions(eu, us)
        with delayed():
            restore()
            await asyncio.sleep(4)
            await lose(us, net, state)
            await asyncio.sleep(1)
            await caught_up(eu)
        assert (sizes(eu, "objects"), sizes(eu, "displaced")) == ([WON], [])
        ((text, severity),) = eu.rows("SELECT text, severity FROM events WHERE kind = 'region.caught_up'", control=True)
        assert "conflict records" in text
        assert "serves the data it has. It may lack" in text
        assert severity == Severity.WARNING

    in_two_regions(scenario)(tmp_path)


@pytest.mark.parametrize(("closed", "forgotten"), [(True, True), (True, False), (False, False)])
def test_old_disks_do_not_reopen_the_record_of_an_overruled_winner(
    tmp_path: Path, closed: bool, forgotten: bool
) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        await clash(eu, us, net)
        restore = us.back_up()
        (case,) = await open_cases(eu)
        await replace(case, automatic=True).keep_one(Keep.LOSER, deadline=eu.soon())
        if closed:
            (case,) = await open_cases(eu)
            await case.keep_one(Keep.CURRENT, deadline=eu.soon())
        await (forget_deletions(eu, us) if forgotten else asyncio.sleep(SETTLE_SECONDS))
        restore()
        await caught_up(us)
        await settled(eu, us)
        assert (sizes(us, "objects"), sizes(us, "displaced")) == ([LOST], [] if closed else [WON])

    in_two_regions(scenario)(tmp_path)


@pytest.mark.parametrize(("has_record", "tombstone_first"), [(False, True), (True, False), (True, True)])
def test_old_disks_leave_a_record_to_a_region_that_refuses_its_replacement(
    tmp_path: Path, has_record: bool, tombstone_first: bool
) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        ap = net.sites[2]
        await clash(eu, us, net)
        restore = None if has_record else us.back_up()
        (case,) = await open_cases(eu)
        await replace(case, automatic=True).keep_one(Keep.LOSER, deadline=eu.soon())
        await asyncio.sleep(4)
        await ap.meta.control(SetQuota(holder=Holder.BUCKET, name=BUCKET, quota=Quota(bytes=LOST)), deadline=ap.soon())
        await asyncio.sleep(2)
        restore = restore or us.back_up()
        (case,) = await open_cases(eu)
        await case.keep_both(".won", deadline=eu.soon())
        await asyncio.sleep(SETTLE_SECONDS)
        leap(net.sites, TOMBSTONE_MS_MIN - 3_600_000)
        await asyncio.sleep(3)
        with order_arrivals(tombstone_first=tombstone_first):
            restore()
            await asyncio.sleep(SETTLE_SECONDS)
            await caught_up(us)
        assert sizes(us, "objects") == [WON, LOST]
        assert (sizes(us, "displaced"), sizes(ap, "objects"), sizes(ap, "displaced")) == ([], [LOST], [WON])

    in_three_regions(scenario)(tmp_path)


@in_two_regions
async def test_overruled_winner_stays_when_its_record_is_late(eu: Site, us: Site, net: Nemesis) -> None:
    await clash(eu, us, net)
    (case,) = await open_cases(eu)
    with delayed(lambda one: is_hidden_version(one.slot.name) and not one.register.deleted):
        await replace(case, automatic=True).keep_one(Keep.LOSER, deadline=eu.soon())
        await asyncio.sleep(2)
        assert (sizes(us, "objects"), sizes(us, "displaced")) == ([LOST], [WON])
    await settled(eu, us)


@in_three_regions
async def test_record_stays_when_a_second_ruling_puts_its_replacement_aside(eu: Site, us: Site, net: Nemesis) -> None:
    await clash_of_three(eu, us, net)
    with delayed(lambda one: one.content is not None and one.content.size == LOST):
        for size in (LOST, 1):
            (case,) = (one for one in await open_cases(eu) if one.record.loser_row.size == size)
            await replace(case, automatic=True).keep_one(Keep.LOSER, deadline=eu.soon())
        await asyncio.sleep(2)
        assert (sizes(us, "objects"), sizes(us, "displaced")) == ([1], [WON, LOST])
        await put(us, 2)
        await asyncio.sleep(3)
        assert sizes(us, "displaced") == [WON, LOST]
    await settled(*net.sites)


@in_two_regions
async def test_former_holder_does_not_wait_for_a_replacement_that_lost(eu: Site, us: Site, net: Nemesis) -> None:
    await clash(eu, us, net)
    (case,) = await open_cases(eu)
    with delayed():
        await case.keep_one(Keep.LOSER, deadline=eu.soon())
        await put(us, 1)
        settings = encode_replication(Replication(regions=("us",)))
        await store_document(eu.context, BUCKET, REPLICATION, settings, deadline=eu.soon())
        await asyncio.sleep(6)
    assert (sizes(eu, "debts"), sizes(us, "displaced")) == ([], [LOST])


@in_two_regions
async def test_next_arbiter_closes_a_record_whose_replacement_it_has(eu: Site, us: Site, net: Nemesis) -> None:
    await clash(eu, us, net)
    with delayed(lambda one: one.register.deleted):
        for site in (eu, us):
            (case,) = await open_cases(site)
            await replace(case, automatic=True).keep_both(".lost", deadline=site.soon())
            await asyncio.sleep(1)
    await settled(eu, us)
    assert (sizes(us, "objects"), sizes(us, "displaced")) == ([WON, LOST], [])


def test_region_of_an_earlier_version_stores_no_replacement(tmp_path: Path) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        for group in eu.shards:
            await eu.meta.set_version(group, 19, deadline=eu.soon())
        await clash(eu, us, net)
        (case,) = await open_cases(eu)
        await case.keep_both(".lost", deadline=eu.soon())
        await settled(eu, us)
        assert [len(one.rows("SELECT 1 FROM entries WHERE history LIKE '%.lost%'")) for one in (eu, us)] == [1, 0]

    with patch("tests.sim.regions.site.NEWEST", 18), patch("dwd.node.regions.OLDEST_SERVED", 18):
        in_two_regions(scenario)(tmp_path)


@pytest.mark.parametrize(("deleted", "rewrite_loses"), [(True, False), (True, True), (False, False)])
def test_deletion_of_a_loser_is_known_after_a_rewrite(tmp_path: Path, deleted: bool, rewrite_loses: bool) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        ap = net.sites[2]
        net.isolate(us, us)
        await put(ap, 1)
        await delete(ap, "k")  # an earlier deletion says nothing of the loser
        await put(ap, LOST)
        await asyncio.sleep(1)
        await put(us, WON)
        net.heal(eu, us)
        net.isolate(ap, ap)
        await asyncio.sleep(3)
        if deleted:
            await delete(ap, "k")
        await put(ap, 2)
        await put(ap, 3)
        if rewrite_loses:
            await put(us, 4)
        net.heal(eu, us)
        await asyncio.sleep(4)
        found = {case.record.loser_row.size: case.record.is_loser_deleted for case in await open_cases(eu)}
        assert found.pop(LOST) == deleted
        assert set(found.values()) == {False}

    in_three_regions(scenario)(tmp_path)


@pytest.mark.parametrize(("holder", "name"), [(Holder.BUCKET, BUCKET), (Holder.USER, USER.user)])
def test_records_count_against_quotas_for_clients_alone(tmp_path: Path, holder: Holder, name: str) -> None:
    async def scenario(eu: Site, us: Site, net: Nemesis) -> None:
        await eu.meta.control(SetQuota(holder=holder, name=name, quota=Quota(bytes=LOST + WON)), deadline=eu.soon())
        await clash(eu, us, net)
        admin: Any = SimpleNamespace(meta=eu.meta, deadline=eu.soon)
        shown = await read_quota(admin, holder, name)
        assert (shown.bytes, shown.objects) == (LOST + WON, 1)
        with pytest.raises(PermissionDenied, match=r"conflict records use 100 bytes.*dwctl geo conflict resolve"):
            await put(eu, 1, "refused")
        await put(us, 2, "replicated")
        await settled(eu, us)
        (case,) = await open_cases(eu)
        await case.keep_one(Keep.LOSER, deadline=eu.soon())
        await asyncio.sleep(3)
        await put(eu, WON - 2, "fits")

    in_two_regions(scenario)(tmp_path)


@in_two_regions
async def test_writers_share_a_slow_count_of_records(eu: Site, us: Site, net: Nemesis) -> None:
    async def slow(*_: Any, deadline: float) -> dict[str, int]:
        return await asyncio.sleep(1, {})

    for holder, name in ((Holder.BUCKET, BUCKET), (Holder.USER, USER.user)):
        await eu.meta.control(SetQuota(holder=holder, name=name, quota=Quota(bytes=LOST)), deadline=eu.soon())
    await put(eu, 1)
    await asyncio.sleep(2)
    with patch("dwd.objects.quotas.conflict_bytes_in", side_effect=slow) as count:
        await asyncio.gather(put(eu, 1), put(eu, 1))
    assert count.call_count == 1
