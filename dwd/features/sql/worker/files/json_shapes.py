"""Infers the nested types of JSON values from a sample, and builds the expressions that convert and check them."""

import json
from collections import defaultdict
from collections.abc import Callable, Sequence
from itertools import chain
from typing import Any

from duckdb import CaseExpression, CoalesceOperator, Expression, LambdaExpression, col
from duckdb.sqltypes import VARCHAR, DuckDBPyType

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.worker.files.conversion import Conversion
from dwd.features.sql.worker.files.expressions import call, case_when, error_expression, expression
from dwd.features.sql.worker.files.inference import Candidates, common_type
from dwd.features.sql.worker.files.notations import (
    BOOLEANS,
    DATES_WITH_NAMES,
    LONG_DECIMAL,
    PLAIN_NUMBERS,
    Notation,
    temporal_notations,
)
from dwd.features.sql.worker.files.source import COLUMNS_MAX, Source, unique_names

DEPTH_MAX = 128
LAMBDA_DEPTH_MAX = 4
"""The deepest nesting level that is converted with lambdas.

Each nested lambda doubles the time and memory that DuckDB needs to bind the query.
"""
CHECKS_MAX = 128
"""The most parts of a nested value that are converted by separate expressions."""
MAP_KEYS_MIN, MAP_SHARE_MAX = 200, 0.1
"""The thresholds for reading JSON objects as maps instead of structs, as DuckDB does.

Objects become maps if they have many keys whose values share one type. They also do if the average object uses only a
small share of all keys.
"""
_UNSORTABLE_DATES = (
    *DATES_WITH_NAMES,
    *(
        notation
        for notation in temporal_notations({}, "/.")
        if "".join(notation.formats).startswith(("%d", "%m")) and not notation.doubt
    ),
)
_SAMPLE_HINT = "set sample_size => -1 to infer the columns from all rows, or specify them with the columns option"


class Integer(str):
    """A JSON integer, kept in its original spelling."""

    __slots__ = ()


class Fraction(str):
    __slots__ = ()


