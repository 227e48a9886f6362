"""Plans the scan of each system table from a query's syntax tree.

A table has one scan, however often the query refers to it. That scan returns the columns and rows that any reference
needs. Each reference is filtered by the WHERE clause of its own SELECT, and by the ON clause of its own join.

Invariant: the query gives the same result over the scan as over the whole table.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import reduce

from dwd.features.sql.core.answers import Column
from dwd.features.sql.core.catalogue import Table
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.scans import EVERY_ROW, NAMED_MAX, Filter, Scan, may_be_bucket
from dwd.features.sql.core.tables import OBJECT_VERSIONS, OBJECTS, TEXT
from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import PLAIN_SELECT, children, walk_nodes
from dwd.features.sql.worker.tables.conditions import Conditions, intersect_filters, union_filters
from dwd.features.sql.worker.tables.constants import Constants

_SELECT = "SELECT_NODE"
_PLAIN_JOINS = frozenset({"REGULAR", "CROSS"})
"""The join kinds that allow filter pushdown.

In other kinds, such as ASOF and POSITIONAL, a row's match depends on the other rows.
"""
_SHOWS_RIGHT = frozenset({"INNER", "LEFT", "RIGHT", "FULL", "OUTER"})
_DROPS_RIGHT = frozenset({"INNER", "LEFT", "SEMI", "ANTI"})
"""The join types that ignore a right-hand row for which ON is never true."""
_ALL = {"class": "STAR", "type": "STAR", "columns": True}
_BUCKET = Column(name="bucket", type=TEXT)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Use:
    """A table in the FROM of a SELECT."""

    table: Node
    select: Node
    conditions: tuple[Node, ...]
    """Rows that fail any of these conditions cannot affect the result."""
    shares_names: bool = False
    """Whether USING merges columns, so that an unqualified name may refer to another table's value."""

    @property
    def alias(self) -> str:
        name: str = self.table.get("alias") or self.table["table_name"]
        return name.lower()


def plan_scan(table: Table, tree: Node, constants: Constants) -> Scan:
    """Plans the scan of one table, so that it reads only the columns and rows that the query needs.

    Raises duckdb.Error if a constant expression in the query cannot be evaluated.
    """
    named = _find_named_buckets(tree, constants) if table.name in {OBJECTS.name, OBJECT_VERSIONS.name} else ()
    selects = (node for node in walk_nodes(tree) if node.get("type") == _SELECT)
    uses = [use for select in selects for use in _find_uses(select) if use.table.get("resolved") == table.name]
    every = tuple(column.name for column in table.columns)
    if len(uses) != sum(node.get("resolved") == table.name for node in walk_nodes(tree)):
        return Scan(table=table.name, columns=every, named=named)
    names = {name.lower() for node in walk_nodes(tree) for name in _list_identifiers(node)}
    whole = any(_needs_every_column(use, tree) for use in uses)
    return Scan(
        table=table.name,
        columns=every if whole else tuple(name for name in every if name in names) or every[:1],
        filter=union_filters(_build_filter(use, table, constants) for use in uses),
        named=named,
        distinct=all(map(_is_distinct, uses)),
    )


def _find_uses(select: Node) -> Iterator[_Use]:
    """Yields the tables in a SELECT's FROM, except those with column aliases or in a PIVOT or natural join."""
    conditions = (select["where_clause"],) if "where_clause" in select else ()
    waiting = [(_Use(table=select["from_table"], select=select, conditions=conditions), "sample" not in select)]
    while waiting:
        use, narrows = waiting.pop()
        node = use.table
        narrows = narrows and "sample" not in node
        if node["type"] == "BASE_TABLE" and "column_name_alias" not in node:
            yield use if narrows else replace(use, conditions=())
        elif node["type"] == "JOIN" and node["ref_type"] != "NATURAL" and "alias" not in node:
            kind, on = node["join_type"], (node["condition"],) if "condition" in node else ()
            narrows = narrows and node["ref_type"] in _PLAIN_JOINS and kind in _SHOWS_RIGHT | _DROPS_RIGHT
            use = replace(use, shares_names=use.shares_names or "using_columns" in node)
            left = use.conditions + (on if kind == "INNER" else ())
            right = (use.conditions if kind in _SHOWS_RIGHT else ()) + (on if kind in _DROPS_RIGHT else ())
            waiting.append((replace(use, table=node["left"], conditions=left), narrows))
            waiting.append((replace(use, table=node["right"], conditions=right), narrows))


