"""Defines the notations in which text files write numbers, booleans, dates and times.

Invariant: a notation converts only values that it can convert without loss. Each notation has one regular expression,
which is used twice. Python matches it against a sample to choose the notation, and DuckDB matches it against every
value in the scan. Both use RE2, so they agree.
"""

import math
import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

import re2
from duckdb import DuckDBPyConnection, Expression
from duckdb.sqltypes import DOUBLE, VARCHAR, DuckDBPyType

from dwd.features.sql.core.read_options import Options
from dwd.features.sql.worker.files.expressions import call, case_when, expression

EXACT_DIGITS, PRINTED_DIGITS = 15, 17
"""The digits that a DOUBLE always preserves, and the most digits with which programs print a DOUBLE."""
PRINTED_BELOW = 1e13
"""The magnitude below which a 17-digit number is assumed to have been printed from a DOUBLE, and is read as one.

A larger 17-digit number could be an amount of money whose cents a DOUBLE would change.
"""
LONG_DECIMAL = "DECIMAL(38,18)"
MISSING = frozenset(
    spelling
    for word in (
        *("n/a", "na", "n.a.", "<na>", "null", "(null)", "none", "nil", "NaT", "missing", "unknown", "k.A.", "\\N"),
        *("-", "--", "\u2013", "\u2014", "?", ".", "..", "#n/a", "#nv", "#div/0!", "#value!", "#ref!", "#num!"),
    )
    for spelling in (word, word.upper(), word.capitalize())
)
"""What people and programs write for a missing value."""
_SPACES = " '\u2019\u00a0\u202f"
_NEGATIVE = re.compile("^(?:[(\u2212]([^)]*)[)]?|(.*)-)$")
_NOT_ZERO = re.compile(r"^[-0., ]*[1-9]")
_LARGE_EXPONENT = re.compile(rb"[eE][-+]?[23]\d\d")
_MONTHS = "January February March April May June July August September October November December"
_DAY, _MONTH = r"(?:0?[1-9]|[12]\d|3[01])", r"(?:0?[1-9]|1[0-2])"
_MINUTE = r"(?:[01]?\d|2[0-3]):[0-5]\d"
_TIME = rf"(?:{_MINUTE}(?::[0-5]\d(?:\.\d{{1,6}}0*)?)?|24:00:00)"
_CLOCK = rf"(?: {_MINUTE}(?::[0-5]\d(?:\.\d{{1,6}})?)?| {_MONTH}:[0-5]\d(?::[0-5]\d)? [AP]M)?"
_CLOCK_FORMATS = (" %H:%M:%S", " %H:%M", " %H:%M:%S.%f", " %I:%M:%S %p", " %I:%M %p", "")
_NANOSECOND = rf"{_MINUTE}(?::[0-5]\d(?:\.\d{{1,9}})?)?"
_HAS_ZONE = r":.*[-+Z/]"
_ISO_DAY = rf"\d{{4}}-{_MONTH}-{_DAY}"
_ZONE = r"(?:Z|[-+]\d\d(?::?\d\d)?| UTC| [A-Z][a-z]+/[\w/-]+)"


