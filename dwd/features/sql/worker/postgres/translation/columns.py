"""Gives the columns of results, of VALUES and of functions in FROM the names and forms that PostgreSQL gives them."""

from __future__ import annotations

from collections import Counter

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tokens import Kind, fold, tokens
from dwd.features.sql.guard.tree import arguments, function_name, nodes
from dwd.features.sql.worker.postgres.translation.context import Context, unsupported
from dwd.features.sql.worker.postgres.translation.literals import typed
from dwd.features.sql.worker.postgres.translation.text_forms import is_whole_row, output
from dwd.features.sql.worker.syntax.expressions import constant, digits_of, fill, literal_of, operands, select
from dwd.features.sql.worker.syntax.scopes import first_select, has_star, name_of, sort_keys

SET_FUNCTIONS = frozenset(
    {f"{kind}_array_elements{text}" for kind in ("json", "jsonb") for text in ("", "_text")}
    | {"json_object_keys", "regexp_matches", "regexp_split_to_table"}
)
"""They may stand in FROM, where they become unnest."""
_UNNAMED = "?column?"
_TYPES = {"int": "int4", "integer": "int4", "bigint": "int8", "smallint": "int2", "boolean": "bool", "real": "float4"}
_TYPES |= {"float": "float8", "double": "float8", "decimal": "numeric", "char": "bpchar", "character": "bpchar"}
_FUNCTIONS = {"count_star": "count", "trim": "btrim"}
_AS_WRITTEN = frozenset({"extract", "percentile_cont", "percentile_disc", "coalesce", "grouping", "exists", "array"})
_OF_JSON_EACH = frozenset({"type", "atom", "id", "parent", "fullkey", "path", "rowid"})


class ColumnNames:
    """It reads the tree before the translation changes the expressions."""

    def __init__(self, context: Context, text: str) -> None:
        self._context = context
        found = list(tokens(text))
        self._quoted = {one.text[1:-1].replace('""', '"') for one in found if one.kind is Kind.QUOTED}
        self._words = {one.name for one in found}

    def assign(self) -> None:
        for node, _ in self._context.scopes.order:
            if "class" in node:
                continue
            for field in node.keys() & {"column_name_alias", "aliases"}:
                node[field] = list(map(self._folded, node[field]))
            if node.get("type") == "TABLE_FUNCTION":
                self._function(node)
            elif query := node.get("query_node") or node.get("subquery", {}).get("node"):
                self._select(first_select(query), is_result=False)
        self._select(first_select(self._context.tree), is_result=True)

    def _select(self, query: Node, *, is_result: bool) -> None:
        items, source = query["select_list"], query["from_table"]
        if source["type"] == "EXPRESSION_LIST" and source.get("alias") == "valueslist":
            numbers = range(len(source["values"][0]))
            if self._words.isdisjoint(f"col{at}" for at in numbers):
                column = {"class": "COLUMN_REF", "type": "COLUMN_REF", "scope": query["scope"]}
                items[:] = [column | {"column_names": [f"col{at}"], "alias": f"column{at + 1}"} for at in numbers]
        names = [self._folded(one.get("alias") or self._name(one)[0]) for one in items]
        query["postgres_names"] = ["" if has_star(one) else name for one, name in zip(items, names, strict=True)]
        counts, aliases = Counter(names), {fold(one.get("alias", "")) for one in items}
        with_star = any(one["class"] == "STAR" for one in items)
        for at, (item, name) in enumerate(zip(items, names, strict=True)):
            # In a subquery, a new name must neither hide a column nor replace one such as "count_star()" that is used.
            is_free = not any("(" in one for one in self._quoted)
            is_taken = name in aliases or (with_star and not is_result)
            hides_column = is_taken and any(one.get("column_names") == [name] for one in nodes(item))
            keeps_name = item["class"] == "COLUMN_REF" or hides_column or has_star(item)
            if "alias" in item or (not keeps_name and is_result):
                item["alias"] = name
            elif not keeps_name and is_free:
                item["alias"] = name if counts[name] == 1 else f"{name}#{at}"

    def _function(self, table: Node) -> None:
        name = function_name(table["function"])
        if name in SET_FUNCTIONS and "column_name_alias" not in table:
            is_value = "elements" in name and ("value" in self._words or "alias" not in table)
            table.setdefault("alias", name)
            table["column_name_alias"] = ["value" if is_value else table["alias"]]
        table["has_two_columns"] = name == "json_each" and self._words.isdisjoint(_OF_JSON_EACH)

    def _name(self, node: Node) -> tuple[str, bool]:
        """Returns the name, and whether a cast keeps it."""
        word, kind = self._context.first_word(node), node["type"]
        if kind == "OPERATOR_CAST" and word != "date":
            name, is_kept = self._name(node["child"])
            return (name, True) if is_kept else (self._type_name(node["type_expr"]), False)
        if kind == "CASE_EXPR":
            name, is_kept = self._name(node["else_expr"])
            return (name, True) if is_kept else ("case", False)
        if kind in {"ARRAY_EXTRACT", "ARRAY_SLICE", "COLLATE"}:
            return self._name(next(operands(node)))
        if node.get("subquery_type") == "SCALAR" and word != "array":
            item = first_select(node["subquery"]["node"])["select_list"][0]
            return name_of(item) or self._name(item)[0], True
        name = self._own_name(node, word)
        return name or _UNNAMED, (bool(name) and name not in {"interval", "date"}) or kind == "COLUMN_REF"

    def _own_name(self, node: Node, word: str) -> str:
        name, kind = fold(node.get("function_name", "")), node["type"]
        if kind == "STRUCT_EXTRACT":
            return str(self._context.value(node["children"][1]))
        if node.get("is_operator") or (name in {"regexp_matches", "regexp_full_match", "contains"} and word != name):
            return ""
        if name:
            is_written = name != "timezone" and (word in _AS_WRITTEN or word == "interval")
            return word if is_written else _FUNCTIONS.get(name, name)
        is_call = kind in {"OPERATOR_COALESCE", "GROUPING_FUNCTION", "ARRAY_CONSTRUCTOR", "OPERATOR_CAST"}
        return word if is_call or node.get("subquery_type") in {"EXISTS", "SCALAR"} else name_of(node)

    def _type_name(self, kind: Node) -> str:
        if kind["type_name"] == "list":
            return self._type_name(kind["children"][0])
        word = self._context.first_word(kind) or fold(kind["type_name"])
        words = self._context.spelling(kind).lower().replace("(", " ").split()
        if word == "float" and (bits := "".join(filter(str.isdecimal, "".join(words))))[:3] and int(bits[:3]) <= 24:
            return "float4"
        return "varchar" if "varying" in words else f"{word}tz" if "with" in words else _TYPES.get(word, word)

    def _folded(self, name: str) -> str:
        return name if name in self._quoted else fold(name)


