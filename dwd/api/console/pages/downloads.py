"""Hands stored bytes to a browser as a file to save.

Invariant: whatever type was stored, the answer is an attachment without one. So no stored page or picture runs here.
Source: RFC 6266 (Content-Disposition).
"""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any
from urllib.parse import quote

from dwd.api.s3.exchange import Reply
from dwd.objects.download_pace import begin_download
from dwd.runtime.files import Buffer

_NOT_PLAIN = re.compile(r"[^\w. -]", re.ASCII)


def attachment(key: str) -> dict[str, str]:
    """Returns the headers of a file that is named as the last segment of the key."""
    last = key.rstrip("/").rpartition("/")[2].strip(". ")
    name = "".join(one if one.isprintable() and one != "\\" else "_" for one in last) or "object"
    disposition = f"attachment; filename=\"{_NOT_PLAIN.sub('_', name)}\"; filename*=UTF-8''{quote(name, safe='')}"
    return {"Content-Type": "application/octet-stream", "Content-Disposition": disposition}


async def download(key: str, replies: AsyncGenerator[Any, None]) -> Reply:
    """Streams a head and chunks, as Admin/GetObject sends them. What fails before the first byte is raised."""
    sizes: list[int] = []

    async def chunks() -> AsyncGenerator[Buffer, None]:
        async with aclosing(replies):
            sizes.append((await anext(replies)).head.size)
            async for reply in replies:
                yield reply.chunk

    _ = begin_download()
    stream = chunks()
    if (first := await anext(stream, None)) is None:
        return Reply(headers=attachment(key))
    return Reply(headers=attachment(key), ahead=[first], stream=stream, length=sizes[0])
