"""The tables of `dwctl geo`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from dwctl.tables import Column, Table, table
from dwd.base.units import format_bytes, format_duration

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import geo_pb2

_STATE = Column(name="state", is_state=True)
_FIGURES = tuple(Column(name=name, is_number=True) for name in ("lag", "operations", "bytes", "dead letters"))


def links(found: geo_pb2.GeoStatusReply) -> Table:
    """Returns a row for each region that this one sends to."""
    rows = ((f"{found.region} -> {one.region}", one.state, *_figures(one.lag), one.why or "-") for one in found.links)
    return table("replication links", ("link", _STATE, *_FIGURES, "why"), rows)


def backlogs(found: geo_pb2.GeoLagReply) -> Table:
    """Returns a row for each backlog."""
    rows = (
        (one.bucket, one.region, str(one.shard) if one.HasField("shard") else "all", *_figures(one.lag))
        for one in found.backlogs
    )
    return table("lag: all local writes have been replicated", ("bucket", "to", "shard", *_FIGURES), rows)


def changes(title: str, found: Iterable[geo_pb2.GeoChange]) -> Table:
    """Returns a row for each version and the region that is to have it."""
    details = (Column(name="version", rank=2), Column(name="kind", rank=1), Column(name="age", is_number=True, rank=3))
    rows = (
        (
            *(one.bucket, one.key),
            *(one.version, one.kind, format_duration(one.age_seconds)),
            *(one.region, one.state, one.why or "-"),
        )
        for one in found
    )
    return table(title, ("bucket", "key", *details, "to", _STATE, "why"), rows)


def comparisons(found: Iterable[geo_pb2.BucketComparison]) -> Table:
    """Returns a row for each bucket and region."""
    roots = (Column(name="root here", is_id=True), Column(name="root there", is_id=True))
    columns = ("bucket", "region", _STATE, Column(name="versions", is_number=True, rank=1), *roots, "differences")
    rows = (
        (
            *(one.bucket or "-", one.region, comparison_state(one)),
            f"{one.versions_here} / {one.versions_there}" if one.root_here else "-",
            *(one.root_here or "-", one.root_there or "-", one.trouble or _counts(one)),
        )
        for one in found
    )
    return table("buckets replicated to another region", columns, rows)


def comparison_state(one: geo_pb2.BucketComparison) -> str:
    """Returns equal, under way, different or unknown."""
    if one.equal:
        return "equal"
    if one.missing or one.refused or one.damaged:
        return "different"
    return "unknown" if one.trouble else "under way"


def limits(found: geo_pb2.BandwidthReply) -> Table:
    """Returns a row for each destination."""
    rows = (
        (one.region, f"{format_bytes(rate)}/s" if (rate := one.bytes_per_second) else "unlimited", one.schedule or "-")
        for one in found.limits
    )
    return table("replication links", ("to", Column(name="now", is_number=True), "schedule (UTC)"), rows)


def _counts(one: geo_pb2.BucketComparison) -> str:
    counts = {"damaged": one.damaged, "missing": one.missing, "refused": one.refused, "under way": one.under_way}
    return ", ".join(f"{count} {cause}" for cause, count in counts.items() if count) or "-"


def _figures(lag: geo_pb2.GeoLagFigures) -> tuple[str, ...]:
    age = format_duration(lag.seconds) if lag.operations else "0"
    return age, str(lag.operations), format_bytes(lag.bytes), str(lag.dead_letters)
