"""Names and formats columns as PostgreSQL does, in query results, VALUES lists and table functions."""

from collections import Counter

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tokens import Kind, fold_case, tokenize
from dwd.features.sql.guard.tree import arguments, function_name, walk_nodes
from dwd.features.sql.worker.postgres.translation.context import Context, unsupported_error
from dwd.features.sql.worker.postgres.translation.literals import coerce_untyped
from dwd.features.sql.worker.postgres.translation.text_forms import format_as_text, is_whole_row
from dwd.features.sql.worker.syntax.expressions import (
    constant,
    fill,
    get_precision_and_scale,
    literal_of,
    operands,
    select,
)
from dwd.features.sql.worker.syntax.scopes import first_select, has_star, name_of, sort_keys

SET_FUNCTIONS = frozenset(
    {f"{kind}_array_elements{text}" for kind in ("json", "jsonb") for text in ("", "_text")}
    | {"json_object_keys", "regexp_matches", "regexp_split_to_table"}
)
"""Set-returning functions that are allowed in FROM, where they become unnest."""
_UNNAMED = "?column?"
_TYPES = {"int": "int4", "integer": "int4", "bigint": "int8", "smallint": "int2", "boolean": "bool", "real": "float4"}
_TYPES |= {"float": "float8", "double": "float8", "decimal": "numeric", "char": "bpchar", "character": "bpchar"}
_FUNCTIONS = {"count_star": "count", "trim": "btrim"}
_AS_WRITTEN = frozenset({"extract", "percentile_cont", "percentile_disc", "coalesce", "grouping", "exists", "array"})
_OF_JSON_EACH = frozenset({"type", "atom", "id", "parent", "fullkey", "path", "rowid"})


class ColumnNames:
    """Assigns PostgreSQL's column names. It must run before the translation changes the expressions."""

    def __init__(self, context: Context, text: str) -> None:
        self._context = context
        lexemes = list(tokenize(text))
        self._quoted = {token.text[1:-1].replace('""', '"') for token in lexemes if token.kind is Kind.QUOTED}
        self._words = {token.name for token in lexemes}

    def assign(self) -> None:
        for node, _ in self._context.scopes.order:
            if "class" in node:
                continue
            for field in node.keys() & {"column_name_alias", "aliases"}:
                node[field] = list(map(self._fold_unquoted, node[field]))
            if node.get("type") == "TABLE_FUNCTION":
                self._name_table_function_columns(node)
            elif query := node.get("query_node") or node.get("subquery", {}).get("node"):
                self._name_select_list(first_select(query), is_result=False)
        self._name_select_list(first_select(self._context.tree), is_result=True)

    def _name_select_list(self, query: Node, *, is_result: bool) -> None:
        items, source = query["select_list"], query["from_table"]
        if source["type"] == "EXPRESSION_LIST" and source.get("alias") == "valueslist":
            numbers = range(len(source["values"][0]))
            if self._words.isdisjoint(f"col{index}" for index in numbers):
                column = {"class": "COLUMN_REF", "type": "COLUMN_REF", "scope": query["scope"]}
                items[:] = [
                    column | {"column_names": [f"col{index}"], "alias": f"column{index + 1}"} for index in numbers
                ]
        names = [self._fold_unquoted(part.get("alias") or self._derive_name(part)[0]) for part in items]
        query["postgres_names"] = ["" if has_star(part) else name for part, name in zip(items, names, strict=True)]
        counts, aliases = Counter(names), {fold_case(part.get("alias", "")) for part in items}
        with_star = any(part["class"] == "STAR" for part in items)
        for index, (item, name) in enumerate(zip(items, names, strict=True)):
            # In a subquery, a new name must neither hide a column nor replace one such as "count_star()" that is used.
            is_free = not any("(" in part for part in self._quoted)
            is_taken = name in aliases or (with_star and not is_result)
            hides_column = is_taken and any(part.get("column_names") == [name] for part in walk_nodes(item))
            keeps_name = item["class"] == "COLUMN_REF" or hides_column or has_star(item)
            if "alias" in item or (not keeps_name and is_result):
                item["alias"] = name
            elif not keeps_name and is_free:
                item["alias"] = name if counts[name] == 1 else f"{name}#{index}"

    def _name_table_function_columns(self, table: Node) -> None:
        name = function_name(table["function"])
        if name in SET_FUNCTIONS and "column_name_alias" not in table:
            is_value = "elements" in name and ("value" in self._words or "alias" not in table)
            table.setdefault("alias", name)
            table["column_name_alias"] = ["value" if is_value else table["alias"]]
        table["has_two_columns"] = name == "json_each" and self._words.isdisjoint(_OF_JSON_EACH)

    def _derive_name(self, node: Node) -> tuple[str, bool]:
        """Returns PostgreSQL's default column name for an expression, and whether an enclosing cast keeps that name."""
        word, kind = self._context.first_word(node), node["type"]
        if kind == "OPERATOR_CAST" and word != "date":
            name, is_kept = self._derive_name(node["child"])
            return (name, True) if is_kept else (self._type_name(node["type_expr"]), False)
        if kind == "CASE_EXPR":
            name, is_kept = self._derive_name(node["else_expr"])
            return (name, True) if is_kept else ("case", False)
        if kind in {"ARRAY_EXTRACT", "ARRAY_SLICE", "COLLATE"}:
            return self._derive_name(next(operands(node)))
        if node.get("subquery_type") == "SCALAR" and word != "array":
            item = first_select(node["subquery"]["node"])["select_list"][0]
            return name_of(item) or self._derive_name(item)[0], True
        name = self._derive_own_name(node, word)
        return name or _UNNAMED, (bool(name) and name not in {"interval", "date"}) or kind == "COLUMN_REF"

    def _derive_own_name(self, node: Node, word: str) -> str:
        name, kind = fold_case(node.get("function_name", "")), node["type"]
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
        word = self._context.first_word(kind) or fold_case(kind["type_name"])
        words = self._context.source_text(kind).lower().replace("(", " ").split()
        if word == "float" and (bits := "".join(filter(str.isdecimal, "".join(words))))[:3] and int(bits[:3]) <= 24:
            return "float4"
        return "varchar" if "varying" in words else f"{word}tz" if "with" in words else _TYPES.get(word, word)

    def _fold_unquoted(self, name: str) -> str:
        return name if name in self._quoted else fold_case(name)


