"""Encodes object checksums for metadata, and combines part checksums into an object's checksum.

A checksum is stored as "KIND:base64", where KIND is the algorithm. A composite checksum is the hash of the parts'
concatenated raw checksums. As in S3, it ends in "-N" for N parts. A full-object CRC is combined from the parts' CRCs
and lengths.

Checksums of NEWER_KINDS are stored as "SHA256:KIND:base64-1". That form must stay, because regions compare the texts.

Source: Amazon S3 User Guide, "Checking object integrity". CRCs are combined as in zlib's crc32_combine. Appending n
bytes multiplies the CRC by x^(8n) modulo the polynomial, and that factor is found by squaring matrices over GF(2).
"""

import base64
import binascii
import hashlib
from collections.abc import Sequence

from dwd.base.errors import InvalidArgument
from dwd.base.work import Work
from dwd.objects.core.hashers import new_hasher
from dwd.objects.values import Checksum, ChecksumKind

NEWER_KINDS = frozenset(
    {ChecksumKind.SHA512, ChecksumKind.MD5, ChecksumKind.XXHASH64, ChecksumKind.XXHASH3, ChecksumKind.XXHASH128}
)
_POLYNOMIALS: dict[ChecksumKind, tuple[int, int]] = {
    ChecksumKind.CRC32: (32, 0xEDB88320),
    ChecksumKind.CRC32C: (32, 0x82F63B78),
    ChecksumKind.CRC64NVME: (64, 0x9A6C9329AC4BC9B5),
}
"""The width in bits and the reflected polynomial of each CRC algorithm."""
PARTS_A_PIECE = 50
"""How many CRCs are combined before other tasks get to run. Each CRC takes up to 0.1 ms."""
_MATRIX_CACHE: dict[tuple[ChecksumKind, int], list[int]] = {}
_DIGEST_CHARACTERS = 32


def checksum_text(checksum: Checksum | None) -> str:
    """Encodes a checksum for metadata. None becomes an empty string."""
    if checksum is None:
        return ""
    text = f"{checksum.kind.value}:{checksum.value}"
    return f"SHA256:{text}-1" if checksum.kind in NEWER_KINDS else text


def unwrap_checksum(text: str) -> str:
    """Returns a stored checksum as "KIND:base64", which is how users see it."""
    inner = text.partition(":")[2]
    return inner.removesuffix("-1") if ":" in inner else text


def parse_checksum(text: str) -> Checksum | None:
    """Decodes the output of `checksum_text`."""
    if not text:
        return None
    kind, _, value = unwrap_checksum(text).partition(":")
    return Checksum(kind=ChecksumKind(kind), value=value, composite="-" in value)


def encode_checksum_spec(kind: ChecksumKind | None, *, composite: bool) -> str:
    """Encodes an upload's requested checksum, such as "CRC32:composite" or "CRC32:full". None becomes ""."""
    return "" if kind is None else f"{kind.value}:{'composite' if composite else 'full'}"


def parse_checksum_spec(text: str) -> tuple[ChecksumKind | None, bool]:
    """Decodes the output of `encode_checksum_spec` into the algorithm and whether it is composite."""
    if not text:
        return None, True
    kind, _, form = text.partition(":")
    return ChecksumKind(kind), form == "composite"


def composite_checksum(kind: ChecksumKind, parts: Sequence[str]) -> Checksum:
    """Computes a composite checksum from the parts' base64 checksums."""
    hasher = new_hasher(kind)
    hasher.update(b"".join(_decode_base64(part) for part in parts))
    digest = hasher.digest()
    return Checksum(kind=kind, value=f"{base64.b64encode(digest).decode()}-{len(parts)}", composite=True)


def full_object_checksum(kind: ChecksumKind, parts: Sequence[tuple[str, int]]) -> Work[Checksum]:
    """Computes a full-object checksum from each part's base64 checksum and size.

    Raises InvalidArgument unless `kind` is a CRC, because other hashes cannot be combined.
    """
    if kind not in _POLYNOMIALS:
        raise InvalidArgument(
            "objects.checksum_not_combinable", f"a full-object {kind.value} cannot be computed from part checksums"
        )
    width, _ = _POLYNOMIALS[kind]
    total = 0
    for position, (text, length) in enumerate(parts):
        if position and not position % PARTS_A_PIECE:
            yield
        value = int.from_bytes(_decode_base64(text))
        total = value if position == 0 else _append_zeros(kind, total, length) ^ value
    return Checksum(kind=kind, value=base64.b64encode(total.to_bytes(width // 8)).decode())


def is_md5_etag(etag: str) -> bool:
    """Returns whether the ETag looks like a hexadecimal MD5."""
    return len(etag) == _DIGEST_CHARACTERS and not set(etag) - set("0123456789abcdef")


def composite_etag(parts: Sequence[str]) -> str:
    """Returns a multipart ETag: the MD5 of the parts' raw MD5s, then "-" and the part count.

    The result is empty if any part's ETag is not an MD5.
    """
    if not all(map(is_md5_etag, parts)):
        return ""
    digests = b"".join(map(bytes.fromhex, parts))
    return f"{hashlib.md5(digests, usedforsecurity=False).hexdigest()}-{len(parts)}"


def _decode_base64(text: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except binascii.Error as error:
        raise InvalidArgument("objects.invalid_part", f"{text[:40]!r} is not a valid base64 checksum") from error


def _append_zeros(kind: ChecksumKind, value: int, length: int) -> int:
    """Computes the CRC `value` after `length` zero bytes, without the final inversions (they cancel out)."""
    power = 0
    while length:
        if length & 1:
            value = _multiply(_get_shift_matrix(kind, power), value)
        length >>= 1
        power += 1
    return value


def _get_shift_matrix(kind: ChecksumKind, power: int) -> list[int]:
    """Returns the matrix that appends 2^power zero bytes; column i is the image of bit i."""
    cached = _MATRIX_CACHE.get((kind, power))
    if cached is not None:
        return cached
    width, polynomial = _POLYNOMIALS[kind]
    if power == 0:
        matrix = [polynomial] + [1 << i for i in range(width - 1)]  # one zero bit
        for _ in range(3):
            matrix = _square(matrix)
    else:
        matrix = _square(_get_shift_matrix(kind, power - 1))
    _MATRIX_CACHE[kind, power] = matrix
    return matrix


def _square(matrix: list[int]) -> list[int]:
    return [_multiply(matrix, column) for column in matrix]


def _multiply(matrix: list[int], vector: int) -> int:
    total, position = 0, 0
    while vector:
        if vector & 1:
            total ^= matrix[position]
        vector >>= 1
        position += 1
    return total
