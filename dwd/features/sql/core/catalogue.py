"""Defines the data sources that a query can read: system tables, views and files."""

from dataclasses import field

from dwd.base.frozen import frozen
from dwd.features.sql.core.answers import Column

Option = bool | int | str | tuple[str, ...] | tuple[tuple[str, str], ...]
"""The value of an option of `read(...)`."""


@frozen
class Table:
    """A system table, such as `objects`."""

    name: str
    columns: tuple[Column, ...]
    comment: str = ""
    pushed_down: tuple[str, ...] = ()
    """The columns whose WHERE conditions are pushed down to the scan, so that it reads fewer rows."""


@frozen
class View:
    """A named pattern of files. It grants no access, because the files are read with the caller's rights."""

    name: str
    pattern: str
    """The glob pattern that selects the files, such as "bucket/prefix/*.parquet"."""
    format: str
    """"parquet", "csv" or "json"."""
    options: tuple[tuple[str, Option], ...] = ()
    columns: tuple[Column, ...] = ()
    """The columns that the files had when the view was created. Clients that browse the catalog show them."""
    comment: str = ""


@frozen
class Catalogue:
    """The tables and views that one caller may see."""

    tables: tuple[Table, ...] = ()
    views: tuple[View, ...] = ()
    user: str = ""
    """The value that the SQL function `current_user` returns."""
    unreadable: tuple[str, ...] = ()
    """The tables and views for which `has_table_privilege` returns false.

    This is only informational. Access is enforced where the rows are read.
    """

    @property
    def sources(self) -> tuple[Table | View, ...]:
        """All views and tables. Tables come last, so they override views of the same name."""
        return (*self.views, *self.tables)


@frozen
class File:
    """One version of an object that a query may read. The query uses this same version until it ends."""

    path: str
    """The object's location, as "BUCKET/KEY"."""
    size: int
    modified_unix_ms: int
    table: str = field(default="", compare=False)
    """Describes the Delta Lake, Iceberg or Hudi table that contains the file, if a wildcard matched the file."""