def table_function(_: Context, table: Node) -> Node | None:
    """PostgreSQL's json_each has two columns. A query that names one of DuckDB's further columns gets them all."""
    if not table.get("has_two_columns") or arguments(table["function"])[1:]:
        return None
    query = select(fill("key"), fill("value"), from_table={"type": "TABLE_FUNCTION", "function": table["function"]})
    names = table.get("column_name_alias", [])
    return {"type": "SUBQUERY", "alias": "json_each", "column_name_alias": names, "subquery": {"node": query}}


def set_operation(context: Context, node: Node) -> None:
    """An untyped string takes the type of its column in the other queries. DuckDB would make the column text."""
    lists = [first_select(one)["select_list"] for one in node["children"]]
    if "NAME" in node["setop_type"] or any(has_star(item) for items in lists for item in items):
        return
    for at, column in enumerate(zip(*lists, strict=False)):
        others = (context.type_of(one) for one in column if not context.is_untyped(one))
        if any(map(context.is_untyped, column)) and (kind := next(filter(None, others), "VARCHAR")) != "VARCHAR":
            for items, item in zip(lists, column, strict=True):
                # A label such as 'total' is an error in PostgreSQL, and keeps working here.
                if context.is_untyped(item) and str(context.value(item)).lstrip("+-")[:1].isdigit():
                    items[at] = typed(context, item, kind) | {"alias": item.get("alias", "")}


def recursive_query(context: Context, node: Node) -> None:
    """DuckDB would round the values of each step to the scale of the first row."""
    for first, step in zip(*(first_select(node[side])["select_list"] for side in ("left", "right")), strict=False):
        if has_star(first) or has_star(step):
            return
        start, later = context.type_of(first), context.type_of(step)
        has_more = later in {"FLOAT", "DOUBLE"} or digits_of(later)[1] > digits_of(start)[1]
        if has_more and context.kind(first) in {"int", "decimal"}:
            hint = "cast the column in both parts to one type, such as numeric(38, 6) or float8"
            raise unsupported("a recursive query whose steps add decimals", hint)


def format_result(context: Context) -> None:
    """Pads char(n), and writes a row as text."""
    query = context.tree
    for at, item in enumerate(query.get("select_list", ())):
        bare, name = item | {"alias": ""}, {"alias": name_of(item)}
        if length := context.scopes.definition(item).get("padded_to"):
            query["select_list"][at] = fill("rpad($1, $2, ' ')", bare, constant(length)) | name
        elif function_name(item) == "row" or is_whole_row(context, item):
            if any(
                name_of(one) == name_of(item) or literal_of(one, "INTEGER") == str(at + 1) for one in sort_keys(query)
            ):
                raise unsupported("sorting by a column that is a row", "sort by its fields")
            query["select_list"][at] = output(context, bare) | name
