"""Delays a drain or retirement while downloads of deleted objects still read from the departing devices.

A download can continue after its object is deleted. Repair does not move the blocks of deleted objects, so such a
download could fail if the devices were removed.
"""

from collections.abc import Collection
from dataclasses import replace

from dwd.base.blocks import StoredBlock
from dwd.base.errors import Unavailable
from dwd.base.ids import BlockId, DeviceId, Stamp
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.pins.messages import AskPins, PinQuery
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.topology import DeviceHealth
from dwd.cluster.decommission.gather import ASK_SECONDS, Survey
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, GcPage
from dwd.meta.jobs.kinds import RunningJob

POLL_SECONDS = 5.0
_ALL_GARBAGE = GcPage(before=Stamp((1 << 63) - 1), limit=QUERY_PAGE_MAX)


async def wait_for_downloads(
    job: RunningJob, survey: Survey, devices: Collection[DeviceId], *, forced: bool = False
) -> None:
    """Waits until no download reads deleted blocks from these devices. Ignores down devices. Raises Unavailable.

    If `forced`, waits only for blocks that cannot be read from the other devices.
    """
    if survey.ask_pins is None:
        return
    for group in survey.meta.shards():
        query = _ALL_GARBAGE
        while readable := _select_up_devices(survey, devices):
            page = await survey.meta.read_group(group, query, deadline=survey.clock.monotonic() + ASK_SECONDS)
            local = (row.stored for row in page.rows if not is_remote_tier(row.stored.profile))
            blocks = tuple(row.block for row in local if _needs_devices(survey, row, readable, forced=forced))
            if blocks and (blocker := await _find_blocker(survey.ask_pins, blocks)):
                await job.report(blocker=blocker)
                await job.wait(POLL_SECONDS)
            elif page.more and page.rows:
                query = replace(query, after=page.rows[-1].stored.block)
                await job.report()
            else:
                break


def _needs_devices(survey: Survey, row: StoredBlock, leaving: set[DeviceId], *, forced: bool) -> bool:
    holders = list(locate_fragments(survey.topology, row).values())
    if leaving.isdisjoint(holders):
        return False
    if not forced:
        return True
    staying = _select_up_devices(survey, holders) - leaving
    return sum(device in staying for device in holders) < parse_scheme(row.profile).data


async def _find_blocker(ask_pins: AskPins, blocks: tuple[BlockId, ...]) -> str:
    try:
        pinned = (await ask_pins(PinQuery(blocks=blocks))).pinned
    except Unavailable:
        return "a silent node whose downloads may read old blocks, for up to five minutes"
    return "downloads that still read old blocks, for up to 12 hours" if pinned else ""


def _select_up_devices(survey: Survey, devices: Collection[DeviceId]) -> set[DeviceId]:
    views = survey.topology.devices()
    return {device for device in devices if device in views and views[device].health is DeviceHealth.UP}
