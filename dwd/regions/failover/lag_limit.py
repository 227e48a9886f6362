"""Checks that every region knows the lag limit of automatic failover, before that limit is set.

A region of an earlier release would ignore the limit, and would drop it when it next changes the federation config.
"""

from __future__ import annotations

from dwd.base.errors import DwError, VersionRefused
from dwd.base.ids import CONTROL_GROUP
from dwd.base.regions import LAG_LIMIT_VERSION, Federation, Region
from dwd.meta.client import MetaClient
from dwd.regions.failover.messages import AskActiveVersion
from dwd.regions.membership.ports import UNKNOWN_METHOD, Links
from dwd.runtime.concurrency import map_concurrent


async def list_older_regions(
    meta: MetaClient, links: Links, federation: Federation, needed: int, *, deadline: float
) -> list[str]:
    """Returns the regions whose active version is below `needed`. Raises Unavailable if one does not answer."""

    async def fetch_version(region: Region) -> int:
        if region == federation.own:
            return meta.version(CONTROL_GROUP)
        try:
            return (await links.ask(region, AskActiveVersion(), deadline=deadline)).version
        except DwError as error:
            if error.code != UNKNOWN_METHOD:
                raise
            return 0

    members = federation.charter.members()
    versions = await map_concurrent(members, fetch_version)
    return [region.name for region, version in zip(members, versions, strict=True) if version < needed]


async def require_lag_limit_support(meta: MetaClient, links: Links, federation: Federation, *, deadline: float) -> None:
    """Raises VersionRefused unless all regions have finalized release 1.4, or Unavailable if one does not answer."""
    if older := await list_older_regions(meta, links, federation, LAG_LIMIT_VERSION, deadline=deadline):
        raise VersionRefused(
            "failover.lag_limit_unsupported",
            f"a limit on lag needs release 1.4 in every region, but it is not finalized in {', '.join(older)}",
            hint="upgrade there, and run `dwctl upgrade finalize`",
        )
