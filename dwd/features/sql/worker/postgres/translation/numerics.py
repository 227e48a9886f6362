"""Keeps rounding errors out of the answers about a `numeric` that DuckDB holds as a DOUBLE, such as a quotient.

Invariant: such a value is a short decimal only if PostgreSQL's is. So 0.29 * 100 is 29. A third times three, which
PostgreSQL may put on either side of 1, is one step away from it. A comparison or a rounding that depends on the side
fails.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.guard.tree import function_name
from dwd.features.sql.worker.postgres.translation.context import Context
from dwd.features.sql.worker.postgres.translation.digits import (
    IS_NEARLY_SHORT,
    PLACES,
    as_double,
    is_product_short,
    may_have_many_digits,
)
from dwd.features.sql.worker.postgres.translation.fingerprints import fingerprint
from dwd.features.sql.worker.postgres.translation.precision import (
    IS_SHORT,
    choices,
    let,
    marked,
    may_be_marked,
    size_of,
)
from dwd.features.sql.worker.syntax.expressions import call, cast, connected, constant, fill

_UNDECIDED: LiteralString = (
    "'#range: the result depends on digits of a numeric quotient, average or power beyond the 15th; "
    "divide last, or first round to more decimals, as in round(round(x, 9), 2)'"
)
TOO_MANY_DIGITS: LiteralString = (
    "'#range: a numeric quotient, average or power has only 15 digits; round to fewer, or cast it to float8'"
)
_NEAREST: LiteralString = "round($1, 13 - floor(log10($2))::INT)"
_IS_EXTREME: LiteralString = "$2 NOT BETWEEN 1e-9::DOUBLE AND 1e36::DOUBLE"
_IS_FAR: LiteralString = f"abs($1 - {_NEAREST}) > $2 * 1e-15::DOUBLE"
_CORRECTED: LiteralString = f"""CASE WHEN {_IS_EXTREME} THEN $1 * (1 + ({IS_SHORT})::INT / 4503599627370496)
    WHEN {_IS_FAR} THEN $1 WHEN $3 THEN {_NEAREST} + 0
    ELSE {_NEAREST} * (1 + 1 / 4503599627370496) + 1e-200::DOUBLE END"""
"""Takes a result, its size, and whether all terms were exact. 1e-200 is the step away from zero."""
_KNOWN_DIGITS: LiteralString = f"""CASE WHEN $2 <= abs($1) * 100 THEN $1
    WHEN $2 > 1e12::DOUBLE AND $2 > abs($1) * 1e13::DOUBLE THEN {_UNDECIDED}::DOUBLE
    WHEN abs($1) < $2 * 4e-15::DOUBLE THEN 0 ELSE round($1, 14 - floor(log10($2))::INT) END"""
_FITS: LiteralString = f"{IS_SHORT} AND $1 = round($1, 13 - floor(log10($2 + 1e-11::DOUBLE))::INT)"
"""Takes a term of a sum and the size of the sum."""
_UNITS: LiteralString = "($1 * $2::DOUBLE + $3::DOUBLE)"
_DECIDED: LiteralString = f"""CASE WHEN abs({_UNITS} - round({_UNITS}))
    >= greatest(abs({_UNITS}) * 2e-15::DOUBLE, least(abs({_UNITS}), 1) * 1e-10::DOUBLE, $5 * $2::DOUBLE) THEN $1
    WHEN $1 <> round($1, least($4, 13 - floor(log10(abs($1) + 1e-11::DOUBLE))::INT)) THEN {_UNDECIDED}::DOUBLE
    ELSE $1 END"""
"""Takes a value, the units of rounding in 1, the fraction at which it changes, its decimals, and the value's error."""
_DECIDED_QUOTIENT: LiteralString = f"""CASE WHEN abs({_UNITS}) < $4::DOUBLE
    OR abs({_UNITS} - round({_UNITS})) > abs({_UNITS}) * 5e-16::DOUBLE THEN $1
    WHEN $1 <> round($1, {PLACES}) THEN {TOO_MANY_DIGITS}::DOUBLE ELSE $1 END"""
