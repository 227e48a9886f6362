"""Splits and merges as control knows them, from version 15 on. A resharding is named by its first child's group id."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.base.ids import GroupId, JobId, NodeId

SHARD_BUSY = "shard.busy"


@dataclass(frozen=True, slots=True, kw_only=True)
class BeginResharding:
    """Reserves one shard to be cut at `cut`, or two neighbours to be joined, and group ids for the children.

    Repeatable for one job. Receipt.count names the resharding. Refused: Conflict SHARD_BUSY, NotFound shard.unknown,
    InvalidArgument.
    """

    job: JobId
    parents: tuple[GroupId, ...]
    cut: bytes = b""
    voters: tuple[NodeId, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class NoteResharding:
    """Says that a voter is ready for the parents to close, or with `born` that it runs the children."""

    resharding: int
    node: NodeId
    born: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishResharding:
    """Puts the children in their parents' place in the map. Each has committed under a leader of its own."""

    resharding: int


@dataclass(frozen=True, slots=True, kw_only=True)
class EndResharding:
    """Forgets a resharding that is published, or that its first parent has called off."""

    resharding: int


MapCommand = BeginResharding | NoteResharding | PublishResharding | EndResharding
