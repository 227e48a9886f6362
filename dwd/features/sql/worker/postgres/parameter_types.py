"""Infers the types of parameters that a client left untyped. Drivers such as asyncpg need them to encode values.

As in PostgreSQL, a parameter gets the type to which it is cast. Otherwise it gets the type of the expression with which
it is compared or combined. A function argument gets the first type in `_COMMON` that the function accepts.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace

from dwd.features.sql.core.statements import Dialect, Mode
from dwd.features.sql.guard.checked import Checked, Node
from dwd.features.sql.guard.edits import Edit, apply_edits, original_index
from dwd.features.sql.guard.tokens import Kind, tokenize
from dwd.features.sql.guard.tree import arguments, function_name, walk_nodes
from dwd.features.sql.postgres.core.settings import infers_types
from dwd.features.sql.postgres.core.types import BY_NAME, JSON, TEXT, PgType, type_of
from dwd.features.sql.worker.query import Query
from dwd.features.sql.worker.syntax.expressions import cast, constant, map_tree, operands
from dwd.features.sql.worker.syntax.inference import TypedTree

_COMMON = tuple(BY_NAME[name] for name in ("text", "float8", "int8", "int4", "timestamptz", "interval", "_text"))
_SAME_TYPE = frozenset({"+", "-", "*", "/", "//", "%", "greatest", "least", "nullif", "mod", "list_value"})
_OWN_CASTS = frozenset({"oid", "jsonb"})
"""Types that DuckDB lacks or maps to other types."""
_FLOAT = re.compile(rb"float\b", re.IGNORECASE)
"""Matches the type name `float`, which means double precision in PostgreSQL."""

type _Position = Callable[[int], int]
type _Hint = tuple[Node, Node | PgType, bool]
"""Evidence for a parameter's type, as a tuple of three items.