"""Its fourth value is the number of units from which a point of change has over 15 digits."""
_OF_DIVISOR: LiteralString = f"CASE WHEN $5 > abs($4) * 1e13::DOUBLE THEN {_UNDECIDED}::DOUBLE ELSE $5 END"
_SIZES: Mapping[str, LiteralString] = {
    "+": "greatest($3, $5)",
    "-": "greatest($3, $5)",
    "%": "greatest($3, $5)",
    "*": "greatest($3 * abs($4), abs($2) * $5)",
    "/": f"greatest($3, abs($1) * {_OF_DIVISOR}) / abs($4)",
    "sqrt": "CASE WHEN $1 = 0 THEN 0 ELSE $3 / $1 END",
    "ln": "greatest(abs($1), $3 / $2)",
    "exp": "$1 * greatest($3, 1)",
    "log": "abs($1) * $3 / $2 + $5 / $4 / abs(ln($2))",
    "pow": f"""CASE WHEN $2 = 0 OR $4 = 0 THEN abs($1)
        WHEN $4 < 1 AND $3 > abs($2) * 1e13::DOUBLE THEN {_UNDECIDED}::DOUBLE
        ELSE abs($1) * greatest(1, abs($4) * $3 / abs($2), $5 * abs(ln(abs($2)))) END""",
}
"""The size of a result. Each takes the result, the first operand and its size, and the last operand and its size."""
_IN_MILLIONTHS: LiteralString = """CASE WHEN greatest(abs($1), abs($2), abs($3)) < 1e6::DOUBLE
    AND $1 = round($1 * 1000000) / 1000000 AND $2 = round($2 * 1000000) / 1000000"""
_QUICK_SUM: LiteralString = f"{_IN_MILLIONTHS} THEN round($3 * 1000000) / 1000000 + 0 ELSE $4 END"
_QUICK: Mapping[str, LiteralString] = {
    "+": _QUICK_SUM,
    "-": _QUICK_SUM,
    "*": f"""{_IN_MILLIONTHS}
        AND (round($1 * 1000000) % 1000000) * (round($2 * 1000000) % 1000000) % 1000000 = 0
        THEN round($3 * 1000000) / 1000000 + 0 ELSE $4 END""",
}
"""Amounts of money need no logarithm. Each takes two operands, their result, and what to do with other numbers."""
_IS_CLOSE: LiteralString = "abs($1 - $2) < abs($1) * 1e-11::DOUBLE + $3 + $4 AND $1 <> $2"
"""Takes two values, and the errors that cancellation has left in them."""


def _origins(context: Context, node: Node) -> Iterator[Node]:
    """Yields the expressions that compute a `numeric`, from behind columns, CASE, min() and the like."""
    if context.may_have_numerics and context.kind(node) == "numeric":
        for origin in (context.scopes.definition(one) for one in (node, *context.scopes.united(node))):
            for one in choices(origin) or [origin]:
                if one is not origin and context.kind(one) == "numeric":
                    yield from _origins(context, one)
                elif context.kind(one) == "numeric" or may_have_many_digits(context, one):
                    yield one


def may_be_inexact(context: Context, node: Node) -> bool:
    """A single quotient or average of exact numbers is the nearest DOUBLE, which compares and rounds rightly."""
    origins = (one for one in _origins(context, node) if context.kind(one) == "numeric")
    return any(one["class"] != "CONSTANT" and function_name(one) not in {"/", "avg"} for one in origins)


def may_lose_digits(context: Context, node: Node) -> bool:
    """Returns whether a `numeric` may be an exact number with many digits, as in coalesce(a / b, nanoseconds)."""
    return any(context.kind(one) != "numeric" for one in _origins(context, node))


def needs_check(context: Context, node: Node) -> bool:
    """Returns whether two values of the expression can be too close to be told apart."""
    is_checked = context.checks_quotients and any(_origins(context, node))
    return is_checked or may_be_inexact(context, node) or may_lose_digits(context, node)


def note_compared(context: Context, *compared: Node) -> bool:
    """Notes that the query sorts or matches by these values, and returns whether that needs a check."""
    context.compares_quotients |= context.may_have_numerics and "numeric" in map(context.kind, compared)
    origins = (each for one in compared for each in _origins(context, one))
    context.compared_quotients.update(one["identity"] for one in origins if "identity" in one)
    return any(needs_check(context, one) for one in compared)


