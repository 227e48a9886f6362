"""Finds the types of expressions by having DuckDB bind small probe queries, without running them.

In a probe query, each column is replaced by a NULL of the same type.

Invariants: before DuckDB binds a probe query, it is checked to name only tables and functions that the original query
may use. A view over files is bound at most once, and only if the type of one of its columns is needed.
"""

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

import duckdb
from duckdb.sqltypes import DuckDBPyType

from dwd.base.errors import DwError
from dwd.base.sql_text import quote_identifier
from dwd.features.sql.core.catalogue import Catalogue, View
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.guard.checked import Checked, Node, Vocabulary
from dwd.features.sql.guard.names import SCHEMA, Names
from dwd.features.sql.guard.tokens import fold_case
from dwd.features.sql.guard.tree import parse, walk_nodes
from dwd.features.sql.worker.syntax.expressions import (
    STAR,
    cast,
    column,
    constant,
    copy_tree,
    map_tree,
    render_sql,
    select,
)
from dwd.features.sql.worker.syntax.scopes import Scope, Scopes, tables_of

INTEGERS = frozenset(
    f"{u}{name}" for u in ("", "U") for name in ("TINYINT", "SMALLINT", "INTEGER", "BIGINT", "HUGEINT")
)
_IN_SCOPE = frozenset({"COLUMN_REF", "SUBQUERY", "POSITIONAL_REFERENCE"})
_NOT_BOUND = (duckdb.ProgrammingError, duckdb.DataError, duckdb.NotSupportedError)
_NUMBERED = re.compile(r"(.*)[_:]\d+")
"""Matches the name that DuckDB gives a subquery column whose own name is taken."""


