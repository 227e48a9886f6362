"""Parses and evaluates CEL with resource limits. This module is slow to load, so it is imported on first use.

An evaluation has a cost budget, called fuel. Each syntax tree node uses fuel, and each operand uses fuel in proportion
to its size. This bounds both time and memory. Unlike a timeout, the budget gives the same result on every cluster node.

Hazard: the CEL library has two behaviors that could exhaust memory, and this module disables both. It delegates
operators to Python, which accepts `'a' * 9999999999`. It also quotes errors inside errors, which doubles their length
each time.
"""

import operator
from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache
from typing import Any

import re2
from celpy import celtypes
from celpy.adapter import json_to_cel
from celpy.celparser import CELParseError, CELParser
from celpy.evaluation import Activation, CELEvalError, Evaluator, base_functions

from dwd.base.errors import InvalidArgument
from dwd.base.units import format_bytes
from dwd.features.runbooks.core.yield_hook import YIELD_HOOK

CHARACTERS_MAX = 1_000
BACKSLASHES_MAX = 12
"""The most backslashes in an expression.

Each backslash doubles the time that the CEL library's regex takes on an unterminated string.
"""
DEPTH_MAX = 130
FUEL = 200_000
ERROR_FUEL = 200
YIELD_FUEL = 200
PATTERN_BYTES_MAX = 128 * 1024
"""The memory limit of a compiled regex. By default the library allows 8 MiB each, and caches 128 of them."""
MATCHED_CHARACTERS_MAX = 8 * 1024
CHARACTERS_A_FUEL = 16
MACROS = frozenset({"all", "exists", "exists_one", "filter", "map"})
FUNCTIONS = frozenset(
    {"contains", "double", "endsWith", "has", "human_bytes", "int", "matches", "size", "startsWith", "string"}
)


@lru_cache(maxsize=256)
def references(text: str) -> frozenset[tuple[str, str]]:
    """Returns a (variable, field) pair for each use of a free variable. Raises InvalidArgument.

    For example, `params.node` gives ("params", "node"), and `item` gives ("item", "").
    """
    return frozenset(_find_references(_parse(text), frozenset(), 0))


def evaluate(text: str, variables: Mapping[str, Any]) -> Any:
    """Evaluates the expression to a JSON value. Raises InvalidArgument."""
    try:
        values = {name: json_to_cel(value) for name, value in variables.items()}
        return _to_json_value(_Metered(_parse(text), Activation(functions=_CUSTOM_FUNCTIONS), _Fuel()).evaluate(values))
    except Exception as error:  # noqa: BLE001 - the library lets through whatever Python's operators raise
        raise _build_error(f"cannot evaluate `{text[:80]}`: {_describe_error(error)}") from None


