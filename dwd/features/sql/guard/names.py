"""Checks every table and function in DuckDB's syntax tree, and collects the tables and views that a query reads.

Hazard: references to WITH queries are not checked. If this module mistook a real table for a WITH query, that table
would escape the check. This module therefore follows DuckDB's scoping exactly. A WITH query is visible after its
definition, and in its own recursive part.

Table functions can access files, so they have an allowlist. Most scalar functions only compute, so they have a
denylist. tests/unit/features/sql/guard/test_functions.py fails when DuckDB adds an unclassified function.
"""

import difflib
from collections.abc import Callable, Iterator

from dwd.base.errors import DwError
from dwd.features.sql.core.catalogue import Catalogue, Table, View
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.formats import SCHEMES
from dwd.features.sql.guard.checked import Node, Vocabulary
from dwd.features.sql.guard.tokens import fold_case
from dwd.features.sql.guard.tree import children

WITH_QUERIES_MAX = 1000
SCHEMA = "main"
_QUERY_NODES = frozenset({"SELECT_NODE", "SET_OPERATION_NODE", "RECURSIVE_CTE_NODE"})
_SOURCES = frozenset(
    {"BASE_TABLE", "EMPTY", "EXPRESSION_LIST", "JOIN", "PIVOT", "SHOW_REF", "SUBQUERY", "TABLE_FUNCTION"}
)

Path = tuple[str, ...]
TABLE_FUNCTIONS = frozenset(
    """
    generate_series icu_calendar_names json_each json_tree pg_timezone_names pragma_version range repeat repeat_row
    unnest
    """.split()  # noqa: SIM905 - a list would take a line for each
)

_REASONS = {
    "it runs or parses text as SQL": "json_deserialize_sql json_execute_serialized_sql json_serialize_plan "
    "json_serialize_sql query query_table",
    "it exposes information about the query process": "current_connection_id current_query current_query_id "
    "current_setting current_transaction_id get_block_size getenv getvariable index_key parse_duckdb_log_message "
    "pg_get_constraintdef pg_get_viewdef stats txid_current vector_type",
    "it has side effects": "currval nextval setseed setval write_log",
    "it only sleeps": "pg_sleep sleep_ms",
    "it accepts raw bytes as internal engine state": "combine combine_aggr finalize to_aggregate_state",
}
REFUSED = {name: reason for reason, names in _REASONS.items() for name in names.split()}
_INTERNAL = "__internal"
_FILE_WORDS = ("read_", "parquet_", "glob", "sniff_", "_scan")


