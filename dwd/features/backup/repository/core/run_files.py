"""Defines the file of a run, whose sections are encrypted separately so that a reader can fetch only those it needs.

    run        "DWDB" | format u16 = 2 | fields: box of the directory, of the hashes, of the packs, of each page
    directory  fields, for each page: first key, last key, (rows u32 | length of its field u32)
    hashes     CRC-32 of each sort key, u32
    packs      for each pack that the rows use: its ID[21] | the bytes used u64

Each box holds one zstd frame. Its context is the path, 00, and the section's number as u32.
"""

import struct
import zlib
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import accumulate
from typing import NamedTuple

import zstandard

from dwd.features.backup.repository.core.damage import make_damaged_error
from dwd.features.backup.repository.core.keys import HEAD_2, RepositoryKey, strip_file_header
from dwd.features.backup.repository.core.nodes import RUN, Run
from dwd.features.backup.repository.core.pages import encode_page
from dwd.features.backup.repository.core.rows import Row, join_fields, split_fields

DIRECTORY, HASHES, PACKS, FIRST_PAGE = range(4)
_COUNTS = struct.Struct(">II")
_PACK = struct.Struct(">21sQ")


class PageEntry(NamedTuple):
    """Describes a page of a run, which lies between the offsets `start` and `end`."""

    first: bytes
    last: bytes
    rows: int
    start: int
    end: int


def size_of(row: Row) -> int:
    """Returns the bytes of a row's key and value."""
    return len(row[0]) + len(row[1])


def cut_rows(rows: Sequence[Row], limit: int, weigh: Callable[[Row], int] = size_of) -> Iterator[Sequence[Row]]:
    """Splits rows into pieces, each of which ends once it weighs `limit`."""
    start = held = 0
    for end, row in enumerate(rows, 1):
        held += weigh(row)
        if held >= limit or end == len(rows):
            yield rows[start:end]
            start, held = end, 0


def build_run(
    key: RepositoryKey,
    rows: Sequence[Row],
    packs: Mapping[bytes, int],
    *,
    generation: int,
    page_bytes: int,
    make_salt: Callable[[], bytes],
) -> tuple[Run, bytes]:
    """Returns the description and file of a run. `packs` maps pack IDs to the bytes that the rows use."""
    compress = zstandard.ZstdCompressor(level=1).compress
    pages = list(cut_rows(rows, page_bytes))
    hashes = struct.pack(f">{len(rows)}I", *[zlib.crc32(row[0]) for row in rows])
    listed = b"".join([_PACK.pack(*entry) for entry in sorted(packs.items())])
    frames = [compress(hashes), compress(listed), *(compress(encode_page(page)) for page in pages)]
    path = f"pages/{key.name_of(join_fields([generation.to_bytes(8), *frames]))}{RUN}"

    def seal(number: int, frame: bytes) -> bytes:
        return join_fields([key.encrypt(frame, context=_context(path, number), salt=make_salt())])

    sections = [seal(number, frame) for number, frame in enumerate(frames, HASHES)]
    directory = join_fields(
        field
        for page, section in zip(pages, sections[2:], strict=True)
        for field in (page[0][0], page[-1][0], _COUNTS.pack(len(page), len(section)))
    )
    sections.insert(0, HEAD_2 + seal(DIRECTORY, compress(directory)))
    ends = list(accumulate(map(len, sections)))
    run = Run(
        path=path,
        first=rows[0][0] if rows else b"",
        last=rows[-1][0] if rows else b"",
        rows=len(rows),
        size=sum(map(size_of, rows)),
        packs=len(packs),
        ends=(*ends[:FIRST_PAGE], ends[-1]),
    )
    return run, b"".join(sections)


def open_section(key: RepositoryKey, path: str, number: int, field: bytes | memoryview) -> bytes:
    """Decrypts a section, which is given with its length. Raises Corrupt."""
    if int.from_bytes(field[:4]) != len(field) - 4:
        raise make_damaged_error(path)
    # nosemgrep: unbounded-read - the box is authenticated first, so this key made the frame
    return zstandard.decompress(key.decrypt(path, field[4:], context=_context(path, number)))


def read_directory(key: RepositoryKey, run: Run, head: bytes) -> list[PageEntry]:
    """Returns a run's pages, given the start of its file. Raises Corrupt or VersionRefused."""
    field = strip_file_header(run.path, head[: run.ends[DIRECTORY]])
    fields, start, pages = split_fields(open_section(key, run.path, DIRECTORY, field)), run.ends[PACKS], []
    for at in range(0, len(fields), 3):
        rows, length = _COUNTS.unpack(fields[at + 2])
        pages.append(PageEntry(fields[at], fields[at + 1], rows, start, start + length))
        start += length
    return pages


def filter_keys(key: RepositoryKey, run: Run, head: bytes, keys: Collection[bytes]) -> list[bytes]:
    """Returns those keys that a run may contain, given the start of its file. Raises Corrupt."""
    hashes = open_section(key, run.path, HASHES, head[run.ends[DIRECTORY] : run.ends[HASHES]])
    hits = set(map(zlib.crc32, keys)).intersection(struct.unpack(f">{run.rows}I", hashes))
    return [sought for sought in keys if zlib.crc32(sought) in hits]


def read_pack_list(key: RepositoryKey, run: Run, field: bytes) -> dict[bytes, int]:
    """Returns the bytes that a run uses in each pack, by the pack's ID. Raises Corrupt."""
    return dict(_PACK.iter_unpack(open_section(key, run.path, PACKS, field)))


def authenticate_run(key: RepositoryKey, path: str, stored: bytes) -> None:
    """Raises Corrupt or VersionRefused unless these bytes are the whole run that was written under this path."""
    rest, number, expected = strip_file_header(path, stored), 0, FIRST_PAGE
    while rest or number < expected:
        end = 4 + int.from_bytes(rest[:4])
        plain = open_section(key, path, number, rest[:end])
        if number == DIRECTORY:
            expected += len(split_fields(plain)) // 3
        rest, number = rest[end:], number + 1


def _context(path: str, number: int) -> bytes:
    return path.encode() + b"\0" + number.to_bytes(4)
