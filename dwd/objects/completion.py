"""What completing an upload comes to: the stored part of each one named, the etag, the checksum of the whole.

An upload has up to 10,000 parts, whose CRCs are combined one by one. So this is work in pieces.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.work import Work
from dwd.meta.core.shard.commands import ChosenPart
from dwd.meta.core.shard.rows import PartRow
from dwd.objects.core.checksums import composite, composite_etag, full_object, parse_checksum
from dwd.objects.core.hashers import COMPOSITE_ONLY, FULL_OBJECT_ONLY
from dwd.objects.values import Checksum, Claim, CompletedPart, UploadInfo

PARTS_A_PIECE = 250


@frozen
class Completion:
    """The object that the parts become; `chosen` is what the state machine checks once more."""

    chosen: tuple[ChosenPart, ...]
    etag: str
    size: int
    checksum: Checksum | None


def complete(
    upload: UploadInfo, parts: tuple[CompletedPart, ...], stored: Mapping[int, PartRow], claim: Claim
) -> Work[Completion]:
    """Raises InvalidArgument objects.invalid_part, objects.invalid_part_order; as `_check` does."""
    if not parts:
        raise InvalidArgument("objects.invalid_part", "at least one part is required to complete an upload")
    if any(earlier.number >= later.number for earlier, later in pairwise(parts)):
        raise InvalidArgument(
            "objects.invalid_part_order", "parts must be listed in ascending order, without duplicates"
        )
    size = 0
    chosen: list[ChosenPart] = []
    known: list[tuple[Checksum | None, int]] = []
    for position, part in enumerate(parts):
        if position and not position % PARTS_A_PIECE:
            yield
        row, checksum = _stored(part, stored)
        size += row.size
        chosen.append(ChosenPart(number=row.number, etag=row.etag, checksum=row.checksum))
        known.append((checksum, row.size))
    whole = yield from _whole(upload, known, claim)
    _check(claim, whole, size)
    etag = composite_etag([part.etag for part in chosen])
    return Completion(chosen=tuple(chosen), etag=etag, size=size, checksum=whole)


def _check(claim: Claim, whole: Checksum | None, size: int) -> None:
    """Raises InvalidArgument objects.size_mismatch, objects.checksum_mismatch, objects.checksum_not_combinable (there
    is none of this kind to compare with).
    """
    if claim.size not in {None, size}:
        raise InvalidArgument("objects.size_mismatch", f"the parts total {size} bytes, not {claim.size}", size=size)
    if whole is not None and claim.checksum_composite not in {None, whole.composite}:
        kept = "COMPOSITE" if whole.composite else "FULL_OBJECT"
        raise InvalidArgument(
            "objects.checksum_mismatch", f"the checksum type must match the upload's checksum type, {kept}"
        )
    if claim.checksum is None:
        return
    kind = claim.checksum.kind
    if whole is None or kind is not whole.kind:
        raise InvalidArgument(
            "objects.checksum_not_combinable",
            f"the upload was not created with a {kind.value} checksum, or a part has none",
        )
    if not _matches(claim.checksum, whole):
        raise InvalidArgument(
            "objects.checksum_mismatch",
            f"the object's {kind.value} does not match {claim.checksum.value}",
            hint="upload the object again",
        )


def _stored(part: CompletedPart, stored: Mapping[int, PartRow]) -> tuple[PartRow, Checksum | None]:
    """The row the client means and its checksum."""
    row = stored.get(part.number)
    known = parse_checksum(row.checksum) if row is not None else None
    differs = part.checksum is not None and part.checksum != known
    if row is None or row.etag != part.etag or differs:
        raise InvalidArgument(
            "objects.invalid_part",
            f"part {part.number} was not uploaded, or its ETag or checksum does not match",
            part=part.number,
        )
    return row, known


def _matches(claimed: Checksum, whole: Checksum) -> bool:
    """A client may leave out the number of parts behind a composite checksum."""
    return claimed.value in {whole.value, whole.value.partition("-")[0]}


def _whole(upload: UploadInfo, known: Sequence[tuple[Checksum | None, int]], claim: Claim) -> Work[Checksum | None]:
    """The whole object's checksum, where the upload or else the claim names an algorithm that every part has."""
    claimed = claim.checksum if upload.checksum_kind is None else None
    kind = upload.checksum_kind if claimed is None else claimed.kind
    values = [(checksum.value, size) for checksum, size in known if checksum is not None and checksum.kind is kind]
    if kind is None or len(values) < len(known):
        return None
    if upload.checksum_composite and kind not in FULL_OBJECT_ONLY:
        whole = composite(kind, [value for value, _ in values])
        if claimed is None or kind in COMPOSITE_ONLY or _matches(claimed, whole):
            return whole
    return (yield from full_object(kind, values))