def computed(context: Context, name: str, *given: Node) -> Node:
    """Returns the result of an operator or a function of one or two numbers, without the rounding error."""
    may_cancel = name in {"+", "-", "%", "pow", "ln", "exp"} or any(may_be_marked(context, one) for one in given)
    are_equal = []
    if name == "-" and all(context.kind(one) == "numeric" and not may_be_inexact(context, one) for one in given):
        are_equal = [fill("$1 = $2", *(fingerprint(context, one, ungrouped=context.is_ungrouped()) for one in given))]

    def result(*variables: Node) -> Node:
        terms = variables[: len(given)]
        value = call(name, *terms) | {"is_operator": not name.isalpha()}
        is_exact = _is_exact(name, value, terms)
        if are_equal:
            is_exact = fill("$1 = 0 AND $2 OR $3", value, variables[-1], is_exact)
        if not may_cancel:
            return fill(_CORRECTED, value, call("abs", value), is_exact)
        sizes = [size_from(context, *pair) for pair in zip(given, terms, strict=True)]
        slow = let(corrected, value, fill(_SIZES[name], value, terms[0], sizes[0], terms[-1], sizes[-1]), is_exact)
        return fill(_QUICK[name], *terms, value, slow) if name in _QUICK else slow

    formula = as_numeric(let(result, *(as_double(context, one) for one in given), *are_equal)) | {"formula": name}
    return formula | {"is_marked": True} if may_cancel else formula


def _is_exact(name: str, value: Node, terms: Sequence[Node]) -> Node:
    """Returns whether a result that is near a decimal of 14 digits is that decimal."""
    if name in {"+", "-", "%"}:
        size = fill("greatest(abs($1), abs($2))", *terms)
        return connected("AND", *(fill(_FITS, one, size) for one in terms))
    tests = [fill(IS_SHORT, one) for one in terms]
    if name == "*":
        return connected("AND", *tests, is_product_short(*terms))
    if name == "/":
        return fill("$1 = $2 OR $3", *terms, connected("AND", *tests, is_product_short(value, terms[1])))
    return connected("AND", *tests, fill(IS_NEARLY_SHORT, value))


def corrected(value: Node, size: Node, is_exact: Node) -> Node:
    """Takes variables. Returns the value as a short decimal if it is one, and else with its mark."""
    return let(marked, fill(_CORRECTED, value, size, is_exact), size)


def size_from(context: Context, origin: Node, variable: Node) -> Node:
    """Returns the size of a value that comes from `origin`."""
    return size_of(variable) if may_be_marked(context, origin) else call("abs", variable)


def _error(context: Context, origin: Node, variable: Node) -> Node:
    """Returns a bound of the error that cancellation has left in a value that comes from `origin`."""
    return _error_of_marked(variable) if may_be_marked(context, origin) else fill("1e-100::DOUBLE")


def _error_of_marked(variable: Node) -> Node:
    return fill("$1 * 2e-15::DOUBLE + 1e-100::DOUBLE", size_of(variable))


def as_numeric(node: Node) -> Node:
    return node | {"postgres_kind": "numeric", "bound_type": "DOUBLE"}


def failing_if(is_undecided: Node, test: Node) -> Node:
    return fill(f"CASE WHEN $1 THEN {_UNDECIDED}::BOOLEAN ELSE $2 END", is_undecided, test) | {"bound_type": "BOOLEAN"}


def number_failing_if(is_undecided: Node, value: Node) -> Node:
    return as_numeric(fill(f"CASE WHEN $1 THEN {_UNDECIDED}::DOUBLE ELSE $2 END", is_undecided, value))


def are_adjacent(*pair: Node) -> Node:
    """Takes two single quotients. Returns whether they differ by no more than their rounding errors."""
    sql: LiteralString = "CASE WHEN $1 <> $2 AND abs($1 - $2) < abs($1) * 1e-15::DOUBLE THEN $3 END"
    return let(lambda *values: fill(sql, *values, _are_long(values)), *(cast(one, "DOUBLE") for one in pair))


def are_too_close(*pair: Node) -> Node:
    """Takes two values of any origin. Returns whether they differ here and may be equal in PostgreSQL."""
    return let(
        lambda *values: _are_close(values, list(map(_error_of_marked, values))),
        *(cast(one, "DOUBLE") for one in pair),
    )


