"""Infers a column's type and notation (how its values are written) from sampled values."""

import re
from collections.abc import Iterable
from dataclasses import replace

from duckdb import DuckDBPyConnection

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.worker.files.notations import (
    ANY_FRACTION,
    EXACT_DIGITS,
    MISSING,
    WITH_UNITS,
    Notation,
)

VERSIONS_MAX = 1_000
"""A column with more distinct values than this holds no versions."""
_ADDRESSES = re.compile(rb"(?:[12]\d\d(?:\.[12]\d\d){3}\n)+")
_NO_NUMBER, _ONES = re.compile(r"[^-.0-9|]"), str.maketrans("23456789", "11111111")
_VERSIONS = re.compile(r"(?> *(?:\d++(?:\.(?:0|[1-9]\d*+))?)? *\n)*+")
_NO_SUCH_DAY = re.compile(rb"-(?<=\d{4}-)(?:02-3|(?:0[469]|11)-31|(?<![02468][048]-)(?<![13579][26]-)02-29)")


class Candidates:
    """Tracks the notations that fit all sampled values of a column, in order of preference."""

    def __init__(self, notations: Iterable[Notation]) -> None:
        self._offered = self._fitting = list(notations)
        self._evidence = {""}
        self.empty = True

    def add_samples(self, texts: Iterable[str], connection: DuckDBPyConnection) -> None:
        if not self._fitting or not (values := {text.strip(" ") for text in self._deduplicate(texts)} - {""}):
            return
        self.empty = False
        joined = "\n".join(values) + "\n"
        lines = joined.encode(errors="replace")
        if joined.count("\n") > len(values) or _ADDRESSES.fullmatch(lines) or _NO_SUCH_DAY.search(lines):
            self._fitting = []
        self._fitting = [notation for notation in self._fitting if notation.fits(values, lines, connection)]
        missing = {notation.evidence for notation in self._fitting} - self._evidence
        self._evidence |= {pattern for pattern in missing if re.search(pattern, joined)}

    def _deduplicate(self, texts: Iterable[str]) -> set[str]:
        """Returns the distinct values, so that fewer need to be matched.

        Short numbers of the same shape, such as 12.5 and 34.7, count as one, because no number pattern distinguishes
        the digits 1 to 9.
        """
        distinct = set(texts)
        joined = "|".join(distinct)
        only_numbers = all(notation.decimal or notation.type.endswith("INT") for notation in self._fitting)
        if only_numbers and not _NO_NUMBER.search(joined):
            forms = set(joined.translate(_ONES).split("|"))
            if joined.count("|") < len(distinct) and max(map(len, forms)) < EXACT_DIGITS:
                return forms
        return distinct

    @property
    def notations(self) -> list[Notation]:
        return [notation for notation in self._fitting if self.empty or notation.evidence in self._evidence]

    @property
    def decimals(self) -> set[str]:
        """The decimal separators that the values may use. The set is empty for plain integers."""
        fitting = self.notations
        return (
            {notation.decimal for notation in fitting} - {""}
            if not self.empty and fitting and fitting[0].decimal
            else set()
        )

    def set_decimal_separator(self, decimal: str) -> None:
        self._fitting = [notation for notation in self._fitting if notation.decimal in {"", decimal}]

    def keep_as_text(self) -> None:
        self._fitting = []

    def mark_ambiguous(self, why: str) -> None:
        self._fitting = [replace(notation, doubt=why) for notation in self._fitting]

    def choose_declared_notation(self) -> Notation | None:
        """Returns the notation for a column whose type the user has declared.

        An option such as `dateformat` applies even if no sampled value shows that format.
        """
        best = None if self.empty else self.choose_notation()
        if {notation.decimal for notation in self._offered} == {"", ","} and not (best and best.decimal):
            return next(notation for notation in self._offered if notation.decimal)
        formats = tuple(form for notation in self._offered if not notation.pattern for form in notation.formats)
        return Notation(type="TIMESTAMP", formats=formats) if formats and (not best or best.doubt) else best

    def choose_notation(self, kind: str | None = None) -> Notation | None:
        """Returns the preferred notation, or None if no notation fits.

        A notation normally counts only if some sampled value matches its `evidence` pattern. If `kind` names an SQL
        type, only notations of that type count. They then need no such match, because the matching value may be in
        other files.
        """
        first = next(
            (notation for notation in (self._fitting if kind else self.notations) if kind in {None, notation.type}),
            None,
        )
        # Dates with dots begin with the day wherever they are usual.
        day_first = first and first.pattern and not first.doubt and "".join(first.formats).startswith(("%d/", "%d-"))
        if first and day_first and any("".join(notation.formats).startswith("%m") for notation in self.notations):
            return replace(first, doubt="could start with the day or the month")
        return first


