"""Resolves the scopes in a query's syntax tree: which tables and WITH queries each expression can refer to.

It also traces a column reference back to the expression that computes the column.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import takewhile

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tokens import fold_case
from dwd.features.sql.guard.tree import arguments, children, function_name, walk_nodes
from dwd.features.sql.worker.syntax.expressions import literal_of, operands, select

_OF_PLAIN_STAR = frozenset({"class", "type", "relation_name", "query_location", "query_location_length"})


@dataclass(frozen=True, slots=True, kw_only=True)
class Scope:
    outer: Scope | None = None
    with_queries: tuple[Node, ...] = ()
    source: Node | None = None
    items: tuple[Node, ...] = ()
    """The select list, whose aliases DuckDB lets other expressions use."""
    variables: tuple[str, ...] = ()
    """The parameters of a lambda."""
    elements: Node | None = None
    """For a lambda's scope, the list expression over which the lambda's first parameter iterates."""

    def iter_outward(self) -> Iterator[Scope]:
        scope: Scope | None = self
        while scope:
            yield scope
            scope = scope.outer

    def find_with_query(self, source: Node) -> Node:
        """Returns the entry of the WITH query that a source names, or an empty node."""
        name = "" if source.get("schema_name") else fold_case(source.get("table_name", ""))
        visible = (entry for scope in self.iter_outward() for entry in reversed(scope.with_queries))
        return next((entry for entry in visible if fold_case(entry["key"]) == name), {})

    def query_of(self, expression: Node) -> Node:
        """Returns a query that selects only `expression`, with the tables and WITH queries of this scope visible."""
        query = select(expression)
        for scope in self.iter_outward():
            if scope.source or scope.with_queries:
                source = scope.source or {"type": "EMPTY"}
                query = select(expression, from_table=source, cte_map={"map": list(scope.with_queries)})
                expression = {"class": "SUBQUERY", "type": "SUBQUERY", "subquery_type": "SCALAR"}
                expression |= {"comparison_type": "INVALID", "subquery": {"node": query}}
        return query


@dataclass(frozen=True, slots=True, kw_only=True)
class Place:
    """A node's position: its clause, and its enclosing expressions with the innermost last."""

    clause: str = ""
    parents: tuple[Node, ...] = ()


class Scopes:
    """Resolves a tree's scopes. The constructor tags each column reference, subquery and SELECT with its scope."""

    def __init__(self, tree: Node) -> None:
        self._scopes: list[Scope] = []
        self.order: list[tuple[Node, Place]] = []
        """All nodes. Each comes after its operands, and after the sources and group keys that it reads."""
        self._united: dict[int, list[Node]] = {}
        """The other expressions that supply the same column in a set operation or VALUES list.

        The key is the `id` of the column's expression in the first query or first row.
        """
        self._walk(tree, self._add(Scope()), Place())

    def get_scope(self, node: Node) -> Scope:
        return self._scopes[int(node.get("scope", 0))]

    def find_definition(self, node: Node) -> Node:
        """Follows a column or a scalar subquery to the expression that computes it, if the query has one."""
        return [node, *self._trace_definitions(node)][-1]

    def find_union_peers(self, node: Node) -> list[Node]:
        """Returns the expressions that supply this column in later branches of a set operation or rows of VALUES."""
        return [peer for origin in self._trace_definitions(node) for peer in self._united.get(id(origin), ())]

    def record_source_scope(self, use: Node, has_column: Callable[[Scope], object]) -> None:
        """Records the scope of a column reference, so that `find_definition` can follow it into an outer query.

        The nearest scope for which `has_column` is true is chosen.
        """
        *table, name = map(fold_case, use["column_names"][-2:])
        chain = list(takewhile(lambda scope: name not in scope.variables, self.get_scope(use).iter_outward()))
        if any(self._find_column(scope, "".join(table), name) for scope in chain[1:]):
            source = next(filter(has_column, chain), chain[0])
            use["source_scope"] = next(index for index, scope in enumerate(self._scopes) if scope is source)

    def _trace_definitions(self, node: Node) -> Iterator[Node]:
        origin = None
        if node.get("subquery_type") == "SCALAR":
            origin = first_select(node["subquery"]["node"])["select_list"][0]
        elif node["class"] == "COLUMN_REF":
            *table, name = map(fold_case, node["column_names"][-2:])
            source = self._scopes[node["source_scope"]] if "source_scope" in node else self.get_scope(node)
            origin = self._find_column(source, "".join(table), name)
        if origin:
            yield origin
            yield from self._trace_definitions(origin)

    def _find_column(self, scope: Scope, table: str, name: str) -> Node | None:
        for source in tables_of(scope.source):
            if table and table != fold_case(alias_of(source)):
                continue
            named: Node = scope.find_with_query(source).get("value", {})
            renamed = [fold_case(alias) for alias in source.get("column_name_alias") or named.get("aliases", ())]
            if "function" in source and name in (renamed[:1] or [fold_case(source.get("alias", ""))]):
                return dict(source["function"])
            if query := named.get("query_node") or source.get("subquery", {}).get("node"):
                inner = self.get_scope(first_select(query))
                rows: list[list[Node]] = first_select(query)["from_table"].get("values", []) if renamed else []
                for index, item in enumerate(rows[0] if rows else inner.items):
                    if name == (renamed[index] if index < len(renamed) else fold_case(name_of(item))):
                        return item
                    if item["class"] == "STAR" and (origin := self._find_column(inner, "", name)):
                        return origin
        return None

    def _add(self, scope: Scope) -> int:
        self._scopes.append(scope)
        return len(self._scopes) - 1

    def _walk(self, node: Node, number: int, place: Place) -> None:
        kind, outer, first = node.get("type"), self._scopes[number], {"cte_map", "type_expr", "from_table"}
        entries = tuple(node.get("cte_map", {}).get("map", ()))
        for count, entry in enumerate(entries, 1):
            self._walk(entry, number, Place())
            number = self._add(Scope(outer=outer, with_queries=entries[:count]))
        if kind == "SELECT_NODE":
            self._walk(node["from_table"], number, Place())
            items = tuple(node["select_list"])
            number = self._add(Scope(outer=outer, with_queries=entries, source=node["from_table"], items=items))
        if kind in ("SELECT_NODE", "COLUMN_REF", "SUBQUERY", "POSITIONAL_REFERENCE"):
            node["scope"] = number
        for field, child in sorted(children(node), key=lambda pair: pair[0] != "group_expressions"):
            if field not in first:
                inner = _scope_of_field(node, field, self._scopes[number], place)
                below = place
                if "class" in node:
                    below = Place(clause=place.clause, parents=(*place.parents, node))
                elif kind in ("SELECT_NODE", "JOIN", "TABLE_FUNCTION"):
                    below = Place(clause=field)
                self._walk(child, self._add(inner) if inner else number, below)
        if kind == "SET_OPERATION_NODE" and "NAME" not in node["setop_type"]:
            self._record_union_peers(first_select(query)["select_list"] for query in node["children"])
        elif kind == "EXPRESSION_LIST":
            self._record_union_peers(node["values"])
        self.order.append((node, place))

    def _record_union_peers(self, rows: Iterable[list[Node]]) -> None:
        for first, *others in zip(*rows, strict=False):
            for other in others:
                self._united.setdefault(id(first), []).extend([other, *self._united.get(id(other), ())])


