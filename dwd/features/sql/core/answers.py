"""Defines a query's result stream: one Head, any Batches, then one Summary. Progress may precede any of them."""

from dwd.base.frozen import frozen


@frozen
class Column:
    """A column of a result or of a table."""

    name: str
    type: str
    """DuckDB's name of the type, such as "BIGINT", "DECIMAL(18,2)" or "MAP(VARCHAR, VARCHAR)"."""
    comment: str = ""


@frozen
class Head:
    """Describes the result of an accepted statement. Progress may precede it, but rows never do."""

    columns: tuple[Column, ...]
    parameters: tuple[Column, ...] = ()
    """The statement's parameters. Each type is the inferred PostgreSQL type, or empty."""


@frozen
class Batch:
    """Whole rows, in the encoding that the statement asked for."""

    rows: int
    data: bytes


@frozen
class Progress:
    """A progress report for a running query. It is sent a few times a second."""

    fraction: float | None
    """The completed fraction of the query, from 0 to 1, or None if the engine cannot estimate it."""
    scanned_bytes: int


@frozen
class Summary:
    """Marks a complete result. Without it, the preceding rows are not a valid result."""

    rows: int
    scanned_bytes: int
    seconds: float
    plan: str = ""
    notices: tuple[str, ...] = ()
    """Messages for the user about file properties that had to be guessed.

    They also name the options that set those properties explicitly.
    """


type Part = Head | Batch | Progress | Summary
