"""Asks DuckDB's binder for the types of expressions. It binds small queries over typed NULLs, and runs none.

Invariant: each source of files is bound at most once, and only if the type of a column is asked for.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import suppress

import duckdb

from dwd.base.sql_text import identifier
from dwd.sql.guard.checked import Checked, Node
from dwd.sql.guard.names import SCHEMA
from dwd.sql.guard.tokens import fold
from dwd.sql.guard.tree import nodes, parse
from dwd.sql.worker.syntax.expressions import cast, constant, mapped, printed, select
from dwd.sql.worker.syntax.scopes import Scopes

INTEGERS = frozenset(
    f"{u}{name}" for u in ("", "U") for name in ("TINYINT", "SMALLINT", "INTEGER", "BIGINT", "HUGEINT")
)
_IN_SCOPE = frozenset({"COLUMN_REF", "SUBQUERY", "POSITIONAL_REFERENCE"})
_NOT_BOUND = (duckdb.ProgrammingError, duckdb.DataError, duckdb.NotSupportedError)


class TypedTree:
    """The tree of a checked query, whose files are bound already."""

    def __init__(self, connection: duckdb.DuckDBPyConnection, checked: Checked) -> None:
        self.connection, self.values = connection, dict(checked.values)
        self.tree = parse(checked.text, checked.position)
        self.scopes = Scopes(self.tree)
        spelling = {fold(name): name for name in self.values}
        for node in nodes(self.tree):
            if "identifier" in node:
                node["identifier"] = spelling[fold(node["identifier"])]
        self._columns = {table.name: {one.name: one.type for one in table.columns} for table in checked.tables}
        self._files = {fold(one.name) for one in checked.views} | {one.name for one in checked.reads}
        self._known: dict[object, str] = {}

    def type_of(self, node: Node) -> str:
        """Returns DuckDB's name of the type. It is empty for NULL, and for an expression that does not bind."""
        if "bound_type" not in node:
            node["bound_type"] = ""  # an alias may refer to itself
            literal = node.get("literal", {})
            if literal.get("kind") == "STRING":
                found = "VARCHAR"
            elif literal.get("kind") == "INTEGER" and len(literal["text"]) < 10:
                found = "INTEGER"
            elif node["class"] == "COLUMN_REF":
                found = self._type_of_column(node)
            elif node["class"] in _IN_SCOPE:
                found = self._bound(self._without_sources(self.scopes.of(node).query_of(node)))
            elif node["class"] == "CAST":
                found = self._bound(select(node | {"child": constant(None)}))
            else:
                found = self._bound(select(self._without_columns(node)))
            node["bound_type"] = found
        return str(node["bound_type"])

    def implicit_casts(self, node: Node, strings: Sequence[Node]) -> list[str]:
        """Returns the type to which DuckDB would cast each of these untyped operands, or "" if it casts to none."""
        marks = {id(one): f"?{number}" for number, one in enumerate(strings)}

        def marked(one: Node) -> Node | None:
            if id(one) in marks:
                return constant(marks[id(one)])
            if "identifier" in one:
                return constant("") if isinstance(self.values[one["identifier"]], str) else self._null(one)
            return one if one is not node and one.get("class") in _IN_SCOPE else None

        expression = mapped(node, marked) | {"bound_type": ""}
        if node["class"] == "SUBQUERY":
            row = {field: node[field] for field in ("class", "type", "subquery", "scope")}
            row |= {"subquery_type": "SCALAR", "comparison_type": "INVALID"}
            expression = {"class": "COMPARISON", "type": "COMPARE_EQUAL", "left": expression["child"], "right": row}
        text = printed(self.connection, select(self._without_columns(expression)))
        ((plan,),) = self.connection.execute("SELECT json_serialize_plan(?::VARCHAR)", [text]).fetchall()
        casts = dict(_casts_of_constants(json.loads(plan)))
        return [casts.get(mark, "") for mark in marks.values()]

    def _type_of_column(self, node: Node) -> str:
        scope, path = self.scopes.of(node), tuple(map(fold, node["column_names"]))
        if "scope" not in node:  # the variable of a template
            return ""
        if owner := next((one for one in scope.chain() if path[0] in one.variables), None):
            elements = owner.elements if path == owner.variables[:1] else None
            return self.type_of(elements).rpartition("[")[0] if elements else ""
        table = scope.source or {}
        name = fold(table.get("table_name", ""))
        is_plain = "column_name_alias" not in table and not any(one.with_queries for one in scope.chain())
        is_own = path[:-1] in {(), (fold(table.get("alias", name)),)}
        if is_plain and is_own and (found := self._columns_of(name).get(path[-1])):
            return found
        if (key := (node["scope"], path)) not in self._known:
            self._known[key] = self._bound(self._without_sources(scope.query_of(node | {"alias": ""})))
        aliased = (self.type_of(item) for item in scope.items if (fold(item.get("alias", "")),) == path)
        return self._known[key] or next(aliased, "")

    def _columns_of(self, name: str) -> dict[str, str]:
        if name in self._files and name not in self._columns:
            view = self.connection.sql(f"FROM {identifier(name)}")
            self._columns[name] = dict(zip(map(fold, view.columns), map(str, view.types), strict=True))
        return self._columns.get(name, {})

    def _null(self, node: Node) -> Node:
        kind = self.type_of(node)
        return (cast(constant(None), kind) if kind else node) | {"alias": node.get("alias", "")}

    def _without_columns(self, expression: Node) -> Node:
        def change(node: Node) -> Node | None:
            if node.get("syntax_type") == "LAMBDA_KEYWORD":
                return node | {"expr": mapped(node["expr"], change)}
            is_known = node.get("bound_type") and node["class"] not in {"CONSTANT", "PARAMETER", "CAST"}
            return self._null(node) if is_known or node.get("class") in _IN_SCOPE else None

        return mapped(expression, change)

    def _without_sources(self, query: Node) -> Node:
        """Hides each table and view behind a WITH query of typed NULLs."""
        query = mapped(query, lambda _: None)
        for node in nodes(query):
            if node.get("schema_name") == SCHEMA:
                node.update(schema_name="", qualified_name={"path": [node["table_name"]]})
            elif len(node.get("column_names", ())) > 2 and node["column_names"][0] == SCHEMA:
                del node["column_names"][0]
        entries = []
        for name in sorted({fold(node.get("table_name", "")) for node in nodes(query)}):
            if columns := self._columns_of(name):
                row = select(*(cast(constant(None), kind) | {"alias": column} for column, kind in columns.items()))
                entries.append({"key": name, "value": {"materialized": "CTE_MATERIALIZE_DEFAULT", "query_node": row}})
        source = {"type": "SUBQUERY", "subquery": {"node": query}}
        return select({"class": "STAR", "type": "STAR"}, from_table=source, cte_map={"map": entries})

    def _bound(self, query: Node) -> str:
        probe = printed(self.connection, query)
        if probe not in self._known:
            self._known[probe] = ""
            values = {one["identifier"]: self.values[one["identifier"]] for one in nodes(query) if "identifier" in one}
            with suppress(*_NOT_BOUND):
                if [one.type for one in self.connection.extract_statements(probe)] == [duckdb.StatementType.SELECT]:
                    # nosemgrep: sql-from-values - a part of the caller's own statement, which the guard has checked
                    kind = self.connection.sql(probe, params=values).types[0]
                    self._known[probe] = "" if kind.id == "null" else str(kind)
        return self._known[probe]


def _casts_of_constants(plan: Node) -> Iterator[tuple[str, str]]:
    for node in nodes(plan):
        if node.get("type") == "OPERATOR_CAST" and "value" in (child := node["children"][0]):
            yield str(child["value"].get("value")), _name(node["return_type"])


def _name(kind: Node) -> str:
    details = kind.get("type_info") or {}
    if kind["id"] == "DECIMAL":
        return f"DECIMAL({details['width']},{details.get('scale', 0)})"
    return f"{_name(details['child_type'])}[]" if kind["id"] == "LIST" else str(details.get("alias") or kind["id"])
