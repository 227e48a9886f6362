"""Normalizes a CSV file's line endings, and blanks lines that are not data rows.

Invariants: quoted values never change. No line is added or removed, so the line numbers in DuckDB's errors match the
original file.
"""

import csv
import io
import math
import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import chain, product

import re2

from dwd.base.errors import DwError
from dwd.base.units import KIB, MIB
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.worker.files.reader_errors import LONG_LINE_HINT
from dwd.features.sql.worker.files.system import split_chunks

LINE_BYTES_MAX = 2_000_000
"""The default of the option max_line_size."""
LOOK_BACK_BYTES = 4 * KIB
SUMMED_BLOCKS = 3
SUM_TOLERANCE = 0.01
"""The relative difference allowed between a column's sum and its total. The rows of a report are often rounded."""
_UNIT_SEPARATOR = "\x1f"
_TOTAL = "(?:grand |sub-?)?totals?|sum|(?:gesamt|zwischen)?summe|(?:ins)?gesamt|gesamtergebnis|totale|totaal|somme|suma"
_BYTEWISE = re2.Options()
_BYTEWISE.encoding = re2.Options.Encoding.LATIN1
_LONE_RETURN = re2.compile(rb"\r[^\n]", _BYTEWISE)

csv.field_size_limit(1024 * MIB)  # the callers bound the text


@dataclass(frozen=True, slots=True, kw_only=True)
class Dialect:
    delimiter: str
    quote: str
    escape: str
    comment: str

    def rows(self, text: str, *, strict: bool = False) -> Iterator[tuple[int, list[str]]]:
        """Yields the number of each row's last line, and the row's fields.

        If `strict` is set, malformed text raises csv.Error.
        """
        delimiter = self.delimiter
        if self.comment and self.comment in text:
            quote = re.escape(self.quote or _UNIT_SEPARATOR)
            text = re.sub(rf"({quote}[^{quote}]*{quote})|{re.escape(self.comment)}[^\r\n]*", r"\1", text)
        if len(delimiter) > 1:
            text, delimiter = text.replace(delimiter, _UNIT_SEPARATOR), _UNIT_SEPARATOR
        reader = csv.reader(
            io.StringIO(text, newline=""),
            delimiter=delimiter,
            quotechar=self.quote or None,
            quoting=csv.QUOTE_MINIMAL if self.quote else csv.QUOTE_NONE,
            escapechar=None if self.escape in {"", self.quote} else self.escape,
            skipinitialspace=" " not in (delimiter, self.quote, self.escape),
            strict=strict,
        )
        return ((reader.line_num, row) for row in reader)


