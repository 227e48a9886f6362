"""Defines the input and the result of the check that decides whether a SQL statement may run (the SQL guard).

`Vocabulary` holds the extra names that a SQL dialect allows. `Checked` is a statement that has been accepted.
"""

from collections.abc import Mapping
from dataclasses import field
from typing import Any

from dwd.base.frozen import frozen
from dwd.features.sql.core.catalogue import Table, View
from dwd.features.sql.core.statements import Mode, Value
from dwd.features.sql.guard.edits import Edit, original_index

type Node = dict[str, Any]
"""A node of DuckDB's own syntax tree, as `json_serialize_sql` writes it. Fields that are empty are left out."""


@frozen
class Vocabulary:
    """The tables, functions and qualifiers that a SQL dialect allows beyond the catalog. All are in lower case."""

    qualifiers: frozenset[tuple[str, ...]] = frozenset()
    """The allowed qualifiers of a table or view, such as ("public",). The guard rewrites them to "main"."""
    relations: frozenset[tuple[str, ...]] = frozenset()
    """Additional tables, in every allowed spelling, such as ("pg_catalog", "pg_class") and ("pg_class",)."""
    functions: frozenset[str] = frozenset()
    """Forbidden functions that the dialect replaces with harmless versions. They are allowed without a qualifier."""
    table_functions: frozenset[str] = frozenset()


@frozen
class Read:
    """One call of `read(...)`, with its parameters resolved."""

    name: str
    """The name of the view that replaces this call in the checked text."""
    patterns: tuple[str, ...]
    options: Mapping[str, Value]
    """The options by lowercase name. They are validated later, when the view is created."""
    position: int
    """The position of the call in the caller's text, for error messages."""


@frozen
class Checked:
    """A validated read-only query and everything that it references."""

    text: str
    """The SQL that DuckDB runs: the caller's text with `edits` applied. It is never shown to the caller."""
    values: Mapping[str, Value] = field(repr=False)
    """The parameter values that `text` needs, by name. In DESCRIBE mode, a value that was not given is None."""
    parameters: tuple[str, ...]
    """The caller's parameter names. Numbered parameters are sorted, and named ones are in order of first appearance."""
    explain: Mode | None
    """EXPLAIN or ANALYZE, if the statement has that prefix. `text` excludes the prefix."""
    tree: Node
    """The query as DuckDB has parsed it, before calls of `read` and qualifiers are replaced."""
    tables: tuple[Table, ...]
    views: tuple[View, ...]
    reads: tuple[Read, ...]
    relations: frozenset[tuple[str, ...]]
    """The dialect's extra tables, from `Vocabulary.relations`, that the query refers to."""
    edits: tuple[Edit, ...]
    """The edits that turned the caller's text into `text`. They are sorted by position, and do not overlap."""

    def position(self, offset: int) -> int:
        """Converts a byte offset in `text`, from a DuckDB error, to a 1-based position in the caller's text."""
        return original_index(self.text, self.edits, offset) + 1
