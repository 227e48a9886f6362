"""The conflicts of a simulated region, as its operator and its merge hook meet them."""

import asyncio

from dwd.base.errors import Unavailable
from dwd.meta.core.shard.replication.conflict_commands import ConflictsPage
from dwd.regions.conflicts import inbox
from dwd.regions.conflicts.resolution import OpenConflict
from dwd.regions.conflicts.strategies import plan_resolution
from tests.sim.regions.site import BLOCK_BYTES, Site
from tests.support.fakes.virtual_time import SeededRng


async def open_cases(site: Site, only: str = "") -> list[OpenConflict]:
    """Returns a page of the open conflicts of each bucket, or of `only` this one."""
    cases: list[OpenConflict] = []
    for (bucket,) in sorted(set(site.rows("SELECT bucket FROM displaced"))):
        if only in {"", bucket} and (row := site.meta.view.bucket(bucket)):
            page = await inbox.read_conflicts_page(site.meta, ConflictsPage(bucket=bucket), deadline=site.soon())
            cases += [OpenConflict(context=site.context, row=row, record=one, who="operator") for one in page.records]
    return cases


async def undecided(site: Site) -> str:
    """Returns what a strategy has still to do there, or nothing."""
    charter = (await site.parts.paxos.read_federation(deadline=site.soon())).charter
    for case in await open_cases(site):
        plan = plan_resolution(case.record, site.meta.view.replication(case.row.name), charter, case.row.versioning)
        if case.record.is_early or (plan.keep is not None and plan.due_unix_ms < site.clock.unix_ms()):
            return f"a loser of {case.row.name}/{case.record.key} still {plan.words} in {site.name}"
    return ""


async def merge_hook(rng: SeededRng, *_asked: object, **_limits: object) -> bytes:
    """Answers late or not at all, and never twice with the same bytes."""
    await asyncio.sleep(rng.uniform(0, 0.3))
    if not rng.below(8):
        raise Unavailable("sim.hook_away", "the hook does not answer")
    return rng.token_bytes(16 + rng.below(BLOCK_BYTES - 16))
