"""Keeps a drain running while downloads of deleted objects read its devices. Repair does not move garbage."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from dwd.base.ids import DeviceId, Stamp
from dwd.blocks.pins.messages import PinQuery
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.topology import DeviceHealth
from dwd.blocks.reader import locations
from dwd.cluster.decommission.gather import ASK_SECONDS, Survey
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, GcPage
from dwd.meta.jobs.kinds import RunningJob

POLL_SECONDS = 5.0
_ALL_GARBAGE = GcPage(before=Stamp((1 << 63) - 1), limit=QUERY_PAGE_MAX)


async def wait_for_downloads(job: RunningJob, survey: Survey, devices: Collection[DeviceId]) -> None:
    """Waits until no pinned garbage is on those of the devices that are up. Raises Unavailable."""
    if survey.ask_pins is None:
        return
    for group in survey.meta.shards():
        query = _ALL_GARBAGE
        while readable := _select_up(survey, devices):
            page = await survey.meta.read_group(group, query, deadline=survey.clock.monotonic() + ASK_SECONDS)
            local = (row.stored for row in page.rows if not is_remote_tier(row.stored.profile))
            blocks = tuple(
                row.block for row in local if readable.intersection(locations(survey.topology, row).values())
            )
            if blocks and (await survey.ask_pins(PinQuery(blocks=blocks))).pinned:
                await job.report(blocker="downloads that still read old blocks, for up to 12 hours")
                await job.wait(POLL_SECONDS)
            elif page.more and page.rows:
                query = replace(query, after=page.rows[-1].stored.block)
                await job.report()
            else:
                break


def _select_up(survey: Survey, devices: Collection[DeviceId]) -> set[DeviceId]:
    views = survey.topology.devices()
    return {device for device in devices if device in views and views[device].health is DeviceHealth.UP}
