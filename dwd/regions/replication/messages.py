"""The messages that replicate objects between regions.

The sender offers object versions, and the receiver replies which of them it still needs.
"""

from dataclasses import field
from enum import IntEnum
from typing import ClassVar

from dwd.base.crdt.register import Register
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, Stamp
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.regions.membership.ports import Ask

OFFERED_MAX = 100
"""The maximum number of versions in one offer."""
REASON_CHARACTERS_MAX = 300


@frozen
class Piece:
    """Object data in transit: one block, or the bytes of a small version that is stored in its metadata row.

    `length`, `crc32c`, `plain` and `packing` match the sender's `StoredBlock`. `wire_packing` says how `data` was
    compressed for the transfer.
    """

    data: bytes = field(repr=False)
    wire_packing: int
    length: int
    crc32c: int
    plain: int = 0
    packing: int = 0


@frozen
class Offered:
    """An object version that is offered to another region.

    `content.sealing` holds the object's data key unwrapped, unless a customer-provided key (SSE-C) wraps it.
    """

    slot: Slot
    register: Register
    vouched: Stamp
    """The last time that the sender knew the version to exist; see `MergeRemote`."""
    content: Content | None = None
    inline: Piece | None = None
    block: Piece | None = None
    left_out: bool = False
    """Whether replication rules exclude the version for the receiver. If so, it is offered without content."""
    without_replacement: bool = False
    """Whether the receiver will never get the replacement version of the conflict that this tombstone resolves.

    The replacement is the write that keeps the losing version's content. See `dwd.regions.replication.replacements`.
    """
    replacement_overwritten: bool = False
    """Whether the receiver need not wait for the replacement version itself, because a later write superseded it.

    Any such later write is then enough. The flag stays unset if the overwrite left a conflict record that the receiver
    lacks.
    """


class Reception(IntEnum):
    """What a region did with a version."""

    TAKEN = 0
    """The region has durably stored this version or one that supersedes it, or replication rules exclude it."""
    WANTED = 1
    """The region needs the bytes. For a resolved conflict, it needs the write that keeps the losing content."""
    DEFERRED = 2
    """The region cannot accept the version now, for a temporary reason."""
    REFUSED = 3
    """The region rejects the version until someone intervenes."""


@frozen
class Acknowledgement:
    """A region's reply about one offered version. `offset` is the first byte that the region still needs."""

    reception: Reception
    offset: int = 0
    reason: str = ""
    accepts_early: bool = False
    """Whether the region supports `OfferPiece.early`. Every region does, but release 1.5 still reads the field."""


TAKEN = Acknowledgement(reception=Reception.TAKEN)
WANTED = Acknowledgement(reception=Reception.WANTED)


@frozen
class OfferAnswer:
    """The reply to an `Offer`: one acknowledgment for each version, in request order."""

    acknowledgements: tuple[Acknowledgement, ...]


@frozen
class Offer(Ask[OfferAnswer]):
    """Asks a region to merge object versions into a bucket. `identity` is the bucket's federation-wide ID."""

    bulk: ClassVar[bool] = True
    carries_objects: ClassVar[bool] = True
    bucket: str
    identity: int
    versions: tuple[Offered, ...]


@frozen
class OfferPiece(Ask[Acknowledgement]):
    """Asks a region to stage the next block of a large version, as `StageRemote` does."""

    bulk: ClassVar[bool] = True
    carries_objects: ClassVar[bool] = True
    bucket: str
    identity: int
    slot: Slot
    dot: Stamp
    storage_class: str
    part: int
    within: int
    salt: bytes
    piece: Piece
    early: bool = False
    """Whether this block was sent before the previous one was acknowledged. The receiver may then have to wait."""


NO_PIECE = Piece(data=b"", wire_packing=0, length=0, crc32c=0)


@frozen
class SendBlock:
    """Asks a node of this region to read a block and send it to another region.

    The node attaches the block to `whole`, a version with a single block, or to `staged`, a piece of a large version.
    """

    region: RegionId
    bucket: str
    identity: int
    placed: PlacedBlock
    whole: Offered | None = None
    staged: OfferPiece | None = None


UNREADABLE = "the sending region cannot read it: "
"""Begins the reason of a version whose block is lost, and not just on nodes that are away."""


def error_to_ack(error: DwError) -> Acknowledgement:
    """Converts an error to an acknowledgment: DEFERRED if it is retryable, and REFUSED otherwise."""
    reason = f"{error}; {error.hint}" if error.hint else str(error)
    reception = Reception.DEFERRED if error.retryable else Reception.REFUSED
    return Acknowledgement(reception=reception, reason=reason[:REASON_CHARACTERS_MAX])