def first_select(query: Node) -> Node:
    """Returns the leftmost SELECT of a query, which determines the names of its columns."""
    while query["type"] != "SELECT_NODE":
        query = query.get("left") or query["children"][0]
    return query


def name_of(item: Node) -> str:
    return str(item.get("alias") or item.get("column_names", ("",))[-1])


def alias_of(source: Node) -> str:
    return str(source.get("alias") or source.get("table_name", ""))


def is_plain_star(item: Node) -> bool:
    return item["class"] == "STAR" and {field for field, value in item.items() if value} <= _OF_PLAIN_STAR


def has_star(node: Node) -> bool:
    if function_name(node) == "count" and all(argument.get("relation_name") for argument in arguments(node)):
        return any(argument.get("columns") for argument in arguments(node))
    return node["class"] in {"STAR", "POSITIONAL_REFERENCE"} or any(map(has_star, operands(node)))


def fingerprint_node(node: Node) -> tuple[object, ...]:
    """Returns a fingerprint that is the same for an expression and its repetition in GROUP BY."""
    parts = (part for part in walk_nodes(node) if "class" in part)
    names = (part.get("function_name") or part.get("column_names", [part["type"]])[-1] for part in parts)
    values = (part.get("text") or part.get("identifier") for part in walk_nodes(node))
    return tuple(map(fold_case, names)) + tuple(values)


def sort_keys(node: Node) -> list[Node]:
    return [order["expression"] for owner in (node, *node.get("modifiers", ())) for order in owner.get("orders", ())]


def _scope_of_field(node: Node, field: str, outer: Scope, place: Place) -> Scope | None:
    match node.get("type"), field:
        case "JOIN", "right":
            return Scope(outer=outer, source=node["left"])
        case "JOIN", "condition":
            cross = {"type": "JOIN", "join_type": "INNER", "ref_type": "CROSS"}
            return Scope(outer=outer, source=cross | {"left": node["left"], "right": node["right"]})
        case "PIVOT", _ if field != "source":
            return Scope(outer=outer, source=node["source"])
        case "RECURSIVE_CTE_NODE", "right":
            value = {"aliases": node.get("aliases", []), "materialized": "CTE_MATERIALIZE_DEFAULT"}
            entry = {"key": node["cte_name"], "value": value | {"query_node": node["left"]}}
            return Scope(outer=outer, with_queries=(entry,))
        case "LAMBDA", _ if node.get("syntax_type") != "SINGLE_ARROW":
            variables = tuple(fold_case(name_of(part)) for part in walk_nodes(node["lhs"]) if "column_names" in part)
            given = (part for parent in place.parents[-1:] for part in arguments(parent) if part is not node)
            return Scope(outer=outer, variables=variables, elements=next(given, None))
        case _:
            return None


def tables_of(source: Node | None) -> list[Node]:
    if source and source["type"] == "JOIN":
        return tables_of(source["left"]) + tables_of(source["right"])
    return [source] if source else []


def group_keys(query: Node) -> list[Node]:
    return with_referenced_items(query, query.get("group_expressions", []))


def with_referenced_items(query: Node, keys: list[Node]) -> list[Node]:
    """Returns the GROUP BY or ORDER BY keys, followed by the select items that they refer to by name or number."""
    named = {literal_of(key, "INTEGER") or fold_case(".".join(key.get("column_names", ()))) for key in keys} - {""}
    items = enumerate(query.get("select_list", ()), 1)
    return [*keys, *(item for index, item in items if named & {str(index), fold_case(name_of(item))})]