The first is a node that may be a parameter. The second is a type, or an expression that has that type. The third is
True if the parameter is an array with elements of that type.
"""


def infer_parameter_types(query: Query, checked: Checked) -> dict[str, PgType]:
    """Infers parameter types for a PostgreSQL Describe request. Parameters that remain text are omitted."""
    statement = query.statement
    declared = {str(number) for number, oid in enumerate(statement.parameter_oids, 1) if oid}
    wanted = set(checked.parameters) - statement.parameters.keys() - declared
    if not wanted or (statement.dialect, statement.mode) != (Dialect.POSTGRES, Mode.DESCRIBE):
        return {}
    infers = statement.semantics is Dialect.POSTGRES and infers_types(statement.settings)
    # asyncpg's own lookup of types passes a list, whatever the program around it does.
    if not infers and "typeinfo_tree" not in statement.text:
        return {}
    inference = _Inference(TypedTree(query.connection, checked), wanted, checked.text.encode())
    return {name: kind for name, kind in inference.infer_types().items() if kind is not TEXT}


def cast_parameters(checked: Checked, position: _Position, types: Mapping[str, PgType]) -> tuple[Checked, _Position]:
    """Casts each parameter to its type, so that Describe reports the column types that execution will return."""
    targets = {name: kind.duckdb.replace("FLOAT", "REAL") for name, kind in types.items()}
    edits = [
        Edit(token.start, token.end, f"({token.text}::{targets[token.text[1:]]})")
        for token in tokenize(checked.text)
        if token.kind is Kind.PARAMETER and token.text[1:] in types
    ]
    text = apply_edits(checked.text, edits)
    return replace(checked, text=text), lambda offset: position(
        len(checked.text[: original_index(text, edits, offset)].encode())
    )


class _Inference:
    def __init__(self, tree: TypedTree, wanted: set[str], text: bytes) -> None:
        self._tree, self._wanted, self._text = tree, wanted, text
        self._types: dict[str, PgType] = {}

    def infer_types(self) -> dict[str, PgType]:
        order = sorted(self._tree.scopes.order, key=lambda entry: entry[0].get("class") != "CAST")
        for node, place in order:
            for use, source, is_array in _find_type_hints(node):
                if self._is_untyped(use) and (kind := self._resolve_type(source)):
                    kind = BY_NAME.get(f"_{kind.name}", TEXT) if is_array else kind
                    if function_name(node) not in _SAME_TYPE or self._binds_with_type(use, kind, node, place.parents):
                        self._types[use["identifier"]] = kind
        for node, place in order:
            for use in filter(self._is_untyped, operands(node) if "function_name" in node else ()):
                fitting = (kind for kind in _COMMON if self._binds_with_type(use, kind, node, place.parents))
                self._types[use["identifier"]] = next(fitting, TEXT)
        return self._types

    def _is_untyped(self, node: Node) -> bool:
        return _is_parameter(node) and node["identifier"] in self._wanted and node["identifier"] not in self._types

    def _resolve_type(self, source: Node | PgType) -> PgType | None:
        if isinstance(source, PgType):
            return source
        name = self._type_of(source, self._types)
        written = (
            part["query_location"] for part in walk_nodes(source.get("type_expr", {})) if "query_location" in part
        )
        if name.startswith("FLOAT") and any(_FLOAT.match(self._text, offset) for offset in written):
            name = name.replace("FLOAT", "DOUBLE")
        kind = type_of(name) if name else None
        return TEXT if kind is JSON and name != JSON.duckdb else kind

    def _binds_with_type(self, use: Node, kind: PgType, call: Node, parents: tuple[Node, ...]) -> bool:
        """Returns whether DuckDB accepts `call` if the parameter `use` has the type `kind`.

        If the call is a subtraction inside a comparison, DuckDB must accept the whole comparison. For example, only an
        interval fits in `modified > now() - $1`.
        """
        around = (parent for parent in parents[-1:] if parent["class"] in {"COMPARISON", "BETWEEN"})
        node = next((parent for parent in around if function_name(call) == "-"), call)
        return bool(self._type_of(node, {**self._types, use["identifier"]: kind}))

    def _type_of(self, node: Node, types: Mapping[str, PgType]) -> str:
        def to_typed_constant(part: Node) -> Node | None:
            kind = types.get(part.get("identifier", ""))
            # Some functions refuse NULL while they are bound, such as round() for its digits.
            return cast(constant(1 if kind.category == "N" else None), kind.duckdb) if kind else None

        return self._tree.type_of(map_tree(node, to_typed_constant))


def _find_type_hints(node: Node) -> Iterator[_Hint]:
    kind = node.get("type")
    if kind == "OPERATOR_CAST":
        written = [part.get("type_name", "").lower() for part in walk_nodes(node.get("type_expr", {}))]
        own = next((BY_NAME[name] for name in written if name in _OWN_CASTS), None)
        yield node["child"], own or node, own is not None and "list" in written
    elif kind == "LIMIT_MODIFIER":
        yield from ((node[field], BY_NAME["int8"], False) for field in ("limit", "offset") if field in node)
    elif function_name(node) in {"round", "trunc"}:
        yield from ((digits, BY_NAME["int4"], False) for digits in arguments(node)[1:])
    elif node.get("subquery_type") == "ANY":
        scalar = {field: value for field, value in node.items() if field != "child"}
        yield node["child"], scalar | {"subquery_type": "SCALAR", "comparison_type": "INVALID"}, False
        for selected in node["subquery"]["node"].get("select_list", ()):
            if function_name(selected) == "unnest":
                yield from ((array, node["child"], True) for array in arguments(selected))
    yield from ((condition, BY_NAME["bool"], False) for condition in _find_conditions(node))
    peers = _find_same_type_operands(node)
    are_rows = all(function_name(part) == "row" for part in peers)
    for group in zip(*map(arguments, peers), strict=False) if are_rows else [peers]:
        if peer := next((part for part in group if not _is_parameter(part)), None):
            yield from ((part, peer, False) for part in group)


def _find_conditions(node: Node) -> list[Node]:
    if node.get("class") == "CONJUNCTION" or node.get("type") == "OPERATOR_NOT":
        return list(node["children"])
    return [node[field] for field in ("where_clause", "having", "when_expr", "condition") if field in node]


def _find_same_type_operands(node: Node) -> list[Node]:
    """Returns the operands of a node that must share one type, such as both sides of a comparison."""
    match node.get("class"):
        case "COMPARISON":
            return [node["left"], node["right"]]
        case "BETWEEN":
            return [node["input"], node["lower"], node["upper"]]
        case "CASE":
            return [*(check["then_expr"] for check in node["case_checks"]), node["else_expr"]]
        case "OPERATOR" if node["type"] in {"COMPARE_IN", "COMPARE_NOT_IN", "OPERATOR_COALESCE", "ARRAY_CONSTRUCTOR"}:
            return list(node.get("children", ()))
        case _:
            return arguments(node) if function_name(node) in _SAME_TYPE else []


def _is_parameter(node: Node) -> bool:
    return node.get("class") == "PARAMETER"