def is_order_unknown(*pair: Node) -> Node:
    """Has a narrower margin than `are_too_close`, or a million sorted values would have a pair within it by chance."""
    sql: LiteralString = "CASE WHEN $1 <> $2 AND abs($1 - $2) < abs($1) * 1e-13::DOUBLE + $3 + $4 THEN $5 END"
    return let(
        lambda *values: fill(sql, *values, *map(_error_of_marked, values), _are_long(values)),
        *(cast(one, "DOUBLE") for one in pair),
    )


def bucket_of(value: Node, side: int = 0) -> Node:
    """Returns a key for a hash join. If two values are too close, that of one is on a side, -1 or 1, of the other."""
    sql: LiteralString = f"""CASE WHEN $2 > greatest(abs($1), 1) * 1e-7::DOUBLE THEN {_UNDECIDED}::DOUBLE
        ELSE round(asinh($1) * 1000000 + $3 / 4) END"""
    return let(lambda one: fill(sql, one, _error_of_marked(one), constant(side)), cast(value, "DOUBLE"))


def is_tie(context: Context, *pair: Node) -> Node:
    """Does what `are_too_close` does for two expressions of the query."""

    def test(*values: Node) -> Node:
        return _are_close(values, [_error(context, *each) for each in zip(pair, values, strict=True)])

    if not any(may_be_inexact(context, one) for one in pair):
        return are_adjacent(*pair)
    return let(test, *(cast(one, "DOUBLE") for one in pair))


def _are_close(values: Sequence[Node], errors: Sequence[Node]) -> Node:
    return fill("CASE WHEN $1 THEN $2 END", fill(_IS_CLOSE, *values, *errors), _are_long(values))


def _are_long(pair: Sequence[Node]) -> Node:
    return fill("NOT ($1 AND $2)", *(fill(IS_SHORT, one) for one in pair))


def as_float(context: Context, value: Node) -> Node:
    """Returns the value without its lost digits and its step away from a short decimal, for a float or the client."""
    if may_be_inexact(context, value):
        return known_digits(context, value, value)
    context.makes_floats_of_quotients |= context.may_have_numerics and context.kind(value) == "numeric"
    return value


def known_digits(context: Context, origin: Node, value: Node) -> Node:
    """Does the same for a value that comes from `origin`."""

    def known(variable: Node, size: Node) -> Node:
        sql: LiteralString = f"CASE WHEN {_IS_EXTREME} THEN $1 WHEN {_IS_FAR} THEN $1 ELSE {_NEAREST} END"
        return fill(_KNOWN_DIGITS, fill(sql, variable, size), size)

    return as_numeric(let(lambda one: let(known, one, size_from(context, origin, one)), value))


def as_key(context: Context, value: Node) -> Node:
    """Returns a value that is compared with many others. It fails where that is just beside a number of six digits."""
    if not may_be_inexact(context, value):
        return value
    rounded: LiteralString = "round($1, 5 - floor(log10(abs($1) + 1e-11::DOUBLE))::INT)"
    sql: LiteralString = f"""CASE WHEN $1 <> {rounded} AND abs($1 - {rounded}) < abs($1) * 2e-15::DOUBLE + $2
        THEN {_UNDECIDED}::DOUBLE ELSE $1 END"""
    return as_numeric(let(lambda one: fill(sql, one, _error(context, value, one)), value))


def signed(context: Context, value: Node) -> Node:
    """Returns the value. It fails where that is too close to zero to have a sign."""
    if not may_be_marked(context, value):
        return value
    sql: LiteralString = f"CASE WHEN abs($1) < $2 THEN {_UNDECIDED}::DOUBLE ELSE $1 END"
    return as_numeric(let(lambda one: fill(sql, one, _error(context, value, one)), value))


def decided(context: Context, value: Node, scale: int, *, to_nearest: bool) -> Node:
    """Returns the value. It fails where that is too close to a point at which its rounding to `scale` changes."""
    if context.kind(value) != "numeric":
        return value
    given = constant(f"1e{scale}"), constant("0.5" if to_nearest else "0")
    if not may_be_inexact(context, value):
        least = constant("1e14" if to_nearest else "1e15" if scale else "4e15")
        return as_numeric(let(lambda one: fill(_DECIDED_QUOTIENT, one, *given, least), value))
    decimals = constant(scale + 1)
    return as_numeric(let(lambda one: fill(_DECIDED, one, *given, decimals, _error(context, value, one)), value))
