"""Builds expressions through DuckDB's Python API, which safely quotes names and values taken from files."""

from duckdb import CaseExpression, ConstantExpression, Expression, FunctionExpression, col
from duckdb.sqltypes import VARCHAR

from dwd.features.sql.worker.files.reader_errors import HINT_MARK

FILE_COLUMN = "read#file"
VALUE_CHARACTERS_MAX = 80


def call(function: str, *arguments: object) -> Expression:
    """Builds a function call. Arguments that are not expressions become constants."""
    return FunctionExpression(function, *map(expression, arguments))


def expression(value: object) -> Expression:
    return value if isinstance(value, Expression) else ConstantExpression(value)


def case_when(condition: Expression, then: object, otherwise: object = None) -> Expression:
    return CaseExpression(condition, expression(then)).otherwise(expression(otherwise))


def error_expression(place: str | Expression, value: Expression, why: str, hint: str) -> Expression:
    """Builds an expression that fails the query with "FILE has 'VALUE' in PLACE, which WHY"."""
    shown = call("left", value.cast(VARCHAR), VALUE_CHARACTERS_MAX)
    return call(
        "error", call("concat", col(FILE_COLUMN), " has '", shown, "' in ", place, f", which {why}{HINT_MARK}{hint}")
    )
