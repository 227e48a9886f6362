"""Gives translation rules access to an expression's PostgreSQL type, value and source text.

A translation rule is a function that rewrites one PostgreSQL expression, so that DuckDB computes the same result.
"""

import re
from collections.abc import Callable, Mapping
from functools import cached_property
from typing import LiteralString

import duckdb

from dwd.base.errors import DwError
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import Value
from dwd.features.sql.guard.checked import Checked, Node
from dwd.features.sql.guard.tokens import fold_case
from dwd.features.sql.guard.tree import arguments, function_name, walk_nodes
from dwd.features.sql.postgres.core.types import type_of
from dwd.features.sql.worker.syntax.expressions import constant, fill, literal_of
from dwd.features.sql.worker.syntax.inference import INTEGERS, TypedTree
from dwd.features.sql.worker.syntax.scopes import Place, Scope, alias_of, group_keys, tables_of

type Rules = Mapping[str, Callable[..., Node | None]]
"""Translation rules for function calls, keyed by signatures such as "round trunc(int|decimal, _)".

The first rule whose signature matches is applied. A signature lists function names, and then the type category of each
argument. `_` matches any type, `?` makes an argument optional, and `...` allows any further arguments.

A rule takes the context and the arguments. It returns the replacement, or None to leave the call unchanged.
"""

_KINDS = dict.fromkeys(("int2", "int4", "int8"), "int") | {"float4": "real", "float8": "float", "numeric": "decimal"}
KEEPS_KIND = re.compile(
    r"[-+*%^@]|//?|abs|mod|sum|min|max|greatest|least|nullif|lag|lead|(first|last)_value|round|trunc|floor|ceil(ing)?"
    r"|sqrt|ln|log|exp|pow(er)?"
)
STATISTICS = re.compile(r"avg|variance|stddev|(var|stddev)_(pop|samp)")
_MAKES_NUMERIC = re.compile(r"[/^]|sqrt|ln|log|exp|pow(er)?|date_part")
_GIVES_INT4 = re.compile(r"(\w+_)?length|strlen|strpos|position|cardinality|generate_series|ntile")
_GIVES_JSON = re.compile(r"~/?>|(to_)?jsonb\w*")
_WORD = re.compile(rb"\w*")


