"""Streams a folder as a ZIP archive, one object at a time and without compression.

Invariants: each listed object is in the archive or is named in its file OMISSIONS. After any other failure the archive
gets no end, so it cannot pass for a whole one. No name leads out of the directory into which it is unpacked.
"""

import asyncio
import re
import stat
import struct
import time
from bisect import bisect_left
from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, aclosing
from io import RawIOBase
from posixpath import splitext
from typing import Any
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

from dwd.api.console.forms.fields import make_form_error
from dwd.api.console.pages.downloads import attachment_headers
from dwd.api.console.pages.listing import ListKeys, fold_name
from dwd.api.s3.exchange import Reply
from dwd.base.errors import Busy, Conflict, DwError, InvalidArgument, NotFound, PermissionDenied
from dwd.base.limits import LIST_PAGE_MAX
from dwd.runtime.files import Buffer

OBJECTS_MAX = 50_000
NODE_OBJECTS_MAX = 2 * OBJECTS_MAX
"""The most objects in all archives in progress. Their names stay in memory, because an archive ends with an index."""
_PIECES_A_CHUNK = 2_048
OMISSIONS = "NOT-INCLUDED.txt"
_UNSAFE = re.compile(r"[\x00-\x1f\\]|^[. ]*\Z")
_ZIP_SECONDS_MIN, _ZIP_SECONDS_MAX = 315_532_800, 2**32 - 1
_Chunks = AsyncGenerator[Buffer | list[Buffer]]
ReadObject = Callable[[str], Awaitable[Reply]]
_in_progress: dict[int, list[Any]] = {}


class _Output(RawIOBase):
    """Collects what ZipFile writes, until it is taken."""

    def __init__(self) -> None:
        self._pieces: list[Buffer] = []

    def write(self, data: Any) -> int:
        self._pieces.append(data)
        return len(data)

    def take(self) -> list[Buffer]:
        pieces, self._pieces = self._pieces, []
        return [piece for piece in pieces if piece]


async def download_folder(
    bucket: str, folder: str, list_keys: ListKeys, read: ReadObject, describe: Callable[[DwError], str]
) -> Reply:
    """Starts the download. `list_keys` includes subfolders, and `describe` words why an object cannot be read.

    Raises NotFound, InvalidArgument or Busy, or the error of `read` if no object is readable.
    """
    if folder and not folder.endswith("/"):
        raise make_form_error("the URL does not specify a folder", "end the prefix with a slash")
    root = _UNSAFE.sub("_", folder[:-1].rpartition("/")[2] or bucket).replace(":", "_")

    async def generate() -> _Chunks:
        entries: list[Any] = []
        _in_progress[id(entries)] = entries
        try:
            await _list_into(entries, list_keys)
            paths = [f"{root}/{entry.key.removeprefix(folder)}" for entry in entries]
            names = await asyncio.to_thread(_choose_names, paths)
            async with aclosing(_write_archive(entries, names, read, describe)) as chunks:
                async for chunk in chunks:
                    yield chunk
        finally:
            del _in_progress[id(entries)]

    stream = generate()
    _ = await anext(stream)
    return Reply(headers={**attachment_headers(f"{root}.zip"), "X-Accel-Buffering": "no"}, stream=stream)


async def _list_into(entries: list[Any], list_keys: ListKeys) -> None:
    after = ""
    while True:
        page = await list_keys(after, "", LIST_PAGE_MAX)
        entries += page.entries
        if len(entries) > OBJECTS_MAX:
            message = f"an archive can hold at most {OBJECTS_MAX:,} objects"
            raise make_form_error(message, "download the subfolders one by one, or use an S3 client")
        if sum(map(len, _in_progress.values())) > NODE_OBJECTS_MAX:
            raise Busy("console.archives", "this node is sending too many archives", hint="try again later")
        if not (after := page.next_key):
            break
    if not entries:
        raise NotFound("console.empty_folder", "this folder has no objects", hint="reload the listing")