def _build_filter(use: _Use, table: Table, constants: Constants) -> Filter:
    columns = {column.name: column for column in table.columns if column.name in table.pushed_down}

    def resolve(node: Node) -> Column | None:
        *qualifier, name = [part.lower() for part in node.get("column_names", ("",))]
        return columns.get(name) if qualifier == [use.alias] or not (qualifier or use.shares_names) else None

    return reduce(intersect_filters, map(Conditions(constants, resolve).build_filter, use.conditions), EVERY_ROW)


def _is_distinct(use: _Use) -> bool:
    """Returns whether the table is the only source of a SELECT DISTINCT that selects only plain columns."""
    select = use.select
    first, *others = select.get("modifiers", ({},))
    classes = {node.get("class") for part in (*select["select_list"], *others) for node in walk_nodes(part)}
    return (
        first == {"type": "DISTINCT_MODIFIER"}
        and select["from_table"] is use.table
        and "sample" not in use.table
        and set(select) <= {*PLAIN_SELECT, "select_list", "modifiers", "where_clause"}
        and classes <= {None, "COLUMN_REF", "CONSTANT", "PARAMETER", "STAR"}
    )


def _list_identifiers(node: Node) -> list[str]:
    """Returns every identifier in a node that may name a column."""
    return [
        *node.get("column_names", ()),
        *node.get("using_columns", ()),
        node.get("relation_name", ""),
        *_get_qualifiers(node),
    ]


def _get_qualifiers(node: Node) -> list[str]:
    """Returns the names that precede a function's name. They may be columns: `key.lower()` means `lower(key)`."""
    path: list[str] = node["qualified_name"]["path"] if node.get("class") == "FUNCTION" else []
    return path[:-1]


def _needs_every_column(use: _Use, tree: Node) -> bool:
    """Returns whether the query reads the table through a star, a positional reference or a whole-row value."""
    for node in walk_nodes(tree):
        last = (*node.get("column_names", ())[-1:], *_get_qualifiers(node)[-1:], node.get("relation_name", ""))
        if use.alias in map(str.lower, last):
            return True
    waiting = [use.select]
    while waiting:
        node = waiting.pop()
        if node.get("class") in {"STAR", "POSITIONAL_REFERENCE"} and "relation_name" not in node:
            return True
        if not (node is not use.select and node.get("type") == _SELECT) and not _orders_by_all(use.select, node):
            waiting += (child for _, child in children(node))
    return False


def _orders_by_all(select: Node, node: Node) -> bool:
    """Returns whether the node is ORDER BY ALL, which parses as a star but refers only to result columns."""
    orders = (order for modifier in select.get("modifiers", ()) for order in modifier.get("orders", ()))
    return node.get("expression") == _ALL and any(order is node for order in orders)


def _find_named_buckets(tree: Node, constants: Constants) -> tuple[str, ...]:
    """Returns the bucket names that the query compares for equality with any column named `bucket`, in any clause."""
    conditions = Conditions(
        constants, lambda node: _BUCKET if node.get("column_names", ("",))[-1].lower() == _BUCKET.name else None
    )
    tests = filter(None, map(conditions.parse_predicate, walk_nodes(tree)))
    values = {span.first.decode(errors="replace") for _, ranges, _ in tests for span in ranges if span.is_point}
    names = sorted(filter(may_be_bucket, values))
    if len(names) > NAMED_MAX:
        raise Failure.TOO_COMPLEX.error(f"the query lists more than {NAMED_MAX} buckets", hint="use LIKE or a join")
    return tuple(names)
