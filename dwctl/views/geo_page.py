"""Builds the tables of `dwctl geo`, which show the state of object replication between regions."""

from collections.abc import Iterable

from dwctl.tables import Column, Table, table
from dwd.base.units import format_bytes, format_duration
lazy from dwd.pb.admin.v1 import geo_pb2

_STATE = Column(name="state", is_state=True)
_FIGURES = tuple(Column(name=name, is_number=True) for name in ("lag", "operations", "bytes", "dead letters"))


def links_table(found: geo_pb2.GeoStatusReply) -> Table:
    """Builds a table with a row for each region that the local region replicates to."""
    rows = (
        (f"{found.region} -> {link.region}", link.state, *_format_lag(link.lag), link.why or "-")
        for link in found.links
    )
    return table("replication links", ("link", _STATE, *_FIGURES, "why"), rows)


def backlogs_table(found: geo_pb2.GeoLagReply) -> Table:
    """Builds a table of the replication backlog, with a row for each bucket or shard and destination region."""
    rows = (
        (
            backlog.bucket,
            backlog.region,
            str(backlog.shard) if backlog.HasField("shard") else "all",
            *_format_lag(backlog.lag),
        )
        for backlog in found.backlogs
    )
    return table("lag: all local writes have been replicated", ("bucket", "to", "shard", *_FIGURES), rows)


def changes_table(title: str, found: Iterable[geo_pb2.GeoChange]) -> Table:
    """Builds a table of replicated changes, with a row for each object version and destination region."""
    details = (Column(name="version", rank=2), Column(name="kind", rank=1), Column(name="age", is_number=True, rank=3))
    rows = (
        (
            *(change.bucket, change.key),
            *(change.version, change.kind, format_duration(change.age_seconds)),
            *(change.region, change.state, change.why or "-"),
        )
        for change in found
    )
    return table(title, ("bucket", "key", *details, "to", _STATE, "why"), rows)


def comparisons_table(found: Iterable[geo_pb2.BucketComparison]) -> Table:
    """Builds a table that shows whether each bucket has the same versions here and in each other region."""
    roots = (Column(name="root here", is_id=True), Column(name="root there", is_id=True))
    columns = ("bucket", "region", _STATE, Column(name="versions", is_number=True, rank=1), *roots, "differences")
    rows = (
        (
            *(result.bucket or "-", result.region, comparison_state(result)),
            f"{result.versions_here} / {result.versions_there}" if result.root_here else "-",
            *(result.root_here or "-", result.root_there or "-", result.trouble or _format_counts(result)),
        )
        for result in found
    )
    return table("buckets replicated to another region", columns, rows)


def comparison_state(one: geo_pb2.BucketComparison) -> str:
    """Summarizes a bucket's comparison between two regions as "equal", "under way", "different" or "unknown"."""
    if one.equal:
        return "equal"
    if one.missing or one.refused or one.damaged:
        return "different"
    return "unknown" if one.trouble else "under way"


def bandwidth_table(found: geo_pb2.BandwidthReply) -> Table:
    """Builds a table of the bandwidth limit for each destination region."""
    rows = (
        (
            limit.region,
            f"{format_bytes(rate)}/s" if (rate := limit.bytes_per_second) else "unlimited",
            limit.schedule or "-",
        )
        for limit in found.limits
    )
    return table("replication links", ("to", Column(name="now", is_number=True), "schedule (UTC)"), rows)


def _format_counts(result: geo_pb2.BucketComparison) -> str:
    counts = {
        "damaged": result.damaged,
        "missing": result.missing,
        "refused": result.refused,
        "under way": result.under_way,
    }
    return ", ".join(f"{count} {cause}" for cause, count in counts.items() if count) or "-"


def _format_lag(lag: geo_pb2.GeoLagFigures) -> tuple[str, ...]:
    age = format_duration(lag.seconds) if lag.operations else "0"
    bound = "at most " if lag.is_estimate else ""
    return f"{bound}{age}", f"{bound}{lag.operations}", f"{bound}{format_bytes(lag.bytes)}", str(lag.dead_letters)