def _choose_names(paths: Sequence[str]) -> list[str]:
    """Returns a safe name for each path. A file gets a number if another file or a folder has its name.

    Names are compared without case and in one normal form, as on Windows and macOS.
    """
    cleaned = []
    for path in paths:
        *folders, name = path.split("/")
        cleaned.append("/".join([*(_UNSAFE.sub("_", part) for part in folders), name and _UNSAFE.sub("_", name)]))
    ordered, names, copies = sorted(map(fold_name, cleaned)), dict[str, str](), Counter[str]()

    def is_folder(name: str) -> bool:
        index = bisect_left(ordered, f"{name}/")
        return index < len(ordered) and ordered[index].startswith(f"{name}/")

    for wanted in cleaned:
        name, (stem, suffix) = wanted, splitext(wanted)
        while fold_name(name) in names or is_folder(fold_name(name)):
            copies[fold_name(wanted)] += 1
            name = f"{stem} ({copies[fold_name(wanted)]}){suffix}"
        names[fold_name(name)] = name
    return list(names.values())


async def _write_archive(
    entries: Sequence[Any], names: Sequence[str], read: ReadObject, describe: Callable[[DwError], str]
) -> _Chunks:
    """Yields an empty chunk as soon as an object proves readable, and then the archive."""
    output, omitted = _Output(), list[str]()
    with ZipFile(output, "w") as archive:
        for entry, name in zip(entries, names, strict=True):
            await asyncio.sleep(0)  # small objects may be read and sent without any wait
            try:
                reply = await read(entry.key)
            except (NotFound, PermissionDenied, InvalidArgument, Conflict) as error:
                omitted.append(f"{entry.key!r}: {describe(error)}\n")
                if error.code == "access.role" or len(omitted) == len(entries):
                    raise
                continue
            async with AsyncExitStack() as stack:
                if reply.stream is not None:
                    stack.push_async_callback(reply.stream.aclose)
                if not archive.filelist:
                    yield b""
                info = _describe_file(name, reply.length or len(reply.body), entry.modified_unix_ms)
                file = stack.enter_context(archive.open(info, "w"))
                file.writelines([reply.body, *reply.ahead])
                reply.ahead.clear()
                yield output.take()
                if reply.stream is not None:
                    async for chunk in reply.stream:
                        pieces = chunk if isinstance(chunk, list) else [chunk]
                        await asyncio.to_thread(file.writelines, pieces)
                        pieces.clear()
                        yield output.take()
        if omitted:
            heading = f"Not in this archive: {len(omitted):,} of {len(entries):,} objects.\n\n"
            archive.writestr(OMISSIONS, heading + "".join(omitted))
        await asyncio.to_thread(archive.close)
    directory = output.take()
    for start in range(0, len(directory), _PIECES_A_CHUNK):
        await asyncio.sleep(0)
        yield b"".join(directory[start : start + _PIECES_A_CHUNK])


def _describe_file(name: str, size: int, modified_unix_ms: int) -> ZipInfo:
    if size and name.endswith("/"):  # programs would unpack it as a directory, and drop its data
        name += "(folder marker)"
    seconds = min(max(modified_unix_ms // 1_000, _ZIP_SECONDS_MIN), _ZIP_SECONDS_MAX)
    info = ZipInfo(name, time.gmtime(seconds)[:6])
    info.compress_type = ZIP_DEFLATED  # Java's ZipInputStream refuses a stored entry whose size follows its data
    info.compress_level = 0
    info.file_size = size  # ZipFile chooses ZIP64 by it
    info.external_attr = (stat.S_IFDIR | 0o755 if info.is_dir() else stat.S_IFREG | 0o644) << 16
    info.extra = struct.pack("<2sHBL", b"UT", 5, 1, seconds)  # the extended timestamp, which is free of time zones
    return info