class Shape:
    """The inferred type at one path in the sampled documents. `strings` lists the notations to try on strings."""

    def __init__(
        self, source: Source, strings: Sequence[Notation], name: str = "", depth: int = 0, position: int = 0
    ) -> None:
        """Creates a shape without samples. `position` is the one-based number of a top-level column, or else 0."""
        if depth > DEPTH_MAX:
            hint = "use read(..., columns => {'name': 'JSON'}) to leave a value unparsed"
            raise Failure.TOO_COMPLEX.error(f"the JSON is nested more than {DEPTH_MAX} levels deep", hint=hint)
        self._source, self._strings, self._name, self._depth = source, strings, name, depth
        self._kinds: set[type] = set()
        self._texts, self._numbers = Candidates(strings), Candidates(PLAIN_NUMBERS)
        self._ordered = source.usage.depends_on_order(name) or position in source.usage.sorted_positions(source.name)
        self._dates = Candidates(_UNSORTABLE_DATES if self._ordered else ())
        self.fields: dict[str, Shape] = {}
        self._element: Shape | None = None
        """The shape of the elements of a list, or of the values of a map."""

    @property
    def kind(self) -> type | None:
        """The Python class that all sampled values share, or None if the values stay JSON."""
        kinds = self._kinds - {Integer} if Fraction in self._kinds else self._kinds
        return next(iter(kinds)) if len(kinds) == 1 else None

    @property
    def is_struct(self) -> bool:
        return self.kind is dict and bool(self.fields)

    def add_samples(self, values: Sequence[Any]) -> None:
        if 0 <= self._source.options.get("maximum_depth", -1) <= self._depth:
            return
        values = [value for value in values if value is not None]
        self._kinds.update(map(type, values))
        if self._kinds == {dict}:
            self._add_object_samples(values)
        elif self._kinds == {list}:
            self._get_element().add_samples(list(chain.from_iterable(values)))
        elif self._kinds == {str}:  # in JSON an empty string is a text, and no NULL
            self._texts.add_samples(
                (value if value.strip(" ") else "text" for value in values), self._source.query.connection
            )
            self._dates.add_samples(values, self._source.query.connection)
        elif self._kinds <= {Integer, Fraction}:
            self._numbers.add_samples(values, self._source.query.connection)

    def convert(self, value: Expression) -> Expression:
        return _to_expression(self.build_conversion(value))

    def build_conversion(self, value: Expression) -> Expression | Conversion:
        """Returns the conversion from `raw_type` to the inferred type."""
        if self.kind is None:
            return self._keep_as_json(value)
        if self.kind in {list, dict} and (self._depth > LAMBDA_DEPTH_MAX or self._count_checks() > CHECKS_MAX):
            return self._convert_whole(value)
        if self.is_struct:
            return self._map_items(call("list_value", self.split_object(value)), self._build_struct, first=True)
        if self.kind not in {list, dict}:
            self._refuse_dates_as_text()
            return self._convert_scalar(value)
        element = self._get_element()
        if self.kind is list:
            return self._map_items(self._parse_as(value, f"{element.raw_type}[]"), element.convert)
        entries = self._parse_as(value, f"MAP(VARCHAR, {element.raw_type})")
        return call("map", call("map_keys", entries), self._map_items(call("map_values", entries), element.convert))

    @property
    def raw_type(self) -> str:
        """The type in which DuckDB extracts the values before conversion. As VARCHAR, a string has no quotes."""
        return "JSON" if self.kind in {None, list, dict} else "VARCHAR"

    @property
    def has_plain_keys(self) -> bool:
        """Tells whether the keys can be the names of a struct's fields."""
        keys = list(self.fields)
        return all(key and "\0" not in key for key in keys) and unique_names(keys) == keys

    @property
    def may_have_fractions(self) -> bool:
        """Whether values at or below this path may be numbers with a fractional part.

        Integer columns do not count, because a fraction in such a column is always rejected.
        """
        parts = [self._element] if self._element else self.fields.values()
        return self.kind in {None, Fraction} or any(part.may_have_fractions for part in parts)

    def split_object(self, document: Expression) -> Expression:
        """Builds an expression that checks a JSON object's keys and extracts its fields for `convert_fields`."""
        keys, known = call("json_keys", document), list(self.fields)
        unknown = call("list_filter", keys, LambdaExpression("key", ~call("list_contains", known, col("key"))))
        place = f"column {self._name!r}" if self._name else "a row"
        new = error_expression(
            f"the keys of {place}",
            call("list_extract", unknown, 1),
            "does not appear in the sampled rows",
            _SAMPLE_HINT,
        )
        lenient = self._source.options.get("ignore_errors")
        not_object = (
            None
            if lenient
            else error_expression(place, document, "is not an object, unlike in the sampled rows", _SAMPLE_HINT)
        )
        twice = (
            document
            if lenient
            else error_expression(
                place, document, "has a duplicate key", "set ignore_errors => true to use one of the values"
            )
        )
        checked = (
            CaseExpression(keys == expression(known), document)
            .when(call("json_type", document).isnotin(expression("OBJECT"), expression("NULL")), expression(not_object))
            .when(~call("list_has_all", known, keys), new)
            .when(call("list_unique", keys) != call("len", keys), twice)
            .otherwise(document)
        )
        struct = {key: field.raw_type for key, field in self.fields.items()}
        return call("json_transform", checked, json.dumps(struct if self.has_plain_keys else "MAP(VARCHAR, JSON)"))

    def convert_fields(self, entries: Expression) -> dict[str, Expression | Conversion]:
        """Returns the conversion of each field of an object. `entries` is the result of `split_object`."""
        if self.has_plain_keys:
            return {
                key: field.build_conversion(call("struct_extract", entries, key)) for key, field in self.fields.items()
            }
        members = {}
        names = unique_names(key or f"C{index}" for index, key in enumerate(self.fields))
        for name, (key, field) in zip(names, self.fields.items(), strict=True):
            value = call("map_extract_value", entries, key)
            members[name] = field.build_conversion(
                value if field.raw_type == "JSON" else call("json_extract_string", value, "$")
            )
        return members

    def build_plain_type(self) -> DuckDBPyType:
        """Returns this shape's DuckDB type, with every string typed as VARCHAR rather than as a date or UUID."""
        connection = self._source.query.connection
        if self.is_struct and self.has_plain_keys:
            return connection.struct_type({key: field.build_plain_type() for key, field in self.fields.items()})
        if self.kind is list:
            return connection.list_type(self._get_element().build_plain_type())
        if self.kind is dict:
            return connection.map_type(VARCHAR, self._get_element().build_plain_type())
        number = common_type([self._numbers]).replace("VARCHAR", "JSON").replace(LONG_DECIMAL, "JSON")
        scalars: dict[type | None, str] = {str: "VARCHAR", bool: "BOOLEAN", None: "JSON"}
        return self._source.parse_type(scalars.get(self.kind, number))

    def _keep_as_json(self, value: Expression) -> Expression:
        """Leaves a value as JSON. It fails a query that sorts mixed numbers and strings, because JSON sorts as text."""
        is_mixed = str in self._kinds and self._kinds & {Integer, Fraction}
        if is_mixed and self._ordered:
            hint = "use TRY_CAST to DOUBLE to turn such strings into NULL, or specify the type with the columns option"
            failure = error_expression(f"column {self._name!r}", value, "is a string among numbers", hint)
            return case_when(call("prefix", value, '"'), failure, value)
        return value

    def _refuse_dates_as_text(self) -> None:
        if not self._dates.empty and (date := self._dates.choose_notation()) and not self._texts.choose_notation():
            message = f"column {self._name!r} of {self._source.files[0].path} has dates that would be sorted as text"
            hint = (
                "specify whether the day or the month comes first, as in dateformat => "
                f"'{date.formats[0].partition(' %H')[0]}'"
            )
            raise Failure.INVALID_FILE.error(message, hint=hint)

    def _count_checks(self) -> int:
        parts = [self._element] if self._element else self.fields.values()
        return 0 if self.kind in {str, None} else 1 + sum(map(Shape._count_checks, parts))

    def _convert_whole(self, text: Expression) -> Expression:
        """Lets DuckDB convert a whole nested value, and checks that no data was lost.

        The check treats 1.0 as equal to 1.
        """
        value = self._parse_as(text, str(self.build_plain_type()))
        documents = (call("to_json", value), call("json", text))
        whole = call("json_contains", *(call("regexp_replace", side, r"\.0\b", "", "g") for side in documents))
        failure = error_expression(
            f"column {self._name!r}", text, "does not fit the type inferred from the sampled rows", _SAMPLE_HINT
        )
        return case_when(~whole, failure, value)

    def _add_object_samples(self, objects: Sequence[dict[str, Any]]) -> None:
        by_key = defaultdict(list)
        for document in objects:
            for key, value in document.items():
                by_key[key].append(value)
        if self._element or (not self.fields and _is_map(by_key, len(objects))):
            self._get_element().add_samples(list(chain.from_iterable(by_key.values())))
        elif len(self.fields.keys() | by_key.keys()) > COLUMNS_MAX:
            self._kinds.add(object)
        else:
            for key, values in by_key.items():
                if key not in self.fields:
                    name = f"{self._name}.{key}" if self._name else key
                    position = 0 if self._depth else len(self.fields) + 1
                    self.fields[key] = Shape(self._source, self._strings, name, self._depth + 1, position)
                self.fields[key].add_samples(values)

    def _get_element(self) -> Shape:
        self._element = self._element or Shape(self._source, self._strings, self._name, self._depth + 1)
        return self._element

    def _map_items(
        self, items: Expression, convert: Callable[[Expression], Expression], *, first: bool = False
    ) -> Expression:
        name = f"dwd_item_{self._depth}"
        converted = call("list_transform", items, LambdaExpression(name, convert(col(name))))
        return call("list_extract", converted, 1) if first else converted

    def _build_struct(self, entries: Expression) -> Expression:
        packed = call(
            "struct_pack", *(_to_expression(value).alias(name) for name, value in self.convert_fields(entries).items())
        )
        return case_when(entries.isnotnull(), packed)

    def _parse_as(self, text: Expression, kind: str) -> Expression:
        failure = error_expression(
            f"column {self._name!r}", text, "is nested differently than in the sampled rows", _SAMPLE_HINT
        )
        parsed = call("json_transform", text, json.dumps(kind))
        if self._source.options.get("ignore_errors"):
            return parsed
        return CoalesceOperator(parsed, case_when(text.isnotnull(), failure))

    def _convert_scalar(self, text: Expression) -> Expression | Conversion:
        candidates = self._texts if self.kind is str else self._numbers
        kind = "BOOLEAN" if self.kind is bool else common_type([candidates])
        name = self._name or "json"
        if self.kind is Fraction and kind == "VARCHAR":
            why = "is among numbers with too many digits for a DOUBLE or a DECIMAL"
            failure = error_expression(
                f"column {name!r}", text, why, "use the columns option to read it as a DOUBLE, which rounds the numbers"
            )
            return case_when(text.isnotnull(), failure).cast(self._source.parse_type("DOUBLE"))
        notation = BOOLEANS[0] if self.kind is bool else candidates.choose_notation(kind)
        return Conversion(
            name=name,
            text=text,
            type=self._source.parse_type(kind),
            notation=notation,
            option="columns",
            lenient=self._source.options.get("ignore_errors", False),
        )


def _to_expression(value: Expression | Conversion) -> Expression:
    return value.build_checked_cast() if isinstance(value, Conversion) else value


def _is_map(by_key: dict[str, list[Any]], objects: int) -> bool:
    if sum(map(len, by_key.values())) < MAP_SHARE_MAX * objects * len(by_key):
        return True
    kinds = {Integer if isinstance(first, Fraction) else type(first) for first, *_ in by_key.values()} - {type(None)}
    return len(by_key) >= MAP_KEYS_MIN and len(kinds) == 1
