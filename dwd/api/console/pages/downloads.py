"""Serves stored objects to the browser as downloads.

Invariant: the response is always an attachment, and never carries the object's own content type. The browser therefore
saves stored HTML or images, and never runs them as part of the console.
Source: RFC 6266 (Content-Disposition).
"""

import re
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any
from urllib.parse import quote

from dwd.api.s3.exchange import Reply
from dwd.objects.download_pace import begin_download
from dwd.runtime.files import Buffer

_NOT_PLAIN = re.compile(r"[^\w. -]", re.ASCII)


def attachment_headers(key: str) -> dict[str, str]:
    """Returns the headers that make a browser save the response as a file, named after the key's last segment."""
    last = key.rstrip("/").rpartition("/")[2].strip(". ")
    name = "".join(char if char.isprintable() and char != "\\" else "_" for char in last) or "object"
    disposition = f"attachment; filename=\"{_NOT_PLAIN.sub('_', name)}\"; filename*=UTF-8''{quote(name, safe='')}"
    return {"Content-Type": "application/octet-stream", "Content-Disposition": disposition}


async def download(key: str, replies: AsyncGenerator[Any]) -> Reply:
    """Streams Admin/GetObject replies as a download. Raises any error that occurs before the first byte is read."""
    sizes: list[int] = []

    async def read_chunks() -> AsyncGenerator[Buffer]:
        async with aclosing(replies):
            sizes.append((await anext(replies)).head.size)
            async for reply in replies:
                yield reply.chunk

    _ = begin_download()
    stream = read_chunks()
    if (first := await anext(stream, None)) is None:
        return Reply(headers=attachment_headers(key))
    return Reply(headers=attachment_headers(key), ahead=[first], stream=stream, length=sizes[0])