class _Fuel:
    def __init__(self) -> None:
        self._left = FUEL

    def burn(self, fuel: int) -> None:
        """Deducts `fuel` from the evaluation's cost budget. Raises RuntimeError once the budget is exceeded."""
        if self._left % YIELD_FUEL < fuel:
            YIELD_HOOK.get()()
        self._left -= fuel
        if self._left < 0:
            raise RuntimeError("time or memory limit exceeded")

    def charge_for_size(self, value: object) -> None:
        self.burn(1 + len(value) // CHARACTERS_A_FUEL if isinstance(value, str | bytes) else 1)
        if isinstance(value, list | tuple | dict):
            for part in value.items() if isinstance(value, dict) else value:
                self.charge_for_size(part)


class _Metered(Evaluator):
    def __init__(self, ast: Any, activation: Activation, tank: _Fuel) -> None:
        super().__init__(ast, activation)
        self._tank = tank

    def sub_evaluator(self, ast: Any) -> Evaluator:
        """Returns an evaluator for a subexpression. Both evaluators share one cost budget."""
        return _Metered(ast, self.activation, self._tank)

    def build_ss_macro_eval(self, child: Any) -> Callable[[Any], Any]:
        """Returns the predicate of an `all` or `exists` macro. It raises TypeError for a non-boolean result."""
        inner = self.build_macro_eval(child)

        def evaluate_predicate(item: Any) -> Any:
            verdict = inner(item)
            if not isinstance(verdict, bool | celtypes.BoolType):
                raise TypeError("all and exists require a boolean condition")
            return celtypes.BoolType(verdict)

        return evaluate_predicate

    def _visit_tree(self, tree: Any) -> Any:
        """Evaluates a syntax tree node, and charges its cost to the budget."""
        self._tank.burn(1)
        value = super()._visit_tree(tree)
        if isinstance(value, CELEvalError):
            self._tank.burn(ERROR_FUEL)
            return CELEvalError(_describe_error(value))
        if tree.data == "unary":
            self._tank.charge_for_size(value)
        elif tree.data == "member" and isinstance(value, str | list):
            self._tank.burn(len(value) // CHARACTERS_A_FUEL)
        return celtypes.BoolType(value) if isinstance(value, bool) else value


@lru_cache(maxsize=256)
def _parse(text: str) -> Any:
    if len(text) > CHARACTERS_MAX or text.count("\\") > BACKSLASHES_MAX:
        raise _build_error(
            f"an expression can have at most {CHARACTERS_MAX} characters and {BACKSLASHES_MAX} backslashes"
        )
    YIELD_HOOK.get()()
    try:
        return CELParser().parse(text)
    except CELParseError as error:
        raise _build_error(f"invalid CEL expression at character {error.column or 1}") from None


def _find_references(tree: Any, bound: frozenset[str], depth: int) -> Iterator[tuple[str, str]]:
    if depth > DEPTH_MAX:
        raise _build_error("the expression is nested too deeply")
    children = [child for child in tree.children if not isinstance(child, str)]
    word = next((str(child) for child in tree.children if isinstance(child, str)), "")
    if tree.data in {"dot_ident", "dot_ident_arg", "member_object"}:
        raise _build_error("packages and messages are not supported in expressions")
    if name := _get_identifier(children[0] if tree.data == "member_dot" else tree):
        if name not in bound:
            yield name, word if tree.data == "member_dot" else ""
    elif tree.data == "member_dot_arg" and word in MACROS:
        arguments = children[1].children if children[1:] else []
        if len(arguments) != 2 or not _get_identifier(arguments[0]):
            raise _build_error(f"{word} takes a name and an expression")
        yield from _find_references(children[0], bound, depth + 1)
        yield from _find_references(arguments[1], bound | {_get_identifier(arguments[0])}, depth + 1)
    elif tree.data in {"member_dot_arg", "ident_arg"} and word not in FUNCTIONS:
        raise _build_error(f"unknown function {word}")
    else:
        for child in children:
            yield from _find_references(child, bound, depth + 1)


def _get_identifier(tree: Any) -> str:
    """Returns the identifier if the tree consists of just one, and "" otherwise."""
    while not isinstance(tree, str) and len(tree.children) == 1 and tree.data != "list_lit":
        if tree.data == "ident":
            return str(tree.children[0])
        tree = tree.children[0]
    return ""


def _to_json_value(value: Any) -> Any:
    if value is None:
        return None
    if isinstance(value, bool | celtypes.BoolType):
        return bool(value)
    if isinstance(value, list):
        return [_to_json_value(item) for item in value]
    if isinstance(value, dict):
        return {str(key): _to_json_value(item) for key, item in value.items()}
    if isinstance(value, str):
        return value.encode().decode()
    if isinstance(value, int | float):
        return int(value) if isinstance(value, int) else float(value)
    raise TypeError("the result cannot be represented in JSON")


def _restrict_to_numbers(operation: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    def apply(left: Any, right: Any) -> Any:
        if not all(isinstance(operand, int | float | CELEvalError) for operand in (left, right)):
            raise TypeError("no such overload")
        return operation(left, right)

    return apply


def _allow_null(name: str, of_null: Callable[[Any, Any], bool]) -> Callable[[Any, Any], Any]:
    """Wraps a comparison operator so that any value can be compared with null, as the CEL specification requires."""

    def apply(left: Any, right: Any) -> Any:
        if (left is None or right is None) and not any(isinstance(side, CELEvalError) for side in (left, right)):
            return of_null(left, right)
        return base_functions[name](left, right)

    return apply


def _matches(text: str, pattern: str) -> Any:
    if max(len(text), len(pattern)) > MATCHED_CHARACTERS_MAX:
        raise RuntimeError(f"matches accepts at most {MATCHED_CHARACTERS_MAX} characters")
    YIELD_HOOK.get()()
    options = re2.Options()
    options.max_mem, options.log_errors, options.never_capture = PATTERN_BYTES_MAX, False, True
    return celtypes.BoolType(re2.search(str(pattern), str(text), options) is not None)


def _describe_error(error: Exception) -> str:
    return str(error.args[0] if error.args else type(error).__name__)[:160]


def _build_error(message: str) -> InvalidArgument:
    return InvalidArgument("runbook.expression", message)


_CUSTOM_FUNCTIONS: dict[str, Any] = {
    "_==_": _allow_null("_==_", operator.is_),
    "_!=_": _allow_null("_!=_", operator.is_not),
    "_*_": _restrict_to_numbers(operator.mul),
    "_%_": _restrict_to_numbers(operator.mod),
    "matches": _matches,
    "human_bytes": lambda count: celtypes.StringType(format_bytes(int(count))),
}