@dataclass(frozen=True, slots=True, kw_only=True)
class Notation:
    type: str
    pattern: str = ""
    """The regular expression that every value must match. If it is empty, only `formats` are checked."""
    evidence: str = ""
    """A regular expression that must occur in at least one sampled value for this notation to be chosen."""
    formats: tuple[str, ...] = ()
    decimal: str = ""
    grouping: str = ""
    """The characters that may separate thousands."""
    accounting: bool = False
    """Whether negative numbers may use parentheses, a trailing sign or the Unicode minus."""
    doubt: str = ""
    """The reason for rejecting values in this notation, such as an ambiguity. It is empty if they are accepted."""

    def fits(self, values: Collection[str], lines: bytes, connection: DuckDBPyConnection) -> bool:
        """Tells whether all values have this notation. `lines` holds each of them, followed by a line feed."""
        if not self.pattern:
            ((fitting,),) = connection.execute(
                "SELECT count(try_strptime(line, ?)) FROM unnest(string_split(?, chr(10))) AS lines(line)",
                [self.formats, lines[:-1].decode()],
            ).fetchall()
            return bool(fitting == len(values))
        if not _compile_for_lines(self.pattern).fullmatch(lines):
            return False
        if self.type not in {"BIGINT", "DOUBLE"}:
            return True
        safe_length = 0 if _LARGE_EXPONENT.search(lines) else EXACT_DIGITS
        if max(map(len, values)) <= safe_length:
            return True
        plain = str.maketrans(self.decimal or ".", ".", self.grouping)
        long = (_NEGATIVE.sub(r"-\1\2", value).translate(plain) for value in values if len(value) > safe_length)
        return all(fits_double(text) if self.type == "DOUBLE" else -(2**63) <= int(text) < 2**63 for text in long)

    def matches(self, text: Expression) -> Expression:
        return call("regexp_full_match", text, f" *(?:{self.pattern or '.*'}) *")

    def normalize(self, text: Expression) -> Expression:
        """Returns the value in a form that DuckDB can cast."""
        if self.formats:
            return call("try_strptime", text, list(self.formats))
        if self.type == "BOOLEAN":
            return call("trim", text)
        if self.accounting:
            text = call("regexp_replace", call("trim", text), _NEGATIVE.pattern, r"-\1\2")
        if self.grouping:
            text = call("translate", text, self.grouping, "")
        return call("replace", text, ",", ".") if self.decimal == "," else text

    def convert(self, text: Expression, kind: DuckDBPyType) -> Expression:
        """Builds the conversion, which gives NULL if the text has another notation or the type would change it."""
        standard = self.normalize(text)
        value = standard.try_cast(kind)
        if self.type == "DOUBLE":
            value = case_when(call("strlen", text) <= EXACT_DIGITS, value, _cast_long_double(call("trim", standard)))
            is_lost = call("abs", standard.try_cast(DOUBLE)).isin(expression(0), expression("inf").cast(DOUBLE))
            value = case_when(is_lost & call("regexp_matches", text, _NOT_ZERO.pattern), None, value)
        return case_when(self.matches(text), value)

    def build_fast_path_test(self, text: Expression, cast: Expression) -> Expression | None:
        """Builds a fast test for common values that a plain cast converts exactly.

        The test costs far less than matching `pattern`. Returns None if this notation has no such test.
        """
        if self.formats or self.grouping or self.decimal == ",":
            return None
        length = call("strlen", text)
        if self.type in {"BIGINT", "BOOLEAN"}:
            return cast.cast(VARCHAR) == (text if self.type == "BIGINT" else call("lower", text))
        if self.type == "DOUBLE":
            room = (
                ((text >= expression("1")) & (length <= PRINTED_DIGITS + 1))
                | (text.between(expression("-1"), expression("-:")) & (length <= PRINTED_DIGITS + 2))
                | ((call("prefix", text, "0.") | call("prefix", text, "-0.")) & (length <= PRINTED_DIGITS + 3))
                | (text == expression("0"))
            )
            # A cast reads 1_0 as 10, and 1e-999 as 0.
            lossless = ~call("contains", text, "_") & ((cast != expression(0)) | ~call("contains", text, "-"))
            return room & cast.between(1 - PRINTED_BELOW, PRINTED_BELOW - 1) & lossless
        if self.type == "DATE":
            return text.like("____-__-__") & cast.isnotnull()
        if self.type in {"TIMESTAMP", "TIMESTAMPTZ"}:
            # A cast reads 01-02-24 as the year 1. A cast to TIMESTAMP drops an offset, and any word such as PM or EST.
            short = length.between(len("2024-01-01"), len("2024-01-01 00:00:00.000000")) & (
                cast >= expression("1000-01-01")
            )
            has_more = call("contains", text, "+") | text.like("%:%-%") | text.like("%:% %")
            return short if self.type == "TIMESTAMPTZ" else short & (~has_more | call("suffix", text, " UTC"))
        return None


def fits_double(text: str) -> bool:
    value = float(text)
    if value == 0 or math.isinf(value):
        return not _NOT_ZERO.match(text)
    return (
        len(text) <= EXACT_DIGITS
        or "e" in text.lower()
        or (abs(value) < PRINTED_BELOW and len(text.strip("-0.")) <= PRINTED_DIGITS + 1)
        or f"{value:.{len(text.partition('.')[2])}f}" == text
        or repr(value) == text
    )


def _cast_long_double(text: Expression) -> Expression:
    """Builds a cast to DOUBLE that yields NULL if digits would be lost. It is the SQL counterpart of `fits_double`."""
    value = text.try_cast(DOUBLE)
    printed = (call("abs", value) < PRINTED_BELOW) & (call("strlen", call("trim", text, "-0.")) <= PRINTED_DIGITS + 1)
    same = call("printf", "%.*f", call("strlen", call("split_part", text, ".", 2)), value) == text
    shortest = text.isin(value.cast(VARCHAR), call("to_json", value).cast(VARCHAR))  # the JSON reader respells 7.1e17
    return case_when(printed, value, case_when(call("regexp_matches", text, "[eE]") | same | shortest, value))


@cache
def _compile_for_lines(pattern: str) -> Any:
    return re2.compile(f"(?:(?:{pattern})\n)*".encode())


