"""Encodes the rows of format 2, which say where their data lies. A reader therefore needs no index.

    placed row  row | 01 | count u32 | (pack[20] | offset u32 | length u32) for each block | row
                    | 02 | pack[20] | offset u32 | length u32 | digest[32] | nonce[12] | row without its inline bytes
    body pack   "DWDB" | format u16 = 2 | generation u64 | (ciphertext | tag[16])*

A row of `rows.py` begins with 00, so it is also a placed row. A body is the inline data of a small object. Its key
derives from the version's digest, which only the row holds. A body is thus erased together with its row, even if its
pack stays. The nonce is zero unless the body is compressed, in which case it derives from the compressed bytes.

Invariant: a key and nonce always encrypt the same bytes, because the digest covers the body.
"""

import hashlib
import struct
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

import zstandard

from dwd.features.backup.core.saved import SavedVersion
from dwd.features.backup.repository.core.content_root import sum_of_roots
from dwd.features.backup.repository.core.keys import HEAD_2, RepositoryKey
from dwd.features.backup.repository.core.nodes import BODIES, Totals
from dwd.features.backup.repository.core.packs import BlobPlace
from dwd.features.backup.repository.core.rows import Row, decode_row, join_fields, split_fields

ROW_BODY_BYTES_MAX = 128
"""The largest body that stays in its row. A reference to a pack would be about as large."""
WITH_BLOCKS, WITH_BODY = b"\1", b"\2"
PACK_ID_BYTES = 21
"""The length of a pack's ID, which is WITH_BLOCKS or WITH_BODY followed by the digest in its name."""
_PLACE = struct.Struct(">20sII")
_BODY = struct.Struct(">c20sII32s12s")
_DIGEST = slice(29, 61)
_NO_NONCE = bytes(12)
_INLINE, _BLOCKS = 5, 7
_BLOB_AT = 25


class LooseBody(NamedTuple):
    """A body that is on its way to a pack. `row` lacks it."""

    key: bytes
    digest: bytes
    body: bytes
    row: bytes


def pack_path(pack_id: bytes) -> str:
    """Returns the path of the pack with this ID."""
    return f"packs/{pack_id[1:].hex()}{BODIES if pack_id[:1] == WITH_BODY else ''}"


def pack_id_of(path: str) -> bytes:
    """Undoes `pack_path`."""
    return (WITH_BODY if path.endswith(BODIES) else WITH_BLOCKS) + bytes.fromhex(path[6:46])


def split_places(row: bytes) -> tuple[bytes, bytes]:
    """Returns the part of a placed row that locates its data, and the rest."""
    kind = row[:1]
    if kind == WITH_BODY:
        end = _BODY.size
    elif kind == WITH_BLOCKS:
        end = 5 + int.from_bytes(row[1:5]) * _PLACE.size
    else:
        return b"", row
    return row[:end], row[end:]


def list_blobs(row: bytes) -> list[bytes]:
    """Returns the names of the blobs in a row without places."""
    if not row or not (blocks := split_fields(row)[_BLOCKS]):
        return []
    return [block[_BLOB_AT : _BLOB_AT + block[_BLOB_AT - 1]] for block in split_fields(blocks)]


def place_blocks(row: bytes, places: Sequence[BlobPlace]) -> bytes:
    """Adds the places of a row's blocks, which come in the order of the blocks."""
    encoded = (_PLACE.pack(pack_id_of(place.pack)[1:], place.offset, place.length) for place in places)
    return b"".join([WITH_BLOCKS, len(places).to_bytes(4), *encoded, row])


def decode_place(blob: bytes, encoded: bytes) -> BlobPlace:
    """Decodes `SavedBlock.place`."""
    pack, offset, length = _PLACE.unpack(encoded)
    return BlobPlace(blob=blob, pack=pack_path(WITH_BLOCKS + pack), offset=offset, length=length)


def count_pack_bytes(rows: Iterable[Row]) -> dict[bytes, int]:
    """Returns how many bytes the rows use in each pack, by the pack's ID."""
    used: Counter[bytes] = Counter()
    for _, row in rows:
        if (kind := row[:1]) == WITH_BODY:
            used[row[:PACK_ID_BYTES]] += int.from_bytes(row[25:29])
        elif kind == WITH_BLOCKS:
            for pack, _, length in _PLACE.iter_unpack(split_places(row)[0][5:]):
                used[WITH_BLOCKS + pack] += length
    return used


def weigh(row: Row) -> int:
    """Returns roughly how much memory a row takes together with its body."""
    key, value = row
    return len(key) + len(value) + 256 + (_size_at(value, _BODY.size) if value[:1] == WITH_BODY else 0)


def object_size(row: bytes) -> int:
    """Returns the size of the object in a placed row."""
    return _size_at(split_places(row)[1], 0)


