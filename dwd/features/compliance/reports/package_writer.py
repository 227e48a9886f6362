"""Streams a signed zip file of compliance evidence, without buffering any whole file that it contains.

`dwd.base.formats.evidence_packages` describes the format.
"""

import asyncio
import hashlib
import json
import zipfile
from collections.abc import AsyncGenerator, AsyncIterable, Awaitable, Callable, Mapping
from contextlib import aclosing
from datetime import UTC, datetime

from dwd.base.errors import InvalidArgument
from dwd.base.formats.evidence_packages import (
    FORMAT,
    MANIFEST,
    MANIFEST_PREFIX,
    MEMBERS_MAX,
    SEAL_BYTES,
    SEAL_PREFIX,
    SIGNATURE,
)
from dwd.base.frozen import frozen
from dwd.base.units import KIB
from dwd.features.compliance.reports.core.report import Sample

PIECE_BYTES = 64 * KIB
"""How many bytes are compressed before yielding to the event loop. Each chunk that is sent has about this size."""


@frozen
class Member:
    """A file of a package. Its content is fetched only when it is written."""

    name: str
    content: Callable[[], AsyncGenerator[bytes]]
    samples: tuple[Sample, ...] = ()
    """One-line examples of the evidence in this file, which a compliance report shows."""


async def stream_zip_package(
    members: AsyncIterable[Member],
    heading: Mapping[str, object],
    sign: Callable[[bytes], Awaitable[bytes]],
    *,
    unix_ms: int,
) -> AsyncGenerator[bytes]:
    """Yields the zip file in chunks. `heading` holds the manifest's fields that precede its list of files.

    Raises InvalidArgument if there are too many files, and whatever fetching a file's content raises.
    """
    writer = _Writer(unix_ms)
    with writer.archive:
        async for member in members:
            if len(writer.listed) >= MEMBERS_MAX:
                message = f"a package can contain at most {MEMBERS_MAX:,} files"
                raise InvalidArgument("evidence.too_many", message, hint="specify a shorter period")
            async with aclosing(writer.add(member)) as pieces:
                async for piece in pieces:
                    yield piece
        document = {"format": FORMAT, **heading, "members": writer.listed}
        manifest = (await asyncio.to_thread(json.dumps, document, indent=1)).encode()
        signature = await sign(MANIFEST_PREFIX + manifest)
        await asyncio.to_thread(writer.finish, {MANIFEST: manifest, SIGNATURE: signature})
    del writer.sink.waiting[-SEAL_BYTES:]
    while writer.sink.waiting:
        yield writer.sink.take()
    yield (await sign(SEAL_PREFIX + writer.sink.digest.digest())).hex().encode()


def member_from_bytes(name: str, content: bytes, *samples: Sample) -> Member:
    """Returns a member whose content is already in memory."""

    async def stream() -> AsyncGenerator[bytes]:
        yield content

    return Member(name=name, content=stream, samples=samples)


class _Sink:
    """Buffers zipfile's output. It cannot seek, so zipfile writes sizes after the contents."""

    def __init__(self) -> None:
        self.waiting, self.digest = bytearray(), hashlib.sha256()

    def write(self, data: bytes) -> int:
        self.waiting += data
        return len(data)

    def flush(self) -> None:
        """Does nothing, because `take` drains the buffer."""

    def take(self) -> bytes:
        """Removes the next piece from the buffer, adds it to the digest and returns it."""
        piece = bytes(self.waiting[: 2 * PIECE_BYTES])
        del self.waiting[: len(piece)]
        self.digest.update(piece)
        return piece


class _Writer:
    def __init__(self, unix_ms: int) -> None:
        self._created_at = datetime.fromtimestamp(unix_ms / 1000, UTC).timetuple()[:6]
        self.sink = _Sink()
        self.listed: list[dict[str, object]] = []
        self.archive: zipfile.ZipFile = zipfile.ZipFile(self.sink, "w")  # type: ignore[call-overload]
        self.archive.comment = bytes(SEAL_BYTES)

    async def add(self, member: Member) -> AsyncGenerator[bytes]:
        digest, size = hashlib.sha256(), 0
        with self.archive.open(self._build_zip_info(member.name), "w", force_zip64=True) as stream:
            async with aclosing(member.content()) as chunks:
                async for chunk in chunks:
                    for start in range(0, len(chunk), PIECE_BYTES):
                        piece = chunk[start : start + PIECE_BYTES]
                        digest.update(piece)
                        size += stream.write(piece)
                        if len(self.sink.waiting) >= PIECE_BYTES:
                            yield self.sink.take()
                        await asyncio.sleep(0)
        self.listed.append({"name": member.name, "size": size, "sha256": digest.hexdigest()})

    def finish(self, last: Mapping[str, bytes]) -> None:
        for name, content in last.items():
            self.archive.writestr(self._build_zip_info(name), content)
        self.archive.close()

    def _build_zip_info(self, name: str) -> zipfile.ZipInfo:
        info = zipfile.ZipInfo(name, self._created_at)
        info.compress_type, info.external_attr = zipfile.ZIP_DEFLATED, 0o100600 << 16
        return info
