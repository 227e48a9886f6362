"""Validates the parts of a completed multipart upload, and computes the object's ETag and checksum.

An upload has up to 10,000 parts, whose CRCs are combined one by one, so the work yields periodically.
"""

from collections.abc import Mapping, Sequence
from itertools import pairwise

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.limits import COMMAND_BYTES_MAX
from dwd.base.work import Work
from dwd.meta.core.shard.commands import ChosenPart
from dwd.meta.core.shard.rows import PartRow
from dwd.objects.core.checksums import composite_checksum, composite_etag, full_object_checksum, parse_checksum
from dwd.objects.core.hashers import COMPOSITE_ONLY, FULL_OBJECT_ONLY
from dwd.objects.values import Checksum, Claim, CompletedPart, UploadInfo

PARTS_A_PIECE = 250
KEPT_CHECKSUMS_BYTES_MAX = COMMAND_BYTES_MAX // 2
"""Longer checksums of all parts are verified but not kept. That takes over 5,000 parts with SHA-512.

They would not fit in the commands that complete, replicate and restore the object.
"""


@frozen
class Completion:
    """The object assembled from the parts. `chosen` lists those parts, which the shard checks again on commit."""

    chosen: tuple[ChosenPart, ...]
    etag: str
    size: int
    checksum: Checksum | None


def assemble_parts(
    upload: UploadInfo, parts: tuple[CompletedPart, ...], stored: Mapping[int, PartRow], claim: Claim
) -> Work[Completion]:
    """Checks the listed parts against the stored ones, and returns the resulting object.

    Raises InvalidArgument objects.invalid_part or objects.invalid_part_order, or the errors of `_verify_claim`.
    """
    if not parts:
        raise InvalidArgument("objects.invalid_part", "at least one part is required to complete an upload")
    if any(earlier.number >= later.number for earlier, later in pairwise(parts)):
        raise InvalidArgument(
            "objects.invalid_part_order", "parts must be listed in ascending order, without duplicates"
        )
    size = 0
    checksums_bytes = sum(len(stored[part.number].checksum) for part in parts if part.number in stored)
    chosen: list[ChosenPart] = []
    part_checksums: list[tuple[Checksum | None, int]] = []
    for position, part in enumerate(parts):
        if position and not position % PARTS_A_PIECE:
            yield
        row, checksum = _find_stored_part(part, stored)
        size += row.size
        kept = row.checksum if checksums_bytes <= KEPT_CHECKSUMS_BYTES_MAX else ""
        chosen.append(ChosenPart(number=row.number, etag=row.etag, checksum=kept))
        part_checksums.append((checksum, row.size))
    object_checksum = yield from _combine_checksums(upload, part_checksums, claim)
    _verify_claim(claim, object_checksum, size)
    etag = composite_etag([part.etag for part in chosen])
    return Completion(chosen=tuple(chosen), etag=etag, size=size, checksum=object_checksum)


def _verify_claim(claim: Claim, whole: Checksum | None, size: int) -> None:
    """Verifies the size and checksum that the client claims.

    Raises InvalidArgument objects.size_mismatch or objects.checksum_mismatch. Raises objects.checksum_not_combinable if
    the object has no checksum with that algorithm.
    """
    if claim.size not in {None, size}:
        raise InvalidArgument("objects.size_mismatch", f"the parts total {size} bytes, not {claim.size}", size=size)
    if whole is not None and claim.checksum_composite not in {None, whole.composite}:
        upload_type = "COMPOSITE" if whole.composite else "FULL_OBJECT"
        raise InvalidArgument(
            "objects.checksum_mismatch", f"the checksum type must match the upload's checksum type, {upload_type}"
        )
    if claim.checksum is None:
        return
    kind = claim.checksum.kind
    if whole is None or kind is not whole.kind:
        raise InvalidArgument(
            "objects.checksum_not_combinable",
            f"the upload was not created with a {kind.value} checksum, or a part has none",
        )
    if not _checksums_match(claim.checksum, whole):
        raise InvalidArgument(
            "objects.checksum_mismatch",
            f"the object's {kind.value} does not match {claim.checksum.value}",
            hint="upload the object again",
        )


def _find_stored_part(part: CompletedPart, stored: Mapping[int, PartRow]) -> tuple[PartRow, Checksum | None]:
    """Returns the stored row and checksum of a listed part. Raises InvalidArgument if it is missing or differs."""
    row = stored.get(part.number)
    checksum = parse_checksum(row.checksum) if row is not None else None
    differs = part.checksum is not None and part.checksum != checksum
    if row is None or row.etag != part.etag or differs:
        raise InvalidArgument(
            "objects.invalid_part",
            f"part {part.number} was not uploaded, or its ETag or checksum does not match",
            part=part.number,
        )
    return row, checksum


def _checksums_match(claimed: Checksum, whole: Checksum) -> bool:
    """Returns whether the checksums match. A client may omit the "-N" suffix of a composite checksum."""
    return claimed.value in {whole.value, whole.value.partition("-")[0]}


def _combine_checksums(
    upload: UploadInfo, known: Sequence[tuple[Checksum | None, int]], claim: Claim
) -> Work[Checksum | None]:
    """Combines the parts' checksums into the object's checksum.

    The algorithm is the one chosen when the upload was created, or else the one in the completion request.

    Returns None unless every part has a checksum of that algorithm.
    """
    claimed = claim.checksum if upload.checksum_kind is None else None
    kind = upload.checksum_kind if claimed is None else claimed.kind
    values = [(checksum.value, size) for checksum, size in known if checksum is not None and checksum.kind is kind]
    if kind is None or len(values) < len(known):
        return None
    if upload.checksum_composite and kind not in FULL_OBJECT_ONLY:
        whole = composite_checksum(kind, [value for value, _ in values])
        if claimed is None or kind in COMPOSITE_ONLY or _checksums_match(claimed, whole):
            return whole
    return (yield from full_object_checksum(kind, values))