class VersionNumbers:
    """Detects a column of versions such as 1.9 and 1.10. As numbers, 1.10 would equal 1.1, and sort before 1.9."""

    def __init__(self) -> None:
        self._values: set[str] | None = set()
        """The sampled values, or None once one of them is no version."""

    def add_samples(self, texts: set[str]) -> None:
        if self._values is not None:
            values = self._values | texts
            fits = len(values) <= VERSIONS_MAX and _VERSIONS.fullmatch("\n".join(texts) + "\n")
            self._values = values if fits else None

    def find_example(self) -> str | None:
        """Returns a value that ends in a zero, although another with the same whole part has fewer decimals.

        Programs write numbers either all with the same decimals, or all without such zeros.
        """
        versions = [(value, *value.strip().split(".", 1)) for value in sorted(self._values or ()) if "." in value]
        shortest: dict[str, int] = {}
        for _, major, minor in versions:
            shortest[major] = min(len(minor), shortest.get(major, len(minor)))
        padded = (value for value, major, minor in versions if minor.endswith("0") and len(minor) > shortest[major])
        return next(padded, None)


class NumbersAsText:
    """Detects a column that is read as text although it holds numbers or dates. Such a column would sort 9 after 10."""

    def __init__(self, notations: Iterable[Notation], connection: DuckDBPyConnection) -> None:
        self._others, self._connection = Candidates((*notations, ANY_FRACTION, WITH_UNITS)), connection
        self._missing: set[str] = set()
        self._deferred: set[str] = set()

    def add_samples(self, texts: set[str], deferred_max: int = 0) -> None:
        """Adds sampled values. Up to `deferred_max` of them are not examined until `require_plain_text` is called.

        If the column turns out not to be text, the deferred values are never examined.
        """
        self._missing |= texts & MISSING
        self._deferred |= texts - MISSING
        if len(self._deferred) > deferred_max:
            self._others.add_samples(self._deferred, self._connection)
            self._deferred.clear()

    def require_plain_text(self, path: str, name: str, nulls: Iterable[str]) -> None:
        """Raises sql.invalid_file if this text column really contains numbers or dates."""
        self.add_samples(set())
        best = None if self._others.empty else self._others.choose_notation()
        if best and self._missing:
            listed = ", ".join(f"'{marker}'" for marker in (*nulls, *sorted(self._missing)))
            what = f"{min(self._missing)!r} among numbers or dates"
            hint = f"set nullstr => [{listed}] to read it as NULL"
        elif best is ANY_FRACTION:
            what, hint = (
                "numbers with plus signs or too many digits",
                f"set types => {{{name!r}: 'DOUBLE'}} to convert them",
            )
        elif best is WITH_UNITS:
            what = "numbers with a currency, a percent sign or full-width digits"
            quoted = '"' + name.replace('"', '""') + '"'
            hint = (
                f"replace those characters: translate({quoted}, '$%,', '')::DOUBLE reads $1,200.50, "
                f"and translate({quoted}, ',.€% ', '.')::DOUBLE reads 1.200,50 €"
            )
        else:
            return
        message = f"column {name!r} of {path} is read as text because it contains {what}"
        raise Failure.INVALID_FILE.error(
            message, hint=f"{hint}; set types => {{{name!r}: 'VARCHAR'}} to compare it as text"
        )


def common_type(columns: Iterable[Candidates]) -> str:
    """Returns the preferred SQL type that fits one column in all groups of files, or VARCHAR if no other type fits.

    `columns` has that column's candidates from each group.
    """
    filled = [column for column in columns if not column.empty]
    shown = (notation.type for column in filled for notation in column.notations)
    return next((kind for kind in shown if all(column.choose_notation(kind) for column in filled)), "VARCHAR")