class Context(TypedTree):
    def __init__(self, connection: duckdb.DuckDBPyConnection, checked: Checked) -> None:
        super().__init__(connection=connection, checked=checked)
        self._source = checked.text.encode()
        self._parameters = max((int(name) for name in checked.parameters if name.isdecimal()), default=0)
        self._names = (*checked.parameters, *checked.values)  # SHOW TABLES has a value of its own
        self._derived_names: dict[Value, str] = {}
        self.node: Node = {}
        """The node that is being translated."""
        self.place = Place()
        self.reads_catalogue = bool(checked.relations)
        names = {node.get("function_name", "").lower() for node, _ in self.scopes.order}
        self.may_have_numerics = any(_MAKES_NUMERIC.fullmatch(name) or STATISTICS.fullmatch(name) for name in names)
        """Whether the query may compute a `numeric` that DuckDB holds as a DOUBLE, such as a quotient.

        If false, rules can skip the DuckDB type lookups that detect such values.
        """
        self.macros: set[str] = set()
        """The names of the macros that are defined so far."""
        self.is_grouped = any(node.get("group_expressions") for node, _ in self.scopes.order)
        self.is_grouped_by_json = any(
            _GIVES_JSON.fullmatch(key.get("type_expr", {}).get("type_name", "").lower() or function_name(key))
            for node, _ in self.scopes.order
            for key in group_keys(node)
        )

    def kind(self, node: Node) -> str:
        """Returns the PostgreSQL type category, such as "int", "float", "text", "date" or "array", or "" if unknown.

        "decimal" is a `numeric` that DuckDB holds exactly, and "numeric" is one that it holds as a DOUBLE.
        """
        if "postgres_kind" not in node:
            name = self.type_of(node)
            kind = kind_of(name)
            if name in INTEGERS or kind in {"float", "json"}:
                origin = self.scopes.find_definition(node)
                kind = origin.get("postgres_kind") or self._derive_kind(origin, kind)
                if united := self.scopes.find_union_peers(node):
                    kinds = {"*" if item["class"] == "STAR" else self.kind(item) for item in (origin, *united)}
                    kind = "int" if kinds - {""} == {"int"} else kind
                    kind = next((item for item in ("float", "real", "numeric", "decimal") if item in kinds), kind)
                kind = "float" if name == "DOUBLE" and kind not in {"numeric", "float"} else kind
            node["postgres_kind"] = kind
        return str(node["postgres_kind"])

    def _derive_kind(self, node: Node, kind: str) -> str:
        name = node.get("function_name", "").lower()
        given = arguments(node) if KEEPS_KIND.fullmatch(name) or STATISTICS.fullmatch(name) else branches(node)
        kinds = {self.kind(operand) for operand in given} - {"", "text"}
        if not kinds or not kinds <= {"int", "decimal", "numeric"}:
            return "float" if "float" in kinds else kind
        if kind == "float":
            return "numeric" if kinds != {"int"} or STATISTICS.fullmatch(name) else kind
        return "int" if kinds == {"int"} and (name != "sum" or self._is_int4(given[0])) else "decimal"

    def _is_int4(self, node: Node) -> bool:
        origin = self.scopes.find_definition(node)
        name = origin.get("function_name", "")
        if given := arguments(origin) if name != "sum" and KEEPS_KIND.fullmatch(name) else branches(origin):
            return all(self.kind(operand) in {"date", ""} or self._is_int4(operand) for operand in given)
        return type_of(self.type_of(node)).name in {"int2", "int4"} or bool(_GIVES_INT4.fullmatch(name))

    def is_jsonb(self, node: Node) -> bool:
        """Returns whether a rule has marked the expression as `jsonb`. It does not ask DuckDB for the type."""
        return self.scopes.find_definition(node).get("postgres_kind") == "jsonb"

    def value(self, node: Node) -> Value:
        """Returns the value of a string literal or of a parameter."""
        return self.values[node["identifier"]] if "identifier" in node else literal_of(node, "STRING")

    def is_untyped(self, node: Node) -> bool:
        """Returns whether the node is a string that takes its type from its context."""
        return isinstance(self.value(node), str)

    def is_null(self, node: Node) -> bool:
        """Returns whether the expression is known to be NULL.

        While a statement is only being described, its parameters have no values yet and count as NULL.
        """
        if node["class"] == "CAST":
            return self.is_null(node["child"])
        if function_name(node) == "||":
            return any(map(self.is_null, arguments(node)))
        return self.value(node) is None if "identifier" in node else literal_of(node, "NULL_LITERAL") is not None

    def constant_text(self, node: Node) -> str | None:
        """Returns the value of a string that is known before the query runs."""
        if node["class"] == "CAST" and node["type_expr"]["type_name"].lower() in {"varchar", "text"}:
            return self.constant_text(node["child"])
        if function_name(node) in {"||", "concat"}:
            parts = list(map(self.constant_text, arguments(node)))
            return None if None in parts else "".join(map(str, parts))
        return value if isinstance(value := self.value(node), str) else None

    def required_text(self, node: Node, what: str) -> str | None:
        """Returns a constant string's value, or None for NULL. Rejects strings that are computed from rows."""
        if (text := self.constant_text(node)) is None and not self.is_null(node):
            raise unsupported_error(f"a computed {what}", "write it as a literal, or send it as a parameter")
        return text

    def make_string(self, text: str | None, origin: Node) -> Node:
        """Returns a node for a string that was derived from `origin`.

        If `origin` contains a parameter, the result is a parameter too, and never a literal.
        """
        if text is None or not any("identifier" in part for part in walk_nodes(origin)):
            return constant(text)
        return origin if self.value(origin) == text else self.make_parameter(text)

    def make_parameter(self, value: Value) -> Node:
        """Returns a parameter node for `value`. Equal values share a parameter, so GROUP BY expressions still match."""
        if value not in self._derived_names:
            number = self._parameters + len(self._derived_names) + 1
            name = str(number) if self._parameters else f"{max(self._names, key=len)}_{number}"
            self._derived_names[value], self.values[name] = name, value
        name = self._derived_names[value]
        return {"class": "PARAMETER", "type": "VALUE_PARAMETER", "identifier": name}

    def source_text(self, node: Node) -> str:
        """Returns a node's text as the caller wrote it.

        The syntax tree loses some differences, such as that between `char` and `varchar`.
        """
        start = node.get("query_location", len(self._source))
        return self._source[start : start + node.get("query_location_length", 0)].decode(errors="ignore")

    def first_word(self, node: Node) -> str:
        match = _WORD.match(self._source, node.get("query_location", len(self._source)))
        return match[0].decode().lower() if match else ""

    def is_aggregate(self, node: Node) -> bool:
        """Returns whether the node is an aggregate call. Window functions do not count."""
        is_call = node.get("class") == "FUNCTION" and not node.get("is_operator")
        return is_call and fold_case(node["function_name"]) in self._aggregate_names

    @cached_property
    def _aggregate_names(self) -> set[str]:
        sql = """SELECT DISTINCT function_name FROM duckdb_functions()
            WHERE function_type = 'aggregate' OR regexp_matches(macro_definition, '(^|\\W)(sum|avg|string_agg)\\(')"""
        return {name for (name,) in self.connection.execute(sql).fetchall()}

    def is_filter(self) -> bool:
        """Returns whether the current node is in a filter condition, where NULL and false have the same effect."""
        in_condition = self.place.clause in {"where_clause", "condition", "having"}
        return in_condition and all(parent["class"] == "CONJUNCTION" for parent in self.place.parents)


