"""Compares a recovered shard map with the surviving shards, which may have split or merged since.

A shard has a higher ID than its parents. So of all shards that cover a key, the one with the highest ID has its
newest rows, and gets the key.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import pairwise

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, JobId
from dwd.meta.core.control.shard_map import Resharding, ShardMap
from dwd.meta.core.shard.ranges import LAST
from dwd.meta.core.shard.resharding.commands import REPAIR_VERSION, ShardStanding

NO_JOB = JobId(0)
"""The job of a split that a recovery began."""


@frozen
class Span:
    """The keys [start, end) of a shard."""

    group: GroupId
    start: bytes
    end: bytes


@frozen
class Mismatch:
    """A key range in which the map and the shards disagree."""

    shards: tuple[Span, ...]
    """All shards in the range. They may overlap."""
    owners: tuple[Span, ...]
    """The newest shard for each part of the range, in key order."""
    outdated: tuple[int, ...]
    """The recorded splits and merges in the range."""
    is_repairable: bool


def list_unmapped(shard_map: ShardMap, stored: Collection[GroupId]) -> set[GroupId]:
    """Returns the shards among `stored` that were created by a split or merge which the map lacks."""
    others = set(stored) - {shard.group for shard in shard_map.ranges}
    return {group for group in others if not shard_map.has_replaced(group) and not shard_map.resharding_of(group)}


def find_mismatches(
    shard_map: ShardMap, stored: Collection[GroupId], standings: Mapping[GroupId, ShardStanding]
) -> Iterator[Mismatch]:
    """Yields the ranges to repair. `stored` are the shards that some survivor has, and `standings` their answers."""
    unmapped, spans = list_unmapped(shard_map, stored), _list_spans(shard_map, stored, standings)
    are_all_located = unmapped <= {span.group for span in spans}
    for shards in _group_overlapping(spans):
        groups = {span.group for span in shards}
        changes = [change for change in shard_map.reshardings if groups.intersection(change.parents)]
        closed_for = {standings[group].closed_for for group in groups if group in standings}
        is_recorded = groups.isdisjoint(unmapped) and closed_for <= {0, *(change.id for change in changes)}
        if is_recorded and not any(_has_lost_closing(change, stored, standings) for change in changes):
            continue
        unused = {group for change in changes for group in _list_unused_children(change, shard_map, stored)}
        owners = _choose_owners([span for span in shards if span.group not in unused])
        can_answer = all(o.group in standings and standings[o.group].version >= REPAIR_VERSION for o in owners)
        yield Mismatch(
            shards=tuple(shards),
            owners=owners,
            outdated=tuple(change.id for change in changes),
            is_repairable=are_all_located and can_answer and _need_one_cut_at_most(owners, shards),
        )


def _list_spans(
    shard_map: ShardMap, stored: Collection[GroupId], standings: Mapping[GroupId, ShardStanding]
) -> list[Span]:
    edges = pairwise([*(shard.start for shard in shard_map.ranges), LAST])
    bounds = dict(zip((shard.group for shard in shard_map.ranges), edges, strict=True))
    created = list_unmapped(shard_map, stored)
    for change in shard_map.reshardings:
        children = tuple(child.group for child in change.children)
        created.update(children)
        for side in (change.parents, children):
            keys = (change.start, change.end) if len(side) == 1 else (change.start, change.cut, change.end)
            bounds.update(zip(side, pairwise(keys), strict=True))
    for group in created:
        if (standing := standings.get(group)) and standing.end:
            bounds[group] = standing.start, standing.end
    return [Span(group=group, start=start, end=end) for group, (start, end) in bounds.items()]


def _group_overlapping(spans: Sequence[Span]) -> list[list[Span]]:
    overlapping: list[list[Span]] = []
    end = b""
    for span in sorted(spans, key=lambda span: (span.start, span.group)):
        if span.start >= end:
            overlapping.append([])
        overlapping[-1].append(span)
        end = max(end, span.end)
    return overlapping


def _has_lost_closing(
    change: Resharding, stored: Collection[GroupId], standings: Mapping[GroupId, ShardStanding]
) -> bool:
    """Returns whether the first parent must have closed, although neither it nor the map says so."""
    first, *others = (parent in standings and standings[parent].closed_for for parent in change.parents)
    if change.published or first:
        return False
    return any(others) or any(child.group in stored for child in change.children)


def _list_unused_children(change: Resharding, shard_map: ShardMap, stored: Collection[GroupId]) -> Iterator[GroupId]:
    """Yields the children that no survivor has, and the outdated half of a split that a recovery began."""
    for child in change.children:
        if child.group not in stored or (change.job == NO_JOB and child not in shard_map.ranges):
            yield child.group


def _choose_owners(shards: Sequence[Span]) -> tuple[Span, ...]:
    owners: list[Span] = []
    for start, end in pairwise(sorted({key for span in shards for key in (span.start, span.end)})):
        newest = max(span.group for span in shards if span.start <= start < span.end)
        continues = bool(owners) and owners[-1].group == newest
        owners.append(Span(group=newest, start=owners.pop().start if continues else start, end=end))
    return tuple(owners)


def _need_one_cut_at_most(owners: Sequence[Span], shards: Sequence[Span]) -> bool:
    """Returns whether each owner keeps all its keys, or one half of a split."""
    whole = {span.group: span for span in shards}
    return len({owner.group for owner in owners}) == len(owners) and all(
        owner.start == whole[owner.group].start or owner.end == whole[owner.group].end for owner in owners
    )
