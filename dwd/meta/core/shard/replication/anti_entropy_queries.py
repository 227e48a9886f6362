"""The queries that compare regions, and that show which entries are pending and why."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum

from dwd.base.ids import RegionId, Stamp
from dwd.meta.core.query import Query
from dwd.meta.core.shard.replication.rows import Slot


class Delivery(IntEnum):
    """The recorded delivery status of an entry for one other region."""

    ACKNOWLEDGED = 0
    UNDER_WAY = 1
    PARKED = 2


@dataclass(frozen=True, slots=True, kw_only=True)
class TreeNode:
    """The root, a branch or a leaf (`dwd.base.crdt.merkle`)."""

    number: int
    digest: bytes
    versions: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Sighting:
    """The fields of an entry that a comparison needs, with its delivery status for one other region."""

    slot: Slot
    dot: Stamp
    deleted: bool
    edits: tuple[Stamp, ...]
    etag: str
    size: int
    changed: Stamp
    since: Stamp
    delivery: Delivery
    reason: str
    left_out: bool = False
    """No rule chooses it for the region."""
    dated: Stamp
    has_replacement: bool = False
    """It closes a conflict record whose contents were kept."""

    @property
    def rank(self) -> tuple[Stamp, Stamp]:
        """The rank of its register."""
        return self.dated, self.dot


@dataclass(frozen=True, slots=True, kw_only=True)
class TreeAnswer:
    """Nodes without versions are left out."""

    nodes: tuple[TreeNode, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class SumTree(Query[TreeAnswer]):
    """Asks for the leaves of `branches`, or without any for all branches. Refused: Unavailable geo.not_shared until
    the bucket is shared under this identity and all its versions have entries.
    """

    bucket: str
    identity: int
    branches: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class SightingsAnswer:
    sightings: tuple[Sighting, ...]
    more: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class SurveyLeaves(Query[SightingsAnswer]):
    """Asks for a page of the entries in some leaves, by leaf, key and slot. Tombstones are among them."""

    bucket: str
    region: RegionId
    leaves: tuple[int, ...]
    after: Slot | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class SurveyKey(Query[SightingsAnswer]):
    """Asks for a page of the entries of a key: first those that the region lacks, then the newest."""

    bucket: str
    region: RegionId
    key: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SurveyFailures(Query[SightingsAnswer]):
    """Asks for a page of failed retries, by key and slot: either the dead letters (`parked`) or the others."""

    bucket: str
    region: RegionId
    parked: bool
    after: Slot | None = None


SurveyQuery = SumTree | SurveyLeaves | SurveyKey | SurveyFailures
