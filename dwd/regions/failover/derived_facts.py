"""Derives the `RegionFacts` of a region of release 1.3, which does not report them, from the requests that it knows.

Its own protection cannot be derived. Its backlog is known only as a sum, so each bucket's is known only if that is 0.
"""

from __future__ import annotations

from collections.abc import Mapping

from dwd.base.errors import Unavailable
from dwd.base.regions import Federation, Region
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.regions.failover import isolation
from dwd.regions.failover.core.facts import OLD_DISKS, RegionFacts
from dwd.regions.failover.core.reports import FRESH_MS
from dwd.regions.failover.messages import AskStanding, Probe
from dwd.regions.membership.ports import Links
from dwd.regions.settings import WhenCutOff


async def derive_facts(
    links: Links, federation: Federation, region: Region, reported: Mapping[str, RegionFacts], *, deadline: float
) -> RegionFacts | None:
    """Returns the region's facts, or None if it has not probed the others recently. Raises as `Links.ask` does.

    `reported` has the facts of the regions that report them, and must include this one's.
    """
    config, own = federation.charter, reported[federation.own.name]
    outlook = await links.ask(region, Probe(), deadline=deadline)
    if (report := outlook.find_report(region.number)) is None or outlook.now_unix_ms - report.at_unix_ms > FRESH_MS:
        return None
    heard = {probe.region for probe in report.observations if not probe.trouble}
    live = {federation.own.name, *own.reaches}  # the report can be a few seconds old
    others = [other for other in config.members() if other != region]
    reached = [other for other in others if other.number in heard and other.name in live]
    peers = dict.fromkeys((federation.own, *(other for other in reached if not other.witness)))
    request = AskStanding(
        charter=encode_charter(config), towards=tuple(peer.number for peer in peers), check_disks=True
    )
    try:
        standing = await links.ask(region, request, deadline=deadline)
    except Unavailable as error:
        if error.code != "geo.old_disks":
            raise
        standing = None
    is_sent = standing is not None and not standing.arrears.operations
    absent_voters, unasked_buckets = _collect_absent_voters(federation, reported)
    return RegionFacts(
        reaches=tuple(other.name for other in reached),
        are_backlogs_complete=is_sent and all(other.witness or other in peers for other in others),
        accounts_digest=f"differs in {region.name}" if standing and standing.accounts_differ else own.accounts_digest,
        absent_voters=absent_voters,
        unasked_buckets=unasked_buckets,
        when_cut_off=_infer_policy(len(config.members()), has_lease=report.lease_ms > 0),
        outage="" if standing else OLD_DISKS,
        is_derived=True,
    )


def _collect_absent_voters(
    federation: Federation, reported: Mapping[str, RegionFacts]
) -> tuple[dict[str, tuple[str, ...]], tuple[str, ...]]:
    """Returns the voters that other regions have found absent, and the strong buckets that none of them stores."""
    absent, unasked = {}, []
    for pact in federation.charter.pacts:
        holders = (region.name for region in federation.charter.members() if region.number in pact.holders)
        if facts := [reported[name] for name in holders if name in reported]:
            names = {name for each in facts for name in each.absent_voters.get(pact.bucket, ())}
            absent[pact.bucket] = tuple(sorted(names))
        else:
            unasked.append(pact.bucket)
    return absent, tuple(unasked)


def _infer_policy(members: int, *, has_lease: bool) -> WhenCutOff:
    """Returns the region's isolation policy. SERVE looks like DIVERT, which is the default and the worse case."""
    if members < isolation.MEMBERS_MIN:
        return WhenCutOff.SERVE
    return WhenCutOff.REFUSE_WRITES if has_lease else WhenCutOff.DIVERT