def _make_decimal_notations(decimal: str, grouping: str) -> Iterator[Notation]:
    point, whole = re.escape(decimal), r"0|[1-9]\d{0,19}"
    if grouping:
        whole += rf"|[1-9]\d{{0,2}}(?:[{grouping}]\d{{3}}){{1,5}}"
    if "," in grouping:
        whole += r"|[1-9]\d?(?:,\d\d){1,6},\d{3}"  # as in India
    power = r"(?:[0-2]?\d?\d|30[0-8])"
    # 12E3 is more often a code than a number.
    scientific = rf"(?:\d|\d*{point}\d+)[eE]{power}|\d+(?:{point}\d*)?[eE](?:[-+]{power}|-3[0-2]\d)"
    double = rf"-?(?:(?:{whole})(?:{point}\d*)?|{point}\d+|{scientific}|(?i:nan|inf|infinity))"
    # Digits in groups with spaces and no fraction may be telephone numbers.
    notation = Notation(
        type="DOUBLE",
        pattern=double,
        decimal=decimal,
        grouping=grouping,
        evidence="[.,'\u2019\u00a0\u202f]" if grouping else r"\d|NaN|nan",
    )
    yield notation
    yield replace(notation, type=LONG_DECIMAL, pattern=rf"-?(?:{whole})(?:{point}\d{{0,18}}0*)?")
    if grouping:
        amount = rf"(?:{whole})(?:{point}\d+)?"
        signed = rf"[-\x{{2212}}]?{amount}|\({amount}\)|{amount}-"
        yield replace(notation, pattern=signed, accounting=True, evidence="[.,\u2212]")


def _make_grouped_integers(decimal: str, mark: str) -> Notation:
    pattern = rf"-?(?:0|[1-9]\d{{0,18}}|[1-9]\d{{0,2}}(?:[{mark}]\d{{3}}){{1,5}})"
    return Notation(type="BIGINT", pattern=pattern, decimal=decimal, grouping=mark)


def _make_dates(pattern: str, form: str) -> Iterator[Notation]:
    yield Notation(type="DATE", pattern=pattern, formats=(form,))
    yield Notation(
        type="TIMESTAMP", pattern=pattern and pattern + _CLOCK, formats=tuple(form + clock for clock in _CLOCK_FORMATS)
    )


def _make_regional_dates(marks: str) -> Iterator[Notation]:
    for mark in marks:
        joined = re.escape(mark).join
        if mark != "-":
            yield from _make_dates(joined((r"\d{4}", _MONTH, _DAY)), mark.join(("%Y", "%m", "%d")))
        yield from _make_dates(joined((_DAY, _MONTH, r"[129]\d{3}")), mark.join(("%d", "%m", "%Y")))
        yield from _make_dates(joined((_MONTH, _DAY, r"[129]\d{3}")), mark.join(("%m", "%d", "%Y")))
        for order in ("dmy", "mdy", "ymd"):
            pattern = joined({"d": _DAY, "m": _MONTH, "y": r"\d\d"}[part] for part in order)
            yield Notation(
                type="DATE",
                pattern=(pattern if mark == "/" else pattern.replace("0?", "0")) + _CLOCK,  # 1.2.10 is a version
                formats=(mark.join(f"%{part}" for part in order),),
                doubt="looks like a date with a two-digit year",
            )


def _make_symmetric_dates() -> Iterator[Notation]:
    for mark in "/-":
        days = "|".join(f"0?{number}{mark}0?{number}" for number in range(1, 13))
        yield from _make_dates(rf"(?:{days}){mark}[129]\d{{3}}", f"%m{mark}%d{mark}%Y")


def _make_dates_with_names() -> Iterator[Notation]:
    for code, letters in (("%b", 3), ("%B", None)):
        month = f"(?i:{'|'.join(name[:letters] for name in _MONTHS.split())})"
        for form in (f"%d {code} %Y", f"%d-{code}-%Y", f"{code} %d, %Y"):
            pattern = form.replace("%d", _DAY).replace(code, month).replace("%Y", r"\d{4}")
            yield Notation(type="DATE", pattern=pattern, formats=(form,))


