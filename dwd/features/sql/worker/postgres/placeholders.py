"""Substitutes placeholders for missing parameter values, so that a statement can be described before it is run.

DuckDB cannot bind some statements without the values, such as those that call read($1).
Invariant: a query with placeholders is only described, and never returns rows. When the statement later runs with real
values, its column types may differ from the described ones. The session then rejects the result.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise

from dwd.base.sql_text import quote_identifier
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.guard.checked import Checked
from dwd.features.sql.guard.edits import Edit
from dwd.features.sql.guard.reads import READS_MAX
from dwd.features.sql.guard.tokens import Kind, Token, tokenize
from dwd.features.sql.guard.tree import arguments, function_name, walk_nodes

_CONSTANT_FROM = {
    "round": 1,
    "trunc": 1,
    "quantile_cont": -1,
    "quantile_disc": -1,
    "percentile_cont": 0,
    "percentile_disc": 0,
}
"""For each function, the argument index from which DuckDB needs non-NULL values to bind a call."""
_NO_COLUMNS = frozenset({"current_date", "current_time", "current_timestamp", "localtime", "localtimestamp"})


def stub_read_calls(text: str) -> list[Edit]:
    """Returns edits that replace each read() call that has parameters with a placeholder subquery.

    The real columns are not known yet. The subquery therefore has a NULL column for each identifier in `text` that
    could be a column name.
    """
    lexemes = [token for token in tokenize(text) if token.kind is not Kind.COMMENT]
    calls = [call for call in _find_read_calls(lexemes) if any(token.kind is Kind.PARAMETER for token in call)]
    if not 0 < len(calls) <= READS_MAX:
        return []
    # A name that first stands behind AS or a bracket is an alias, which a column would hide from GROUP BY.
    before = {token.name: earlier.word for earlier, token in reversed(list(pairwise(lexemes))) if token.name}
    names = [name for name, word in before.items() if word not in {"as", ")"} and name not in _NO_COLUMNS]
    columns, edits = ", ".join(f"NULL AS {quote_identifier(name)}" for name in names), []
    for call in calls:
        uses = " AND ".join(f"{token.text} IS NULL" for token in call if token.kind is Kind.PARAMETER)
        edits.append(Edit(call[0].start, call[-1].end, f"(SELECT {columns} WHERE {uses})"))
    return edits


def require_named_columns(checked: Checked) -> None:
    """Raises sql.invalid_read if the statement uses `*`, which would select a placeholder's made-up columns."""
    if any(node.get("class") == "STAR" for node in walk_nodes(checked.tree)):
        message = "the columns of read() are unknown until its parameters have values"
        hint = "name and cast the columns, as in SELECT id::bigint FROM read($1), or query a view"
        raise Failure.INVALID_READ.error(message, hint=hint)


def fill_numeric_parameters(checked: Checked) -> Checked:
    """Sets dummy values where DuckDB needs them to bind, as in round(x, $1). The result type is unaffected."""
    calls = [node for node in walk_nodes(checked.tree) if function_name(node) in _CONSTANT_FROM]
    needed = [part for call in calls for part in arguments(call)[_CONSTANT_FROM[function_name(call)] :]]
    names = {node["identifier"] for part in needed for node in walk_nodes(part) if node.get("class") == "PARAMETER"}
    return replace(checked, values={**checked.values, **dict.fromkeys(names, 1)})


def _find_read_calls(lexemes: Sequence[Token]) -> Iterator[Sequence[Token]]:
    start = depth = 0
    for index, (earlier, token) in enumerate(pairwise(lexemes)):
        if depth:
            depth += (token.word == "(") - (token.word == ")")
            if not depth:
                yield lexemes[start : index + 2]
        elif (earlier.name, token.word) == ("read", "("):
            start, depth = index, 1
