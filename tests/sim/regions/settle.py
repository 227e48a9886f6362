"""After the faults: what an operator and the upkeep of a cluster do, until no region owes another anything."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from dwd.base.errors import Busy, Conflict, NotFound, Unavailable
from dwd.base.ids import stamp_from_unix_ms
from dwd.base.regions import RegionState
from dwd.base.replication import REPLICATION
from dwd.meta.core.control.replication.commands import SumAccounts
from dwd.meta.core.control.rows import BucketState
from dwd.meta.core.shard.commands import Drain, ExpireAbandoned
from dwd.meta.core.shard.replication.commands import SettleDebts
from dwd.meta.core.shard.replication.rows import Debt, Slot
from dwd.objects.core.names import version_name
from dwd.objects.documents import store_document
from dwd.regions.replication.lag import read_backlogs
from dwd.regions.replication.send_queues import PARKED_MS
from tests.sim.regions.checkers import all_versions
from tests.sim.regions.decisions import undecided
from tests.sim.regions.nemesis import amend, leap
from tests.sim.regions.site import Site
from tests.support.fakes.regions import USER

ROUNDS_MAX, ROUND_SECONDS = 60, 2.0
_DOUBTED = "SELECT bucket, key, slot, region, changed FROM debts WHERE reason LIKE '%geo.maybe_deleted%'"


async def settle(sites: Sequence[Site]) -> str:
    """Returns what is still under way after a long time, or nothing."""
    left = ""
    for _ in range(ROUNDS_MAX):
        for site in sites:
            with suppress(Conflict, NotFound, Unavailable):
                await _tend(site)
        leap(sites, PARKED_MS)
        await asyncio.sleep(ROUND_SECONDS)
        if not (left := await _under_way(sites)):
            break
    return left


async def collect_garbage(site: Site) -> None:
    """Gives up what was staged and never used, and takes apart what was deleted."""
    later = stamp_from_unix_ms(site.clock.unix_ms() + PARKED_MS)
    for group in site.shards:
        for command in (ExpireAbandoned(lists_before=later, uploads_before=later, limit=1_000), Drain(limit=1_000)):
            while (await site.meta.shard(group, command, deadline=site.soon())).more:
                continue


async def _tend(site: Site) -> None:
    """Lifts fences and legal holds, ends deletions that a crash broke off, and forces in what is over a week late."""
    if (await site.parts.paxos.read_federation(deadline=site.soon())).own.state is not RegionState.ACTIVE:
        await amend(site, site.name, lambda was: replace(was, state=RegionState.ACTIVE))
    for bucket, key, name, region, changed in site.rows(_DOUBTED):
        debt = Debt(slot=Slot(key=key.decode(), name=name), changed=changed, forced=True)
        command = SettleDebts(bucket=bucket, region=region, owed=(debt,))
        await site.meta.shard(site.meta.view.group_of(bucket, debt.slot.key), command, deadline=site.soon())
    for (bucket, key, slot, _), shown in all_versions(site).items():
        if shown.hold:
            try:
                await site.objects.lock_version(
                    USER, bucket, key, version=version_name(slot), hold=False, deadline=site.soon()
                )
            except Busy:  # deletions that wait for a hold count as lag, so the bucket's RPO has to be given up
                await store_document(site.context, bucket, REPLICATION, b"", deadline=site.soon())
    for row in site.meta.view.buckets():
        if row.state is not BucketState.ACTIVE:
            await site.meta.delete_bucket(row.name, begun_under=row.epoch, deadline=site.soon())


async def _under_way(sites: Sequence[Site]) -> str:
    storing = [site for site in sites if not site.region.witness]
    before = [site.stamp for site in storing]
    if len({(await site.parts.paxos.read_federation(deadline=site.soon())).charter for site in sites}) > 1:
        return "the charters differ"
    sums = [await site.meta.read(SumAccounts(), deadline=site.soon()) for site in storing]
    if len({one.digest for one in sums}) > 1 or any(one.unsettled for one in sums):
        return "the accounts differ"
    for site in storing:
        if unready := site.regions.why_not_ready():
            return f"{unready}: {[one.last_error for one in site.workers.snapshot() if one.name == 'geo.rollback']}"
        if behind := await read_backlogs(site.meta, deadline=site.soon()):
            reasons = site.rows("SELECT reason FROM debts")
            return f"{site.name} owes {behind[0]}: {reasons} {site.parts.sender.get_route_errors()}"
    if left := await undecided(storing[0]):
        return left
    return "" if before == [site.stamp for site in storing] else "the regions keep each other busy"
