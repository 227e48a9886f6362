"""Commands about shared buckets. Each may be sent twice. All but the first two are refused with Unavailable
geo.not_shared until the bucket is shared.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from dwd.base.blocks import StoredBlock
from dwd.base.ids import RegionId, Stamp
from dwd.base.pacts import Pact
from dwd.base.versions import Versioning
from dwd.crdt.register import NO_DOT, Register
from dwd.meta.core.shard.rows import Room
from dwd.meta.core.shard.shared.conflict_commands import CloseConflict
from dwd.meta.core.shard.shared.rows import Content, Debt, Slot

STEP_ROWS = 400
"""How many entries one command walks over, collects or accounts for."""
DROP_COPIES_VERSION = 19


@dataclass(frozen=True, slots=True, kw_only=True)
class SetWriteGate:
    """Has the shard refuse all writes of this region with the words `refusal`; empty: take them again. It does nothing
    where the shard follows a later revision of the charter.
    """

    revision: int
    refusal: str
    pacts: tuple[Pact, ...] = ()
    """Their buckets take drafts only."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareBucket:
    """Writes of the bucket get entries from now on, and exactly `peers` follow them. Refused: Conflict
    geo.other_bucket while one of the same name is not forgotten.
    """

    bucket: str
    created: Stamp
    identity: int
    own: RegionId
    peers: tuple[RegionId, ...]
    filters: tuple[str, ...] = ()
    """`Replication.filters` of each peer, in their order."""
    stale: bool = False
    """This region holds the bucket no more, and others can seed: new peers get only what it has not sent yet."""
    added: tuple[RegionId, ...] = ()
    """Peers that may have left and dropped their copies. From DROP_COPIES_VERSION on, a new feed offers them also what
    they had sent themselves.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class ForgetBucket:
    """Takes some entries and conflict records of a deleted bucket away. Receipt.more."""

    bucket: str
    created: Stamp


@dataclass(frozen=True, slots=True, kw_only=True)
class AdoptVersions:
    """Gives entries to the next versions from before the bucket was shared. Receipt.more."""

    bucket: str


@dataclass(frozen=True, slots=True, kw_only=True)
class CollectTombstones:
    """Forgets some tombstones that every region has acknowledged and that are older than `before`. Receipt.count."""

    bucket: str
    before: Stamp


@dataclass(frozen=True, slots=True, kw_only=True)
class Copy:
    """An entry as it was when it was compared."""

    slot: Slot
    changed: Stamp
    withdrawn: bool = False
    """It goes even if it is owed, unless it is locked. The tombstone in its place loses against every write."""
    lost_to: Stamp = NO_DOT
    """With this, a withdrawn object becomes a conflict record."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DropCopies:
    """Removes entries with their versions, unless they have changed or are owed to a region. Receipt.count."""

    bucket: str
    copies: tuple[Copy, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class AdvanceFeed:
    """The region has all entries in (`after`, `until`] but `owed`. Refused: Conflict geo.cursor_moved."""

    bucket: str
    region: RegionId
    after: Stamp
    until: Stamp
    owed: tuple[Debt, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class SettleDebts:
    """The region has got what is `paid`, and lacks what is `owed`."""

    bucket: str
    region: RegionId
    paid: tuple[Debt, ...] = ()
    owed: tuple[Debt, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class StageRemote:
    """Appends a block to a version that arrives from another region, at byte `within` of its list number `part`.
    Refused: Busy geo.piece_misplaced where the list has another length.
    """

    bucket: str
    key: str
    bucket_epoch: int
    slot: int
    dot: Stamp
    part: int
    within: int
    block: StoredBlock
    salt: bytes = b""
    storage_class: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class MergeRemote:
    """Merges what another region holds in a slot. The bytes are `inline`, one `block`, or were staged.

    Receipt.existed: the content was not needed, and nothing names `block`. Receipt.more: a conflict was recorded.
    Refused: Busy geo.content_needed; Unavailable geo.clock_ahead, geo.settings_behind; Conflict geo.maybe_deleted,
    geo.stamp_taken; PermissionDenied objects.locked, meta.quota_exceeded; InvalidArgument.
    """

    bucket: str
    key: str
    bucket_epoch: int
    created: Stamp
    versioning: Versioning
    slot: int
    register: Register
    source: RegionId
    vouched: Stamp
    """When the source last had reason to believe that the version exists."""
    content: Content | None = None
    inline: bytes | None = field(default=None, repr=False)
    block: StoredBlock | None = None
    storage_class: str = ""
    room: Room | None = None


SharedKeyedCommand = CloseConflict | MergeRemote | StageRemote
SharedCommand = (
    SharedKeyedCommand
    | SetWriteGate
    | ShareBucket
    | ForgetBucket
    | AdoptVersions
    | CollectTombstones
    | DropCopies
    | AdvanceFeed
    | SettleDebts
)