class TypedTree:
    """A validated query's syntax tree, with type lookup for its expressions.

    The DuckDB views over the files that the query reads must already exist.
    """

    def __init__(self, connection: duckdb.DuckDBPyConnection, checked: Checked) -> None:
        self.connection, self.values = connection, dict(checked.values)
        self.tree = parse(checked.text, checked.position)
        self.scopes = Scopes(self.tree)
        spelling = {fold_case(name): name for name in self.values}
        functions, table_functions = set[str](), set[str]()
        for node, place in self.scopes.order:
            if "identifier" in node:
                node["identifier"] = spelling[fold_case(node["identifier"])]
            elif "function_name" in node:
                is_table = place.clause == "function" and not place.parents
                (table_functions if is_table else functions).add(fold_case(node["function_name"]))
        self._vocabulary = Vocabulary(
            relations=checked.relations, functions=frozenset(functions), table_functions=frozenset(table_functions)
        )
        reads = (View(name=read.name, pattern="", format="") for read in checked.reads)
        self._catalogue = Catalogue(tables=checked.tables, views=(*checked.views, *reads))
        self._columns = {table.name: {item.name: item.type for item in table.columns} for table in checked.tables}
        self._files = {fold_case(item.name) for item in checked.views} | {item.name for item in checked.reads}
        self._known: dict[object, str] = {}
        self._probes: dict[str, DuckDBPyType | None] = {}
        self._visible: dict[tuple[int, str], dict[str, str]] = {}
        self._stand_ins: dict[int, Node] = {}
        """For each WITH query, a substitute that selects typed NULLs."""

    def parse_and_check(self, text: str) -> tuple[Node, Names]:
        """Parses generated SQL. Raises a DwError if it names a table or function that this query may not use."""
        tree = parse(text, lambda _: 0)
        return tree, Names(tree, self._catalogue, self._vocabulary, lambda _: 0)

    def columns(self, scope: Scope, source: Node, table: str = "") -> dict[str, str]:
        """Returns the name and type of each column that `*` or `table.*` selects from `source`.

        The result is empty if DuckDB cannot bind the source.
        """
        for joined in tables_of(source):
            if (entry := scope.find_with_query(joined)) and id(entry) not in self._stand_ins:
                types = self._bind_star(scope, joined | {"column_name_alias": []}, "")
                is_typed = types and not any('"NULL"' in kind for kind in types.values())
                self._stand_ins[id(entry)] = _build_stub(entry["key"], types) if is_typed else entry
        return self._bind_star(scope, source, table)

    def _bind_star(self, scope: Scope, source: Node, table: str) -> dict[str, str]:
        query = select(STAR | {"relation_name": table}, from_table=source)
        rows = {"type": "SUBQUERY", "alias": "#row", "subquery": {"node": query}}
        row = self._probe(self._wrap_in_scope(replace(scope, source=rows), column("#row")))
        return {name: str(kind) for name, kind in row.children} if row is not None and row.id == "struct" else {}

    def type_of(self, node: Node) -> str:
        """Returns the name of an expression's DuckDB type. It is empty for NULL, or if DuckDB cannot bind the node."""
        if "bound_type" not in node:
            node["bound_type"] = ""  # an alias may refer to itself
            literal = node.get("literal", {})
            if literal.get("kind") == "STRING":
                type_name = "VARCHAR"
            elif literal.get("kind") == "INTEGER" and len(literal["text"]) < 10:
                type_name = "INTEGER"
            elif node["class"] == "COLUMN_REF":
                type_name = self._type_of_column(node)
            elif node["class"] in _IN_SCOPE:
                type_name = self._bind_type(self._wrap_in_scope(self.scopes.get_scope(node), node))
            elif node["class"] == "CAST":
                type_name = self._bind_type(select(node | {"child": constant(None)}))
            else:
                type_name = self._bind_type(select(self._stub_columns(node)))
            node["bound_type"] = type_name
        return str(node["bound_type"])

    def implicit_casts(self, node: Node, strings: Sequence[Node]) -> list[str]:
        """Returns the type to which DuckDB would cast each of these untyped operands, or "" if it casts to none."""
        marks = {id(part): f"?{number}" for number, part in enumerate(strings)}

        def mark_operand(part: Node) -> Node | None:
            if id(part) in marks:
                return constant(marks[id(part)])
            if "identifier" in part:
                return constant("") if isinstance(self.values[part["identifier"]], str) else self._to_typed_null(part)
            return part if part is not node and part.get("class") in _IN_SCOPE else None

        expression = map_tree(node, mark_operand) | {"bound_type": ""}
        if node["class"] == "SUBQUERY":
            row = {field: node[field] for field in ("class", "type", "subquery", "scope")}
            row |= {"subquery_type": "SCALAR", "comparison_type": "INVALID"}
            expression = {"class": "COMPARISON", "type": "COMPARE_EQUAL", "left": expression["child"], "right": row}
        text = render_sql(self.connection, select(self._stub_columns(expression)))
        if not self._is_allowed(text):
            return [""] * len(marks)
        ((plan,),) = self.connection.execute("SELECT json_serialize_plan(?::VARCHAR)", [text]).fetchall()
        casts = dict(_casts_of_constants(json.loads(plan)))
        return [casts.get(mark, "") for mark in marks.values()]

    def _type_of_column(self, node: Node) -> str:
        scope, path = self.scopes.get_scope(node), tuple(map(fold_case, node["column_names"]))
        if "scope" not in node:  # the variable of a template
            return ""
        if owner := next((level for level in scope.iter_outward() if path[0] in level.variables), None):
            elements = owner.elements if path == owner.variables[:1] else None
            return self.type_of(elements).rpartition("[")[0] if elements else ""
        table = scope.source or {}
        name = fold_case(table.get("table_name", ""))
        is_plain = "column_name_alias" not in table and not any(level.with_queries for level in scope.iter_outward())
        is_own = path[:-1] in {(), (fold_case(table.get("alias", name)),)}
        if is_plain and is_own and (type_name := self._columns_of(name).get(path[-1])):
            return type_name
        if table and not path[2:] and (type_name := self._bind_scope(node, "".join(path[:-1])).get(path[-1])):
            return type_name
        if (key := (node["scope"], path)) not in self._known:
            self._known[key] = self._bind_type(self._wrap_in_scope(scope, node | {"alias": ""}))
        aliased = (self.type_of(item) for item in scope.items if (fold_case(item.get("alias", "")),) == path)
        return self._known[key] or next(aliased, "")

    def _bind_scope(self, node: Node, table: str) -> dict[str, str]:
        """Returns the column types in the node's scope. Binding them all at once keeps wide queries in linear time."""
        if (key := (node["scope"], table)) not in self._visible:
            scope = self.scopes.get_scope(node)
            types = {fold_case(name): kind for name, kind in self.columns(scope, scope.source or {}, table).items()}
            unsure = {name for name in types if (base := _NUMBERED.fullmatch(name)) and base[1] in types}
            self._visible[key] = {name: kind for name, kind in types.items() if name not in unsure and kind != '"NULL"'}
        return self._visible[key]

    def _wrap_in_scope(self, scope: Scope, expression: Node) -> Node:
        """Returns a query that selects `expression` in `scope`, omitting the WITH queries that it does not need."""
        needed, chain = _table_names(expression), []
        for level in scope.iter_outward():
            needed |= _table_names(level.source or {})
            entries: list[Node] = []
            for entry in reversed(level.with_queries):
                if fold_case(entry["key"]) in needed:
                    entries.insert(0, self._stand_ins.get(id(entry), entry))
                    needed |= _table_names(entries[0])
            chain.append((level.source, tuple(entries)))
        reduced = Scope()
        for source, with_queries in reversed(chain):
            reduced = Scope(outer=reduced, source=source, with_queries=with_queries)
        return self._stub_sources(reduced.query_of(expression))

    def _columns_of(self, name: str) -> dict[str, str]:
        if name in self._files and name not in self._columns:
            view = self.connection.sql(f"FROM {quote_identifier(name)}")
            self._columns[name] = dict(zip(view.columns, map(str, view.types), strict=True))
        return self._columns.get(name, {})

    def _to_typed_null(self, node: Node) -> Node:
        kind = self.type_of(node)
        return (cast(constant(None), kind) if kind else node) | {"alias": node.get("alias", "")}

    def _stub_columns(self, expression: Node) -> Node:
        def change(node: Node) -> Node | None:
            if node.get("syntax_type") == "LAMBDA_KEYWORD":
                return node | {"expr": map_tree(node["expr"], change)}
            is_known = node.get("bound_type") and node["class"] not in {"CONSTANT", "PARAMETER", "CAST"}
            return self._to_typed_null(node) if is_known or node.get("class") in _IN_SCOPE else None

        return map_tree(expression, change)

    def _stub_sources(self, query: Node) -> Node:
        """Returns the query with each table and view replaced by a WITH query that selects NULLs of the same types."""
        query = copy_tree(query)
        for node in walk_nodes(query):
            if node.get("schema_name") == SCHEMA:
                node.update(schema_name="", qualified_name={"path": [node["table_name"]]})
            elif len(node.get("column_names", ())) > 2 and node["column_names"][0] == SCHEMA:
                del node["column_names"][0]
        entries = [
            _build_stub(name, types) for name in sorted(_table_names(query)) if (types := self._columns_of(name))
        ]
        return select(STAR, from_table={"type": "SUBQUERY", "subquery": {"node": query}}, cte_map={"map": entries})

    def _bind_type(self, query: Node) -> str:
        kind = self._probe(query)
        return "" if kind is None or kind.id == "null" else str(kind)

    def _probe(self, query: Node) -> DuckDBPyType | None:
        probe = render_sql(self.connection, query)
        if probe not in self._probes:
            self._probes[probe] = None
            values = {
                part["identifier"]: self.values[part["identifier"]]
                for part in walk_nodes(query)
                if "identifier" in part
            }
            if self._is_allowed(probe):
                with suppress(*_NOT_BOUND):
                    # nosemgrep: sql-from-values - a part of the caller's own statement, which the guard has checked
                    self._probes[probe] = self.connection.sql(probe, params=values).types[0]
        return self._probes[probe]

    def _is_allowed(self, text: str) -> bool:
        """Returns whether a probe query names only tables and functions that the original query may use.

        A probe contains only part of the original query. A name that referred to a WITH query there could refer to one
        of DuckDB's own tables in the probe.
        """
        try:
            self.parse_and_check(text)
        except DwError as error:
            if error.code == Failure.TOO_COMPLEX.code:
                raise
            return False
        return True


def _table_names(tree: Node) -> set[str]:
    return {fold_case(node["table_name"]) for node in walk_nodes(tree) if "table_name" in node}


def _build_stub(name: str, columns: dict[str, str]) -> Node:
    row = select(*(cast(constant(None), kind) | {"alias": alias} for alias, kind in columns.items()))
    return {"key": name, "value": {"materialized": "CTE_MATERIALIZE_DEFAULT", "query_node": row}}


def _casts_of_constants(plan: Node) -> Iterator[tuple[str, str]]:
    for node in walk_nodes(plan):
        if node.get("type") == "OPERATOR_CAST" and "value" in (child := node["children"][0]):
            yield str(child["value"].get("value")), _format_type(node["return_type"])


def _format_type(kind: Node) -> str:
    details = kind.get("type_info") or {}
    if kind["id"] == "DECIMAL":
        return f"DECIMAL({details['width']},{details.get('scale', 0)})"
    return (
        f"{_format_type(details['child_type'])}[]" if kind["id"] == "LIST" else str(details.get("alias") or kind["id"])
    )