class LineNormalizer:
    """Normalizes line endings and blanks unwanted lines, such as repeats of `header`.

    Text that needs no change is searched but not rewritten.
    """

    def __init__(
        self, dialect: Dialect, newline: bytes, *, header: bytes, keep_empty: bool, keep_totals: bool = True
    ) -> None:
        self._newline, self._quote = newline, dialect.quote.encode()
        self._delimiter = dialect.delimiter.encode()
        delimiter, quote, escape = (
            _escape_bytes(mark.encode()) for mark in (dialect.delimiter, dialect.quote, dialect.escape)
        )
        blanks = " \t".replace(dialect.delimiter[0], "")
        unwanted = [] if keep_empty else [rf"(?:{quote}{quote})?(?:{delimiter}(?:{quote}{quote})?|[{blanks}])*"]
        unwanted += [rf"(?:\xef\xbb\xbf)?{_escape_bytes(header)}"] if header else []
        unwanted += [] if keep_totals else [_build_totals_pattern(dialect)]
        line = "|".join(unwanted)
        quoted, field = "(?!)()", r"[^\r\n]*"
        if quote:
            special, pair = (quote, quote * 2) if escape in {"", quote} else (quote + escape, rf"{escape}[\s\S]")
            inside = f"[^{special}]*(?:{pair}[^{special}]*)*"
            opens = "|".join(
                rf"(?<={delimiter}{gap}{quote})|(?<={gap}{quote})(?<![^\r\n]{gap}{quote})" for gap in ("", " ")
            )
            quoted = f"{quote}(?:{opens}){inside}({quote})?"
            field = rf"(?:{quote}{inside}{quote}|[^\r\n{quote}]*)"
        self._quoted = re.compile(quoted.encode())
        self._outside = re.compile(rf"[^\s{delimiter}{quote}{escape}]{quote}(?!{quote})".encode())
        """Matches a quote character after which the parser is certainly outside a quoted value.

        Such a quote either closes a value or is an ordinary character.
        """
        self._tokens = re.compile(rf"({quoted})|(?:\r\n|\r|\n)(?:(?:{line})(?=[\r\n]))?".encode())
        self._unwanted_first = re.compile(rf"(?:{line})(?=[\r\n])".encode())
        self._unwanted = re2.compile(rf"\n(?:{line})[\r\n]".encode(), _BYTEWISE)
        self._uniform = re2.compile(f"(?:{field}(?:{delimiter}{field})*{_escape_bytes(newline)})*".encode(), _BYTEWISE)

    def normalize_blocks(
        self,
        chunks: Iterable[bytes],
        path: str,
        line_bytes_max: int,
        *,
        lenient: bool = False,
        on_skip: Callable[[], None] | None = None,
    ) -> Iterator[bytes]:
        """Yields normalized blocks of text, each of which contains only whole rows.

        A row that is too long raises sql.invalid_file, or is left out if `lenient` is set. Calls `on_skip` after
        blanking a line that has several fields.

        Hazard: DuckDB may report no error for a line that is longer than its buffer. Such a line must therefore never
        reach DuckDB.
        """
        rest = skipped = b""
        for chunk in chain.from_iterable(map(split_chunks, chunks)):
            data = rest + chunk
            end = self._find_end_of_rows(data)
            if end:
                start = self._find_end_of_first_row(data) if skipped else 0
                yield self._normalize(data[start:end], on_skip)
                skipped = b""
            rest = data[end:]
            if len(rest) > line_bytes_max:
                if not lenient:
                    raise _row_too_long_error(path, rest, line_bytes_max)
                skipped, rest = skipped or rest, self._shorten_partial_row(rest)
        if skipped:
            if not self._find_end_of_rows(rest + b"\n"):  # a quote that never ends would hide all later rows
                raise _row_too_long_error(path, skipped, line_bytes_max)
        elif rest := rest.removesuffix(b"\x1a"):  # the end of a file in DOS
            yield self._normalize(rest.removesuffix(b"\r") + self._newline, on_skip)

    def _shorten_partial_row(self, row: bytes) -> bytes:
        """Returns a few bytes that leave the parser in the same state as the unfinished `row`."""
        last = next(iter(deque(self._quoted.finditer(row), maxlen=1)), None)
        if last and (not last[1] or last.end() == len(row)):
            return self._quote + (last[1] or row[last.end() :])
        return b"x" + row[last.end() if last else 0 :][-8:]

    def _find_end_of_first_row(self, data: bytes) -> int:
        offset = next(token.start() for token in self._tokens.finditer(data) if not token[1])
        return offset + 1 + data.startswith(b"\r\n", offset)

    def _find_end_of_rows(self, data: bytes) -> int:
        end = _find_line_start(data, len(data) - data.endswith(b"\r"))
        while self._quote and (last := data.rfind(self._quote, 0, end)) >= 0:
            known = self._outside.search(data, max(0, last - LOOK_BACK_BYTES), end)
            values = self._quoted.finditer(data, known.end() if known else 0, end)
            if (unclosed := next((value for value in values if not value[1]), None)) is None:
                break
            end = _find_line_start(data, unclosed.start())
        return end

    def _normalize(self, rows: bytes, on_skip: Callable[[], None] | None) -> bytes:
        rewritten = self._rewrite_lines(rows)
        if on_skip and rewritten != rows and rewritten.count(self._delimiter) < rows.count(self._delimiter):
            on_skip()
        return rewritten

    def _rewrite_lines(self, rows: bytes) -> bytes:
        if first := self._unwanted_first.match(rows):
            rows = rows[first.end() :]
        uniform = (b"\r" not in rows if self._newline == b"\n" else _has_only_crlf(rows)) or self._uniform.fullmatch(
            rows
        )
        if uniform and not self._unwanted.search(rows):
            return rows
        return self._tokens.sub(lambda token: token[1] or self._newline, rows)