def table_of(context: Context, scope: Scope, use: Node) -> Node:
    """Returns the table in `scope` that the column reference `use` belongs to, or an empty node."""
    *qualifier, name = map(fold_case, use["column_names"][-2:])
    for table in tables_of(scope.source):
        if qualifier in ([], [fold_case(alias_of(table))]):
            columns = context.columns(scope, table)
            if not columns and scope.source and alias_of(table):  # a lateral subquery binds only beside the others
                columns = context.columns(scope, scope.source, alias_of(table))
            if name in map(fold_case, columns):
                return table
    return {}


def branches(node: Node) -> list[Node]:
    """Returns the expressions among which CASE or COALESCE chooses."""
    if node["class"] == "CASE":
        return [*(check["then_expr"] for check in node["case_checks"]), node["else_expr"]]
    return node["children"] if node["type"] == "OPERATOR_COALESCE" else []


def template_rule(sql: LiteralString) -> Callable[..., Node]:
    """Returns a rule that substitutes its arguments for $1, $2 and so on in `sql`."""
    return lambda _, *given: fill(sql, *given)


def kind_of(name: str) -> str:
    if name.endswith("]"):
        return "array"
    kind = type_of(name).name
    if kind in {"text", "json"} and name != "JSON" and not name.startswith("VARCHAR"):
        return name.partition("(")[0].lower()
    return _KINDS.get(kind, kind)


def as_kind(kind: str, node: Node) -> Node:
    """Returns the node annotated with its PostgreSQL type, for cases where DuckDB's type does not show it."""
    return node | {"postgres_kind": kind}


def unsupported_error(what: str, hint: str) -> DwError:
    return Failure.NOT_SUPPORTED.error(f"{what} is not supported on the PostgreSQL port", hint=hint)
