"""Evaluates constant expressions with DuckDB, so that their values match what the query will see."""

from collections.abc import Iterable

import duckdb

from dwd.features.sql.core.tables import TEXT, TIME
from dwd.features.sql.guard.checked import Checked, Node
from dwd.features.sql.guard.tree import arguments, function_name, walk_nodes
from dwd.features.sql.worker.syntax.expressions import render_sql, select

EVALUATIONS_MAX = 32
_CLASSES = frozenset({"CONSTANT", "PARAMETER", "CAST", "TYPE", "CASE", "CONJUNCTION", "OPERATOR"})
_FUNCTIONS = frozenset(
    {"+", "-", "*", "/", "//", "||", "concat", "lower", "upper", "trunc", "now", "today", "date_trunc", "time_bucket"}
    | {"epoch_ms", "to_timestamp", "to_years", "to_months", "to_weeks", "to_days", "to_hours", "to_minutes"}
    | {"to_seconds", "to_milliseconds", "to_microseconds", "microsecond", "round", "replace", "regexp_replace"}
    | {"isfinite"}
)
"""Functions whose results are stable within a transaction."""
_CLOCK_WORDS = frozenset({"current_timestamp", "current_date"})
"""Keywords that parse as column references. A real column of the same name takes precedence."""
_TIMES = frozenset({TEXT, TIME, "TIMESTAMP", "DATE"})


class Constants:
    """Evaluates constant expressions.

    Each `evaluate_*` method returns None if the expression is NULL, is not constant, or has another type than the
    method returns. It raises duckdb.Error if evaluating the expression fails.
    """

    def __init__(self, connection: duckdb.DuckDBPyConnection, checked: Checked) -> None:
        self._connection, self._values = connection, checked.values
        self._known: dict[int, duckdb.DuckDBPyRelation] = {}
        self._evaluations_max = EVALUATIONS_MAX
        aliases = {name.lower() for node in walk_nodes(checked.tree) for name in _aliases(node)}
        self._clock_words = frozenset() if checked.reads or checked.views else _CLOCK_WORDS - aliases

    def evaluate_text(self, node: Node) -> str | None:
        value: object = None
        if node["class"] == "PARAMETER":
            value = self._values.get(node["identifier"])
        elif node["class"] == "CONSTANT":
            literal = node.get("literal", {})
            value = literal.get("text", "") if literal.get("kind") == "STRING" else None
        elif (relation := self._evaluate(node)) is not None and str(relation.types[0]) == TEXT:
            value = relation.fetchall()[0][0]
        return value if isinstance(value, str) else None

    def evaluate_list(self, node: Node) -> list[str] | None:
        """Returns the strings in a list literal or a list parameter."""
        if function_name(node) == "list_value":
            return self.evaluate_texts(arguments(node))
        value = self._values.get(node["identifier"]) if node["class"] == "PARAMETER" else None
        items = [item for item in value if isinstance(item, str)] if isinstance(value, tuple) else []
        return items if isinstance(value, tuple) and len(items) == len(value) else None

    def evaluate_texts(self, expressions: Iterable[Node]) -> list[str] | None:
        values = [self.evaluate_text(item) for item in expressions]
        return None if None in values else [item for item in values if item is not None]

    def evaluate_unix_us(self, node: Node) -> int | None:
        """Returns a time as Unix microseconds."""
        relation = self._evaluate(node)
        if relation is None or str(relation.types[0]) not in _TIMES:
            return None
        unix_us: int | None = relation.project("epoch_us(CAST(#1 AS TIMESTAMPTZ))").fetchall()[0][0]
        return unix_us

    def disable_evaluation(self) -> None:
        """Rolls back the failed transaction. Afterward, only string literals and parameters count as constants."""
        self._connection.rollback()
        self._known, self._evaluations_max = {}, 0

    def _evaluate(self, node: Node) -> duckdb.DuckDBPyRelation | None:
        new = id(node) not in self._known and len(self._known) < self._evaluations_max
        if new and all(map(self._is_constant, walk_nodes(node))):
            if not self._known:
                self._connection.begin()  # the query runs in it too, and so has the same now()
            names = (child["identifier"] for child in walk_nodes(node) if "identifier" in child)
            values = {name: self._values.get(name) for name in names}
            part = render_sql(self._connection, select(node))
            # nosemgrep: sql-from-values - a part of the caller's own statement, which the guard has checked
            self._known[id(node)] = self._connection.sql(part, params=values)
        return self._known.get(id(node))

    def _is_constant(self, node: Node) -> bool:
        if node.get("class") == "COLUMN_REF":
            return ".".join(node["column_names"]).lower() in self._clock_words
        return "class" not in node or node["class"] in _CLASSES or function_name(node) in _FUNCTIONS


def _aliases(node: Node) -> list[str]:
    return [node.get("alias", ""), *node.get("column_name_alias", ()), *node.get("aliases", ())]