def reject_totals_row(blocks: Iterable[bytes], dialect: Dialect, path: str) -> Iterator[bytes]:
    """Passes the blocks through, and raises sql.invalid_file if the last row may hold totals.

    With such a row, a sum over the file would count every value twice. A label such as "Somme", which may also be a
    name, counts only if the row's numbers match the sums.
    """
    tail: deque[bytes] = deque(maxlen=SUMMED_BLOCKS)
    whole = True
    for block in blocks:
        if block and not block.isspace():
            whole = len(tail) < SUMMED_BLOCKS
            tail.append(block)
        yield block
    line = tail[-1].rstrip(b"\r\n").rpartition(b"\n")[2] if tail else b""
    if not re2.fullmatch(_build_totals_pattern(dialect).encode(), line, _BYTEWISE):
        return
    error = Failure.INVALID_FILE.error(
        f"the last line of {path} may contain totals: {line[:40].decode(errors='replace')!r}",
        hint="set keep_totals => false to skip all such rows, or keep_totals => true to keep them",
    )
    if re.search(rb"(?i)tota|gesamt", line):
        raise error
    *sections, _ = re.split(rf"(?m)^{_build_totals_pattern(dialect)}\r?$".encode(), b"".join(tail))
    for summed in (sections, sections[-1:]):  # a subtotal covers only the rows after the previous one
        *rows, totals = (fields for _, fields in dialect.rows(b"".join([*summed, line]).decode(errors="replace")))
        if _matches_column_sum(rows, totals, whole=whole or len(summed) < len(sections)):
            raise error


def _matches_column_sum(rows: list[list[str]], totals: list[str], *, whole: bool) -> bool:
    """Returns whether any cell of `totals` is close to the sum of its column in `rows`.

    If `rows` are not the `whole` table, a cell that exceeds the sum also counts.
    """
    for (column, cell), decimal in product(enumerate(totals), ".,"):
        if total := abs(_parse_amount(cell, decimal)):
            added = abs(sum(_parse_amount(row[column], decimal) for row in rows if column < len(row)))
            if math.isclose(total, added, rel_tol=SUM_TOLERANCE) or (not whole and total > added):
                return True
    return False


def _parse_amount(cell: str, decimal: str) -> float:
    """Returns the number in a cell, without its unit and grouping, or 0 if it has none."""
    try:
        amount = float(re.sub(rf"[^0-9{decimal}]", "", cell).replace(",", "."))
    except ValueError:
        return 0
    return -amount if "-" in cell or "(" in cell else amount


def reject_repeated_header(blocks: Iterable[bytes], line: bytes, path: str) -> Iterator[bytes]:
    """Passes the blocks through. Raises sql.invalid_file if the header line repeats, as in concatenated files."""
    for block in blocks:
        if block.startswith(line) or b"\n" + line in block:
            hint = (
                "set keep_repeated_headers => false to skip such lines, or keep_repeated_headers => true to keep them"
            )
            raise Failure.INVALID_FILE.error(f"a line of {path} repeats the header", hint=hint)
        yield block


def _build_totals_pattern(dialect: Dialect) -> str:
    """Returns the pattern of a row with a word such as Total, empty fields before it, and only numbers after it."""
    delimiter, quote = _escape_bytes(dialect.delimiter.encode()), _escape_bytes(dialect.quote.encode() or b'"')
    signs = "0123456789 .,%$()+-\u00a0\u202f\u20ac\u00a3"
    bare, quoted = (_escape_bytes(text.encode()) for text in (signs.replace(dialect.delimiter[0], ""), signs))
    word = f"(?i:{_TOTAL}):?"
    return (
        f"(?:(?:{quote}{quote})?{delimiter})*(?:{word}|{quote}{word}{quote})"
        f"(?:{delimiter}(?:[{bare}]*|{quote}[{quoted}]*{quote}))+"
    )


def _row_too_long_error(path: str, row: bytes, bytes_max: int) -> DwError:
    start = row[:40].decode(errors="replace")
    message = f"the row of {path} that starts with {start!r} is longer than {bytes_max:,} bytes"
    return Failure.INVALID_FILE.error(message, hint=LONG_LINE_HINT)


def _has_only_crlf(rows: bytes) -> bool:
    as_many = len(rows.replace(b"\r", b"")) == len(rows.replace(b"\n", b""))  # this is faster than `count`
    return as_many and rows.endswith(b"\n") and not _LONE_RETURN.search(rows)


def _find_line_start(data: bytes, before: int) -> int:
    start = data.rfind(b"\n", 0, before) + 1
    return max(start, data.rfind(b"\r", start, before) + 1)


def _escape_bytes(text: bytes) -> str:
    return "".join(f"\\x{byte:02x}" for byte in text)