class Names:
    """Collects the names in a query. The constructor raises a DwError at the first forbidden name or node."""

    def __init__(self, tree: Node, catalogue: Catalogue, vocabulary: Vocabulary, at: Callable[[int], int]) -> None:
        self._known = {fold_case(source.name): source for source in catalogue.sources}
        self._vocabulary = vocabulary
        self._to_position = at
        self._with_queries = 0
        self.sources: dict[str, Table | View] = {}
        self.relations: set[Path] = set()
        self.qualified: set[Path] = set()
        """The tables and views that the query names with a dialect-specific schema, such as PostgreSQL's `public`."""
        self.reads: list[Node] = []
        self.urls: list[Node] = []
        """The tables that are written as 's3://bucket/key'."""
        self.parameters: list[Node] = []
        waiting: list[tuple[str, Node, frozenset[Path]]] = [("", tree, frozenset())]
        while waiting:
            field, node, visible = waiting.pop()
            self._visit(field, node, visible)
            waiting += reversed(list(self._iter_children_with_scope(node, visible)))

    def _iter_children_with_scope(
        self, node: Node, visible: frozenset[Path]
    ) -> Iterator[tuple[str, Node, frozenset[Path]]]:
        for entry in node.get("cte_map", {}).get("map", ()):
            self._with_queries += 1
            if self._with_queries > WITH_QUERIES_MAX:
                raise Failure.TOO_COMPLEX.error(
                    f"WITH defines more than {WITH_QUERIES_MAX} queries", hint="use fewer WITH queries"
                )
            yield "", entry, visible
            visible |= {(fold_case(entry.get("key", "")),)}
        kind = node.get("type")
        for field, child in children(node):
            if kind == "RECURSIVE_CTE_NODE" and field == "right":
                own = fold_case(node.get("cte_name", ""))
                yield field, child, visible | {(own,), ("recurring", own)}
            elif (kind, field) in (("JOIN", "left"), ("JOIN", "right"), ("PIVOT", "source")):
                yield "from_table", child, visible
            elif field != "cte_map":
                yield field, child, visible

    def _visit(self, field: str, node: Node, visible: frozenset[Path]) -> None:
        kind = node.get("type")
        if not isinstance(kind, str):
            return
        if kind.endswith("_NODE") and kind not in _QUERY_NODES:
            raise Failure.READ_ONLY.error(f"{kind.partition('_')[0]} is not allowed because SQL is read-only")
        if (field == "from_table" and kind not in _SOURCES) or (kind == "SHOW_REF" and "query" not in node):
            message = "this kind of table is not supported"
            raise Failure.NOT_SUPPORTED.error(message, hint="use SHOW TABLES alone, or DESCRIBE with a table")
        if kind == "BASE_TABLE":
            self._resolve_table(node, visible)
        elif kind == "TABLE_FUNCTION":
            self._check_table_function(node)
        elif node.get("class") == "PARAMETER":
            self.parameters.append(node)
        elif "function_name" in node and field != "function":
            self._check_function(node)

    def _resolve_table(self, node: Node, visible: frozenset[Path]) -> None:
        """Records what a table reference resolves to. Raises a DwError if the table is unknown."""
        path = _path(node)
        if path in visible:
            return
        qualifier, source = path[:-1], self._known.get(path[-1])
        if source is not None and (qualifier in ((), (SCHEMA,)) or qualifier in self._vocabulary.qualifiers):
            self.sources[path[-1]] = source
            if qualifier not in ((), (SCHEMA,)):
                self.qualified.add(path)
            if isinstance(source, Table):
                node["resolved"] = source.name
        elif path in self._vocabulary.relations:
            self.relations.add(path)
        elif not qualifier and node.get("table_name", "").startswith(SCHEMES):
            self.urls.append(node)
        else:
            raise self._unknown_table_error(node, visible)

    def _unknown_table_error(self, node: Node, visible: frozenset[Path]) -> DwError:
        name = _path(node)[-1][:200]
        written = ".".join(node.get("qualified_name", {}).get("path", ()))[:200]
        close = difflib.get_close_matches(name, [*self._known, *(path[-1] for path in visible)], n=1)
        if "/" in name or name.endswith((".parquet", ".csv", ".json", ".gz")):
            hint = "use 's3://bucket/key.csv' or read('bucket/prefix/*.parquet') to read files from buckets"
        else:
            hint = f"did you mean {close[0]}?" if close else ""
        return Failure.NO_SUCH_TABLE.error(
            f"table {written!r} does not exist", hint=hint, position=self._position(node)
        )

    def _check_table_function(self, node: Node) -> None:
        path = _path(node.get("function", {}))
        if path == ("read",):
            self.reads.append(node)
        elif path[-1] not in TABLE_FUNCTIONS | self._vocabulary.table_functions:
            message, hint = f"table function {path[-1]:.80} is not allowed", table_function_hint(path[-1])
            raise Failure.FORBIDDEN_FUNCTION.error(message, hint=hint, position=self._position(node))

    def _check_function(self, node: Node) -> None:
        name = fold_case(node["function_name"])
        if (reason := explain_scalar_denial(name)) and not (
            name in self._vocabulary.functions and _path(node) == (name,)
        ):
            message = f"function {name:.80} is not allowed because {reason}"
            raise Failure.FORBIDDEN_FUNCTION.error(message, position=self._position(node))

    def _position(self, node: Node) -> int:
        return self._to_position(node["query_location"]) if "query_location" in node else 0


def explain_scalar_denial(name: str) -> str:
    """Returns why a scalar or aggregate function is forbidden, or an empty string if it is allowed."""
    return "it is internal to the engine" if name.startswith(_INTERNAL) else REFUSED.get(name, "")


def table_function_hint(name: str) -> str:
    """Returns the error hint for a table function that is not on the allowlist."""
    if any(word in name for word in _FILE_WORDS):
        return "use read('bucket/prefix/*.parquet') to read Parquet, CSV and JSON from buckets"
    return f"allowed table functions: read, {', '.join(sorted(TABLE_FUNCTIONS))}"


def _path(node: Node) -> Path:
    return tuple(fold_case(part) for part in node.get("qualified_name", {}).get("path", ())) or ("",)