def measure_rows(rows: Iterable[Row]) -> Totals:
    """Computes the totals of placed rows, without reading their bodies. Removals do not count."""
    versions = object_bytes = unsaved = root = 0
    for key, row in rows:
        if row[:1] == WITH_BODY:
            size, digest = _size_at(row, _BODY.size), row[_DIGEST]
        elif row:
            fields = split_fields(split_places(row)[1])
            size, digest = int.from_bytes(fields[0][:8]), _digest(key, fields)
            unsaved += size > 0 and not fields[0][-1] and not fields[_BLOCKS]
        else:
            continue
        versions, object_bytes, root = versions + 1, object_bytes + size, root + int.from_bytes(digest)
    return Totals(
        versions=versions, object_bytes=object_bytes, unsaved=unsaved, content_root=sum_of_roots([f"{root:x}"])
    )


def take_bodies(rows: Iterable[Row]) -> list[LooseBody]:
    """Returns the bodies that are too large to stay in their rows."""
    bodies = []
    for key, row in rows:
        if len(row) > ROW_BODY_BYTES_MAX and not row[0]:
            fields = split_fields(row)
            if len(body := fields[_INLINE]) > ROW_BODY_BYTES_MAX and not fields[_BLOCKS]:
                digest, fields[_INLINE] = _digest(key, fields), b""
                bodies.append(LooseBody(key, digest, body, join_fields(fields)))
    return bodies


def reuse_body(body: LooseBody, earlier: bytes) -> bytes | None:
    """Returns a row that shares the stored body of the row `earlier`, or None if that has another body."""
    is_same = earlier[:1] == WITH_BODY and earlier[_DIGEST] == body.digest
    return earlier[: _BODY.size] + body.row if is_same else None


def pack_bodies(key: RepositoryKey, generation: int, bodies: Sequence[LooseBody]) -> tuple[str, bytes, list[Row]]:
    """Returns the path and content of a pack with these bodies, and their placed rows."""
    compress, nonces = zstandard.ZstdCompressor(level=1).compress, []
    boxes = [HEAD_2 + generation.to_bytes(8)]
    for _, digest, body, _ in bodies:
        packed, nonce = compress(body), _NO_NONCE
        if len(packed) + len(nonce) < len(body):
            nonce = hashlib.sha256(packed).digest()[: len(nonce)]
        else:
            packed = body
        nonces.append(nonce)
        boxes.append(key.encrypt_body(digest, nonce, packed))
    stored = b"".join(boxes)
    name, offset, rows = bytes.fromhex(key.name_of(stored)), len(boxes[0]), []
    for loose, nonce, box in zip(bodies, nonces, boxes[1:], strict=True):
        rows.append((loose.key, _BODY.pack(WITH_BODY, name, offset, len(box), loose.digest, nonce) + loose.row))
        offset += len(box)
    return pack_path(WITH_BODY + name), stored, rows


def locate_bodies(rows: Iterable[Row]) -> list[BlobPlace]:
    """Returns where the rows' bodies lie. Each is named by its row's sort key."""
    places, paths = [], dict[bytes, str]()
    for key, row in rows:
        if row[:1] == WITH_BODY:
            pack, offset, length = _PLACE.unpack_from(row, 1)
            path = paths.get(pack) or paths.setdefault(pack, pack_path(WITH_BODY + pack))
            places.append(BlobPlace(blob=key, pack=path, offset=offset, length=length))
    return places


def open_body(key: RepositoryKey, path: str, row: bytes, box: memoryview, zstd: zstandard.ZstdDecompressor) -> bytes:
    """Decrypts the body of a row. Raises Corrupt."""
    nonce = row[_DIGEST.stop : _BODY.size]
    packed = key.decrypt_body(path, row[_DIGEST], nonce, box)
    # nosemgrep: unbounded-read - the box is authenticated first, so this key made the frame
    return packed if nonce == _NO_NONCE else zstd.decompress(packed)


def insert_body(row: bytes, body: bytes) -> bytes:
    """Returns a row without places that contains its body."""
    fields = split_fields(row[_BODY.size :])
    fields[_INLINE] = body
    return join_fields(fields)


def decode_placed_row(key: bytes, row: bytes, bodies: Mapping[bytes, bytes]) -> SavedVersion:
    """Decodes a version. `bodies` maps sort keys to the bodies that were read from packs; any other is left empty."""
    places, plain = split_places(row)
    if places[:1] == WITH_BODY:
        return decode_row(key, plain, bodies.get(key, b""))
    version = decode_row(key, plain)
    if not places:
        return version
    starts = range(5, len(places), _PLACE.size)
    blocks = (
        replace(block, place=places[at : at + _PLACE.size]) for block, at in zip(version.blocks, starts, strict=True)
    )
    return replace(version, blocks=tuple(blocks))


def _size_at(row: bytes, start: int) -> int:
    return int.from_bytes(row[start + 4 : start + 12])


def _digest(key: bytes, fields: Sequence[bytes]) -> bytes:
    """Computes a version's share of the content root from the fields of its row."""
    facts, etag, checksum, _, _, inline, _, blocks = fields
    sums = b"".join([block[:8] for block in split_fields(blocks)]) if blocks else b""
    return hashlib.sha256(join_fields((key, facts[:16] + facts[26:27], etag, checksum, inline, sums))).digest()
