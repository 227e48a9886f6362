"""Builds the DuckDB expressions that convert a column's text values to its type, and check each value.

If a value is ambiguous or does not fit the type, the query fails. Queries that do not use that column are not affected.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace

from duckdb import CoalesceOperator, Expression, LambdaExpression, col, sqltype
from duckdb.sqltypes import DOUBLE, VARCHAR, DuckDBPyType

from dwd.features.sql.worker.files.expressions import call, case_when, error_expression, expression
from dwd.features.sql.worker.files.notations import Notation
from dwd.features.sql.worker.syntax import inference

INTEGERS = frozenset(map(str.lower, inference.INTEGERS))
_NUMERIC = INTEGERS | {"float", "double", "decimal"}
_WITH_ZONE = {f"timestamp{unit}": "TIMESTAMPTZ" for unit in ("", "_s", "_ms")} | {"timestamp_ns": "TIMESTAMPTZ_NS"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Conversion:
    """Converts the text of the column `name`. `option` names the read option that sets types in this file format."""

    name: str
    text: Expression
    type: DuckDBPyType
    notation: Notation | None
    option: str
    declared: bool = False
    lenient: bool = False
    """Whether an unreadable value becomes NULL instead of failing."""

    @property
    def label(self) -> str:
        return f"column {self.name!r}"

    def build_checked_cast(self, place: Expression | None = None, cast: Expression | None = None) -> Expression:
        """Returns an expression that converts the text, and fails on invalid values unless lenient.

        Pass the TRY_CAST result as `cast` if it is available, or DuckDB recomputes it for each use.
        """
        if self.type == VARCHAR:
            return self.text
        why, hint = self._explain_failure()
        failure = error_expression(self.label if place is None else place, self.text, why, hint)
        checked = CoalesceOperator(self._build_value(), case_when(self._build_blank_test(), None, failure)).cast(
            self.type
        )
        if self.lenient:
            checked = case_when(self.build_readable_condition(), checked)
        cast = self.text.try_cast(self.type) if cast is None else cast
        plain = self._build_fast_path_test(cast)
        return checked if plain is None else case_when(plain | self.text.isnull(), cast, checked)

    def build_readable_condition(self) -> Expression:
        """Builds the SQL condition that selects the rows to keep under the `ignore_errors` option.

        If the column's type was inferred, a row is also kept if its value would fit a wider type.
        """
        if self.type == VARCHAR or (self.notation and self.notation.doubt):
            return expression(value=True)
        readable = self._build_value().isnotnull() | self._build_blank_test()
        wider = DOUBLE if self.type.id in _NUMERIC else self.type
        return readable if self.declared else readable | self.text.try_cast(wider).isnotnull()

    def _build_fast_path_test(self, cast: Expression) -> Expression | None:
        notation = self.notation
        if self.declared and self.type.id in INTEGERS:
            return cast.cast(VARCHAR) == self.text
        return (
            notation.build_fast_path_test(self.text, cast)
            if notation and not (notation.doubt or self.declared)
            else None
        )

    def _build_blank_test(self) -> Expression:
        return self.text.isnull() | (call("trim", self.text) == expression(""))

    def _build_value(self) -> Expression:
        notation, text, kind = self.notation, self.text, self.type
        if notation and notation.doubt:
            return expression(None).cast(kind)
        if notation and not self.declared:
            return notation.convert(text, kind)
        if notation and notation.formats:
            return notation.normalize(text).try_cast(kind)
        if notation and (notation.grouping or notation.decimal == ","):
            text = case_when(
                notation.matches(text), notation.normalize(text), case_when(call("contains", text, "."), None, text)
            )
        value = text.try_cast(kind)
        if kind.id in INTEGERS:
            number = text.try_cast(DOUBLE)
            return case_when(call("trunc", number) != number, None, value)
        if zoned := _WITH_ZONE.get(kind.id):  # a plain cast drops an offset, and any word such as PM or EST
            in_utc = call("timezone", "UTC", text.try_cast(sqltype(zoned))).try_cast(kind)
            value = case_when(call("regexp_matches", text, r":.*([-+]| \w)"), in_utc, value)
        # A cast reads 01/02/24 as a day of the year 1.
        return case_when(call("regexp_matches", text, r"^ *\d\d?\D"), None, value) if _has_date(kind) else value

    def _explain_failure(self) -> tuple[str, str]:
        as_text = f"{self.option} => {{{self.name!r}: 'VARCHAR'}} keeps it as text"
        if self.notation and self.notation.doubt:
            if not self.notation.formats:
                return self.notation.doubt, f"set decimal_separator => ',' or '.'; {as_text}"
            example = self.notation.formats[0].partition(" ")[0]
            century = ", where %y means 1969 to 2068" if "%y" in example else ""
            return self.notation.doubt, f"specify the format, such as dateformat => '{example}'{century}; {as_text}"
        if self.declared:
            option = "dateformat" if _has_date(self.type) else "nullstr" if self.option == "types" else "another type"
            return f"is not a valid {self.type}", f"set {option}; {as_text}"
        hint = f"set sample_size => -1 to infer the types from all rows, or specify them with the {self.option} option"
        return f"does not fit the type {self.type} inferred from the sampled rows", hint


def group_conversions(conversions: Iterable[Conversion]) -> list[list[Conversion]]:
    """Groups the columns that have the same conversion.

    A conversion expression uses up to 1 MiB of memory per thread, so a wide table's columns must share expressions.
    """
    alike: dict[object, list[Conversion]] = {}
    for conversion in conversions:
        alike.setdefault((str(conversion.type), conversion.notation, conversion.declared), []).append(conversion)
    return list(alike.values())


def build_checked_casts(batch: Sequence[Conversion]) -> Expression:
    place = call("list_extract", [conversion.label for conversion in batch], col("read#index"))
    return _build_list_transform(batch, lambda conversion: conversion.build_checked_cast(place))


def build_readable_filter(conversions: Iterable[Conversion]) -> Expression:
    lists = (
        _build_list_transform(batch, Conversion.build_readable_condition) for batch in group_conversions(conversions)
    )
    return ~call("greatest", *(call("list_contains", flags, expression(value=False)) for flags in lists))


def _build_list_transform(batch: Sequence[Conversion], convert: Callable[[Conversion], Expression]) -> Expression:
    body = convert(replace(batch[0], name="NAME", text=col("read#text")))
    texts = call("list_value", *(conversion.text for conversion in batch))
    return call("list_transform", texts, LambdaExpression(("read#text", "read#index"), body))


def notations_for(kind: DuckDBPyType, numbers: Sequence[Notation], temporal: Sequence[Notation]) -> Sequence[Notation]:
    """Returns the notations, such as date or number formats, in which values of the declared type may be written."""
    return numbers if kind.id in _NUMERIC else temporal if _has_date(kind) else ()


def _has_date(kind: DuckDBPyType) -> bool:
    return kind.id.startswith(("date", "timestamp"))