DATES_WITH_NAMES = tuple(_make_dates_with_names())
SYMMETRIC_DATES = tuple(_make_symmetric_dates())
"""Dates like 1/1/2024, which are the same whether the day or the month comes first."""
BOOLEANS = (
    Notation(type="BOOLEAN", pattern="(?i:true|false)"),
    Notation(type="BOOLEAN", pattern="(?i:true|false|yes|no)", evidence="(?i)yes"),  # NO alone may be Norway
)
PLAIN_NUMBERS = (
    Notation(type="BIGINT", pattern=r"-?(?:0|[1-9]\d{0,18})"),
    Notation(type="HUGEINT", pattern=r"-?(?:0|[1-9]\d{0,37})"),
    *_make_decimal_notations(".", ""),
)
NUMBERS = (
    *PLAIN_NUMBERS,
    *_make_decimal_notations(",", ""),
    _make_grouped_integers("", _SPACES.lstrip(" ")),
    _make_grouped_integers(".", ","),
    _make_grouped_integers(",", "."),
    *_make_decimal_notations(".", "," + _SPACES),
    *_make_decimal_notations(",", "." + _SPACES),
)
SIGNED_FRACTION = Notation(
    type="DOUBLE", pattern=r"[-+]?(?:0|[1-9]\d*)(?:\.\d{1,6})?", evidence=r"\+(?:0\.|\d+\.(?!\d{3}\b))", decimal="."
)
"""Numbers that may have a plus sign, like +1.5.

At most six decimals are allowed, which excludes phone numbers like +1.2025550100. A value like +1.234 matches, but is
not enough to choose this notation, because its dot may separate thousands.
"""
ANY_FRACTION = Notation(type="DOUBLE PRECISION", pattern=r"[-+]?(?:0|[1-9]\d*)(?:[.,]\d+)?", evidence="[.,]")
"""Numbers with any sign and any number of digits, used only to detect numbers in a text column.

No column is converted with this notation, because that would drop digits and plus signs.
"""
_UNIT, _FULL_WIDTH = "(?:[$%£¥€₹]|USD|EUR|GBP|CHF)", "\uff0c-\uff0e\uff10-\uff19"
WITH_UNITS = Notation(
    type="VARCHAR",
    pattern=rf"[-(]?(?:{_UNIT} ?-?)?[\d{_FULL_WIDTH}][\d.,{_SPACES}{_FULL_WIDTH}]*{_UNIT}?\)?",
    evidence=f"{_UNIT}|[{_FULL_WIDTH}]",
)
"""Amounts with a currency, and percentages. They stay text, because a number would lose the unit."""
UUID = Notation(type="UUID", pattern="[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")
_ISO = (
    Notation(type="TIME", pattern=_TIME),
    Notation(type="DATE", pattern=f"{_ISO_DAY}|-?infinity", evidence=r"\d"),
    Notation(type="TIMESTAMP", pattern=f"{_ISO_DAY}(?:[ T]{_TIME}(?: UTC)?)?|-?infinity", evidence=r"\d"),
    Notation(type="TIMESTAMPTZ", pattern=f"{_ISO_DAY}(?:[ T]{_TIME}{_ZONE}?)?|-?infinity", evidence=_HAS_ZONE),
    Notation(type="TIMESTAMP_NS", pattern=f"{_ISO_DAY}(?:[ T]{_NANOSECOND})?"),
    Notation(type="TIMESTAMPTZ_NS", pattern=f"{_ISO_DAY}(?:[ T]{_NANOSECOND}{_ZONE}?)?", evidence=_HAS_ZONE),
)
JSON_TIMESTAMP = rf"{_ISO_DAY}(?: {_MINUTE}:[0-5]\d(?:\.\d{{1,6}})?|T{_MINUTE}:[0-5]\d)?"
"""Matches the JSON strings without a UTC offset that are read as timestamps.

Other timestamp formats without an offset stay strings, as they do in DuckDB.
"""


def temporal_notations(options: Options, marks: str) -> list[Notation]:
    """Returns the date and time notations to try: those set in `options`, then ISO 8601, then regional formats.

    Each character of `marks` is a separator that a regional date may have between its day, month and year.
    """
    day, instant = (
        "" if (form := options.get(name, "")).lower() in {"iso", "auto"} else form
        for name in ("dateformat", "timestampformat")
    )
    stated = list(_make_dates("", day)) if day else []
    if instant:
        kind = "TIMESTAMPTZ" if "%z" in instant.lower() else "TIMESTAMP_NS" if "%n" in instant else "TIMESTAMP"
        stated.insert(bool(day), Notation(type=kind, formats=(instant,)))
    regional = list(_make_regional_dates(marks))
    if day:
        regional = [
            replace(form, doubt="is among dates that do not all match the dateformat option") for form in regional
        ]
    return [*stated, *_ISO, *regional]


def looks_like_non_text(value: str) -> bool:
    """Returns whether a value looks like a number, boolean, date or time."""
    return bool(_compile_for_lines(_ANY).fullmatch(value.encode() + b"\n"))


_ALL = (*DATES_WITH_NAMES, *BOOLEANS, *NUMBERS, *temporal_notations({}, "-/."))
_ANY = "|".join([r"[-+]?\d+", *(notation.pattern for notation in _ALL if notation is not BOOLEANS[1])])
for _pattern in (_ANY, *(notation.pattern for notation in (*_ALL, *SYMMETRIC_DATES))):
    _compile_for_lines(_pattern)  # once in the template, and not in each worker
