"""Stores waivers, with which an operator lets a region reopen after a failover although it is not fully in sync.

An unplanned failover fences a region, which closes it to writes. The region normally stays closed while other regions
reject some of its changes. However, some rejections end only when the object is deleted, and a closed region allows no
deletes. A waiver breaks this deadlock. It expires when the region is fenced again.
"""

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.regions import Region
from dwd.meta.records import Records
from dwd.regions.failover.context import FailoverContext

_NAME = "refused-changes"


@frozen
class Waiver:
    epoch: int


async def waive_refused_changes(context: FailoverContext, region: Region) -> None:
    """Stores a waiver that lasts until the region is fenced again. Raises InvalidArgument for a remote region."""
    if (await context.paxos.read_federation(deadline=context.soon())).own.number != region.number:
        message = f"only region {region.name} can decide to reopen with rejected changes"
        raise InvalidArgument("failover.other_region", message, hint="select it with --context")
    await _open_records(context).put(_NAME, Waiver(epoch=region.epoch))


async def override_catch_up(context: FailoverContext, name: str) -> Region | None:
    """Lets a region that is catching up after an outage take clients. Returns the region, or None if it is current.

    Raises InvalidArgument for a remote region that is catching up, and NotFound.
    """
    matrix = await context.read_health_matrix()
    region = matrix.federation.charter.region_by_name(name)
    if region.number == matrix.federation.own.number:
        return region if context.catch_up is not None and await context.catch_up.override(matrix.federation) else None
    if matrix.is_catching_up(region):
        message = f"only region {region.name} can decide to take clients before it has caught up"
        raise InvalidArgument("failover.other_region", message, hint="select it with --context")
    return None


async def is_waived(context: FailoverContext, own: Region) -> bool:
    record = await _open_records(context).find(_NAME)
    return record is not None and record.value.epoch == own.epoch


def _open_records(context: FailoverContext) -> Records[Waiver]:
    return Records("region-waiver", Waiver, meta=context.meta, clock=context.clock)
