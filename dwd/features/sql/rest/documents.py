"""Defines the JSON request and response bodies of the REST endpoints for SQL queries."""

import math
from dataclasses import asdict
from typing import Annotated, Any, Literal

from pydantic import Field

from dwd.api.rest.core.models import Document, RequestBody
from dwd.features.sql.core import answers
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import Encoding, Mode, Statement, Value
from dwd.features.sql.core.typed_values import TYPES, parse_typed_value

PAGE_ROWS_MAX = 100_000


class SqlQuery(RequestBody):
    """One statement. Pass values as parameters, never in the query text."""

    sql: Annotated[str, Field(examples=["select $n + 1"])]
    parameters: dict[str, Any] | list[Any] = Field(
        default_factory=list,
        description=(
            "An object for $name, or an array for $1 and ?. Each value is plain JSON, a typed value like "
            f'{{"type": "date", "value": "2026-03-01"}}, or an array of such values. The types are '
            f"{', '.join(TYPES)}."
        ),
    )
    mode: Literal["run", "describe", "explain", "analyze"] = "run"
    """With explain and analyze, the summary contains the plan and no rows are returned."""
    timeout_seconds: Annotated[float, Field(gt=0)] | None = None
    """Query timeout. It can only lower the cluster's limit."""
    page_rows: Annotated[int, Field(ge=1, le=PAGE_ROWS_MAX)] = 1_000
    """Maximum number of rows in a JSON page. A page has fewer if the rows are long."""

    def to_statement(self, encoding: Encoding) -> Statement:
        """Converts the request to a `Statement`. Raises InvalidArgument sql.invalid_parameter."""
        given = self.parameters
        named = given if isinstance(given, dict) else {str(number): item for number, item in enumerate(given, 1)}
        return Statement(
            text=self.sql,
            parameters={name: _parse_value(name, item) for name, item in named.items()},
            mode=Mode(self.mode),
            encoding=encoding,
            timeout_seconds=self.timeout_seconds,
        )


class SqlResultColumn(Document):
    """A column of a result."""

    name: str
    type: str
    """SQL type, such as BIGINT or DECIMAL(18,2)."""


class SqlSummary(Document):
    """Summary of a query that has finished with a complete result."""

    id: str
    """Identifies the query in the history and in the audit log."""
    rows: int
    """Total number of rows in all pages."""
    scanned_bytes: int
    seconds: float
    plan: str
    notices: tuple[str, ...] = ()
    """What was guessed about the files, and which option changes it."""


class SqlPage(Document):
    """One page of a result."""

    columns: list[SqlResultColumn]
    summary: SqlSummary
    cursor: str | None
    """Cursor for the next page; use it on the same node with the same token. Null on the last page."""
    rows: list[list[Any]]
    """Integers and decimals keep all their digits, which can exceed the precision of a double."""


def columns_of(head: answers.Head) -> list[SqlResultColumn]:
    return [SqlResultColumn(name=column.name, type=column.type) for column in head.columns]


def summary_of(summary: answers.Summary, query: str) -> SqlSummary:
    return SqlSummary(id=query, **asdict(summary))


def _parse_value(name: str, given: object) -> Value:
    match given:
        case float() if not math.isfinite(given):
            raise Failure.INVALID_PARAMETER.error(f"parameter {name[:64]!r} is out of range for a double")
        case None | bool() | int() | float() | str():
            return given
        case list():
            return tuple(_parse_value(name, item) for item in given)
        case {"type": str(kind), "value": str(text)} if isinstance(given, dict) and len(given) == 2:
            return parse_typed_value(name, kind, text)
        case _:
            hint = 'write a typed value like {"type": "date", "value": "2026-03-01"}, with the value as a string'
            raise Failure.INVALID_PARAMETER.error(f"parameter {name[:64]!r} is not a valid value", hint=hint)
