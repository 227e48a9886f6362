"""Streams a query result over HTTP.

The HTTP status is not sent until the first rows are ready, so an early failure gets an ordinary error response.
Invariant: a client cannot mistake a stream that fails later for a complete one. A stream of JSON lines then ends with
an error instead of a summary. An Arrow stream is cut in the middle of a message, and its connection is aborted.
"""

import asyncio
from collections.abc import AsyncGenerator

from dwd.api.rest.core.problems import build_problem_document, encode
from dwd.api.rest.exchange import Exchange
from dwd.base.errors import DwError
from dwd.base.formats.arrow_streams import BROKEN_END
from dwd.base.units import MIB
from dwd.features.sql.core.answers import Batch, Head, Progress
from dwd.features.sql.ports import Answer
from dwd.features.sql.rest.documents import columns_of, summary_of
from dwd.runtime.files import Buffer

PIECE_BYTES = MIB
"""The most bytes to encrypt and write in one event loop iteration. A single row can be far larger."""


async def stream_result(answer: Answer, exchange: Exchange, *, arrow: bool) -> AsyncGenerator[Buffer]:
    """Yields an empty chunk once the HTTP status can be sent, and then the body. Earlier errors are raised."""
    opening, begun = b"", False
    try:
        async with answer as parts:
            async for part in parts:
                if isinstance(part, Head | Progress):
                    opening += b"" if arrow else _encode_columns(part)
                    continue
                if not begun:
                    begun = True
                    yield b""
                    yield opening
                if isinstance(part, Batch):
                    for start in range(0, len(part.data), PIECE_BYTES):
                        yield part.data[start : start + PIECE_BYTES]
                        await asyncio.sleep(0)
                elif not arrow:
                    yield _encode_line("summary", summary_of(part, exchange.request_id).model_dump())
    except DwError as error:
        if not begun:
            raise
        if arrow:
            yield BROKEN_END
            raise DwError(error.code, "the query failed") from None  # this is logged, and a message may quote data
        problem = build_problem_document(error, exchange.request_id, for_operator=exchange.bearer.is_operator)
        yield _encode_line("error", problem)


def _encode_columns(part: Head | Progress) -> bytes:
    return (
        _encode_line("columns", [column.model_dump() for column in columns_of(part)]) if isinstance(part, Head) else b""
    )


def _encode_line(name: str, document: object) -> bytes:
    return encode({name: document}) + b"\n"
