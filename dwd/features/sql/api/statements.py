"""Converts gRPC requests to statements, and query results to gRPC replies."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import assert_never

from dwd.base.errors import InvalidArgument
from dwd.base.limits import CHUNK_BYTES
from dwd.features.sql.core.answers import Batch, Column, Head, Part, Progress, Summary
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import Encoding, Mode, Statement, Value
from dwd.features.sql.core.typed_values import LIST, parse_typed_value
from dwd.pb.admin.v1 import sql_pb2 as pb

VALUES_MAX = 10_000
"""The most parameter values in a request, including list items. Parsing them blocks the event loop."""
_ENCODINGS = (Encoding.JSON, Encoding.CSV, Encoding.ARROW)


def statement_of(request: pb.RunQueryRequest) -> Statement:
    """Converts a request to a statement. Raises InvalidArgument."""
    mode, encoding = request.mode or Mode.RUN, request.encoding or Encoding.JSON
    if mode not in tuple(Mode) or encoding not in _ENCODINGS or not request.timeout_seconds >= 0:
        hint = f"valid modes: {', '.join(Mode)}; valid encodings: {', '.join(_ENCODINGS)}"
        raise InvalidArgument("sql.invalid_request", "invalid mode, encoding or timeout", hint=hint)
    if (
        len(request.parameters) > VALUES_MAX
        or sum(1 + len(value.items) for value in request.parameters.values()) > VALUES_MAX
    ):
        message = f"the parameters contain more than {VALUES_MAX} values"
        raise Failure.TOO_LONG.error(message, hint="store a long list as an object and join with it")
    return Statement(
        text=request.text,
        parameters={name: _parse_value(name, value) for name, value in request.parameters.items()},
        mode=Mode(mode),
        encoding=Encoding(encoding),
        timeout_seconds=request.timeout_seconds or None,
    )


def encode_result_part(part: Part, query: str) -> Iterator[pb.RunQueryReply]:
    """Converts a part of a result to replies. A large batch is split over several messages."""
    match part:
        case Head():
            yield pb.RunQueryReply(
                head=pb.QueryHead(columns=_encode_columns(part.columns), parameters=_encode_columns(part.parameters))
            )
        case Batch():
            for start in range(0, len(part.data), CHUNK_BYTES):
                yield pb.RunQueryReply(rows=pb.QueryRows(data=part.data[start : start + CHUNK_BYTES]))
        case Progress():
            yield pb.RunQueryReply(progress=pb.QueryProgress(fraction=part.fraction, scanned_bytes=part.scanned_bytes))
        case Summary():
            summary = pb.QuerySummary(
                id=query,
                rows=part.rows,
                scanned_bytes=part.scanned_bytes,
                seconds=part.seconds,
                plan=part.plan,
                notices=part.notices,
            )
            yield pb.RunQueryReply(summary=summary)
        case _:
            assert_never(part)


def _parse_value(name: str, value: pb.SqlValue) -> Value:
    if value.type == LIST:
        return tuple(parse_typed_value(name, item.type or "text", item.value) for item in value.items)
    return parse_typed_value(name, value.type or "text", value.value)


def _encode_columns(columns: Iterable[Column]) -> list[pb.SqlColumn]:
    return [pb.SqlColumn(name=column.name, type=column.type) for column in columns]