def translate_table_function(_: Context, table: Node) -> Node | None:
    """Limits json_each to PostgreSQL's two columns, unless the query names one of DuckDB's extra columns."""
    if not table.get("has_two_columns") or arguments(table["function"])[1:]:
        return None
    query = select(fill("key"), fill("value"), from_table={"type": "TABLE_FUNCTION", "function": table["function"]})
    names = table.get("column_name_alias", [])
    return {"type": "SUBQUERY", "alias": "json_each", "column_name_alias": names, "subquery": {"node": query}}


def coerce_set_operation(context: Context, node: Node) -> None:
    """Casts untyped strings in a UNION, INTERSECT or EXCEPT to the type that their column has in the other branches.

    DuckDB would instead convert the whole column to text.
    """
    lists = [first_select(part)["select_list"] for part in node["children"]]
    if "NAME" in node["setop_type"] or any(has_star(item) for items in lists for item in items):
        return
    for index, column in enumerate(zip(*lists, strict=False)):
        others = (context.type_of(part) for part in column if not context.is_untyped(part))
        if any(map(context.is_untyped, column)) and (kind := next(filter(None, others), "VARCHAR")) != "VARCHAR":
            for items, item in zip(lists, column, strict=True):
                # A label such as 'total' is an error in PostgreSQL, and keeps working here.
                if context.is_untyped(item) and str(context.value(item)).lstrip("+-")[:1].isdigit():
                    items[index] = coerce_untyped(context, item, kind) | {"alias": item.get("alias", "")}


def check_recursive_query(context: Context, node: Node) -> None:
    """Rejects a recursive query whose recursive part gives a column more decimals than its initial part does.

    DuckDB would round those values to the scale of the initial part.
    """
    for first, step in zip(*(first_select(node[side])["select_list"] for side in ("left", "right")), strict=False):
        if has_star(first) or has_star(step):
            return
        start, later = context.type_of(first), context.type_of(step)
        has_more = later in {"FLOAT", "DOUBLE"} or get_precision_and_scale(later)[1] > get_precision_and_scale(start)[1]
        if has_more and context.kind(first) in {"int", "decimal"}:
            hint = "cast the column in both parts to one type, such as numeric(38, 6) or float8"
            raise unsupported_error("a recursive query whose steps add decimals", hint)


def format_result(context: Context) -> None:
    """Formats the result columns in place: pads char(n) values, and converts row values to text."""
    query = context.tree
    for index, item in enumerate(query.get("select_list", ())):
        bare, name = item | {"alias": ""}, {"alias": name_of(item)}
        if length := context.scopes.find_definition(item).get("padded_to"):
            query["select_list"][index] = fill("rpad($1, $2, ' ')", bare, constant(length)) | name
        elif function_name(item) == "row" or is_whole_row(context, item):
            if any(
                name_of(key) == name_of(item) or literal_of(key, "INTEGER") == str(index + 1)
                for key in sort_keys(query)
            ):
                raise unsupported_error("sorting by a column that is a row", "sort by its fields")
            query["select_list"][index] = format_as_text(context, bare) | name
