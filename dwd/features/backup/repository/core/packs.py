"""Defines the format of a pack: a file that holds many blobs (block data) after a table of contents.

The table and each blob are encrypted separately. Each encrypted value is called a box.

    pack   "DWDB" | format u16 | length of the next box u32 | box of the table | box of each blob
    table  one length-prefixed field per blob: length of the blob's box u32 | its tag[16] | the blob's name

A pack is named by the digest of its table. The table's box uses the pack's path as AES-GCM associated data. A blob's
box uses "blob", 0x00 and the blob's name.
"""

from collections.abc import Mapping

from dwd.base.frozen import frozen
from dwd.base.units import MIB
from dwd.features.backup.repository.core.damage import make_damaged_error
from dwd.features.backup.repository.core.keys import HEAD, TAG_BYTES, RepositoryKey, strip_file_header
from dwd.features.backup.repository.core.rows import join_fields, split_fields

PACK_BYTES = 16 * MIB
"""The size at which a pack is closed. Even with its last blob and its table, a pack stays below 64 MiB."""
BLOB_BYTES_MAX = 40 * MIB
BLOB_NAME_BYTES_MAX = 255
BLOBS_MAX = 4096
TABLE_BYTES_MAX = 2 * MIB
BLOB_CONTEXT = b"blob\0"
_TABLE_AT = len(HEAD) + 4


@frozen
class BlobPlace:
    """The location of an encrypted blob in a pack."""

    blob: bytes
    pack: str
    offset: int
    length: int


def build_pack_header(key: RepositoryKey, boxes: Mapping[bytes, bytes], salt: bytes) -> tuple[str, bytes]:
    """Returns the path and header of a pack that holds these encrypted blobs."""
    table = join_fields(len(box).to_bytes(4) + box[-TAG_BYTES:] + blob for blob, box in boxes.items())
    path = f"packs/{key.name_of(table)}"
    return path, HEAD + join_fields([key.encrypt(table, context=path.encode(), salt=salt)])


def parse_header_length(path: str, start: bytes) -> int:
    """Returns the length of a pack's header, given the pack's first bytes. Raises Corrupt or VersionRefused."""
    length = int.from_bytes(strip_file_header(path, start)[:4])
    if length > TABLE_BYTES_MAX:
        raise make_damaged_error(path)
    return _TABLE_AT + length


def read_pack_table(key: RepositoryKey, path: str, head: bytes) -> list[BlobPlace]:
    """Reads the table of a pack. Raises Corrupt, VersionRefused."""
    offset, places = parse_header_length(path, head), []
    for entry in split_fields(key.decrypt(path, head[_TABLE_AT:offset], context=path.encode())):
        length = int.from_bytes(entry[:4])
        places.append(BlobPlace(blob=entry[4 + TAG_BYTES :], pack=path, offset=offset, length=length))
        offset += length
    return places
