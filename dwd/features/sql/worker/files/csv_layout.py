"""Detects a CSV file's dialect, its header, and any title lines above the header, from the file's first lines.

Invariant: lines are skipped automatically only if they are above a header. If they could also be data rows, detection
fails, and the user must set the `skip` option. Likewise, a first line that could be a header or data needs `header`.
"""

import csv
import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import chain, islice, pairwise

from dwd.base.errors import DwError
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.read_options import Options
from dwd.features.sql.worker.files.csv_lines import Dialect
from dwd.features.sql.worker.files.notations import MISSING, looks_like_non_text
from dwd.features.sql.worker.files.source import COLUMNS_MAX

HEAD_ROWS = 200
COMPARED_ROWS = 12
YEARS_APART_MAX = 10
SHORT_TITLE_ROWS, TITLE_ROWS_MAX = 3, 50
_DELIMITERS = (",", ";", "\t", "|")
_SEP_LINE = re.compile(rb'"?sep=([^\r\n"\x80-\xff])"?[,;\t]*(?:[\r\n]|\Z)', re.IGNORECASE)
_NO_VALUE = MISSING | {""}
_YEAR = re.compile(r"(19|20)\d\d")
_DATE_OR_TIME = re.compile(r"\d+[-/.]\d\d?[-/.]\d+.*|\d+:\d\d.*|.*[A-Za-z]{3}.*\d{4}")
_CERTAIN_NAME = re.compile(r"(?:[a-z]+[ _-])*(?:name|id)|(?:user|first|last|file|host|sur)(?:name|id)", re.IGNORECASE)
_USUAL_NAME = re.compile(
    r"(?:[a-z]+[ _-])*code|key|value|type|title|description|comment|label|category|status|date|time|e-?mail|address"
    r"|city|country|region|url|path|host|customer|product",
    re.IGNORECASE,
)
"""Words that often name a column, but are values too."""
_OTHER_NAME = re.compile(
    r"(?:[a-z]+_)*(?:account|action|answer|artist|author|brand|capital|class|colou?r|company|continent|county|currency"
    r"|definition|department|destination|domain|employee|event|file|gender|genre|group|industry|input|item|keyword"
    r"|language|level|link|location|manager|meaning|message|model|note|occupation|origin|output|owner|person|phone"
    r"|project|prompt|province|question|reason|result|role|sentence|sentiment|service|size|source|species|state|status"
    r"|student|subject|summary|supplier|tag|target|task|team|term|text|topic|town|translation|type|user|vendor|word)s?",
    re.IGNORECASE,
)
"""Words that count only beside other columns, since a list of words may begin with any of them."""
_NOT_IN_NAMES = re.compile(r"[\d@]")
_CODE = re.compile(r"(?=.*\d)(?:[^a-z\s]+|[a-f\d-]{16,})")
_STARTS_WITH_NUMBER = re.compile(r"\W*\d")


@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    """The dialect, column count and header of a CSV file. Files with the same layout are read by one scan."""

    dialect: Dialect
    width: int
    header: tuple[str, ...]
    spaced: bool = False
    """Whether each delimiter is followed by a space that is not part of the value."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Head:
    """The analyzed start of a file. `prefix` is the text before the data rows, and `lines` is its line count."""

    layout: Layout
    lines: int
    prefix: bytes
    newline: bytes
    header_line: bytes
    """The header's text. It is empty unless the header is one line of several columns."""
    distinct: bool
    """Whether the header can be told apart from every data row.

    This is true if the header has text above typed values such as numbers, or if its cells name time periods.
    """
    doubt: DwError | None = None
    """The error to raise unless another file or the query confirms the header. It is None if the header is certain."""
    notice: str = ""
    """A message about a line that is read in the only way that fits, but may surprise the user."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Row:
    """A row that spans the zero-based lines from `start` up to `end`."""

    start: int
    end: int
    cells: list[str]

    @property
    def filled_cell_count(self) -> int:
        return sum(map(bool, self.cells))


def detect_layout(data: bytes, path: str, options: Options) -> Head | None:
    """Detects a file's layout from the start of its text.

    `data` must exclude the lines that the `skip` option drops.
    Returns None if `data` is blank. Raises sql.invalid_file or sql.invalid_read.
    """
    lines, stated = data.splitlines(keepends=True), options.get("delim", options.get("sep"))
    text = data.decode(errors="replace")
    if sep := _SEP_LINE.match(data):
        stated, text = stated or sep[1].decode(), text[len(lines[0].rstrip(b"\r\n")) :]
    dialect = _detect_dialect(text, path, stated, options)
    if not (rows := _parse_rows(text, dialect)):
        return None
    if max(len(row.cells) for row in rows) > COLUMNS_MAX:
        raise Failure.INVALID_FILE.error(f"{path} has more than {COLUMNS_MAX:,} columns", hint="check the delim option")
    if "skip" not in options and options.get("header") is not False:
        rows = rows[_count_title_rows(rows, path, options) :]
    first = rows[0]
    has_header = options["header"] if "header" in options else _has_header(rows, path, options)
    if has_header and "header" not in options:
        _reject_second_header(rows, path, options)
    width = _count_columns(rows, dialect.rows(text), options, has_header=has_header)
    above = first.end if has_header else int(bool(sep))
    repeatable = has_header and width > 1
    spaced = (
        stated is None
        and width > 1
        and _has_space_after_delimiter(b"".join(lines[first.start : rows[-1].end]), dialect)
    )
    return Head(
        layout=Layout(
            dialect=dialect, width=width, header=tuple(first.cells[:width]) if has_header else (), spaced=spaced
        ),
        lines=above,
        prefix=b"".join(lines[:above]),
        newline=b"\r\n" if lines[first.end - 1].endswith(b"\r\n") else b"\n",
        header_line=lines[first.start].rstrip(b"\r\n") if repeatable and first.end == first.start + 1 else b"",
        distinct=_is_evident_header(rows) or _has_period_headings(rows),
        doubt=_unclear_header_error(first, path, options) if has_header and _could_be_data(rows, options) else None,
        notice="" if has_header or options.keys() & {"header", "columns", "names"} else _describe_no_header(path),
    )


def _has_space_after_delimiter(table: bytes, dialect: Dialect) -> bool:
    """Tells whether a space follows each delimiter. Below the first line, quoted and empty fields may lack it."""
    mark = dialect.delimiter.encode()
    first, *others = re.sub(rb'"[^"]*"', b'"', table).splitlines()
    starts = {field[:1] for line in others for field in line.split(mark)[1:]}
    return 0 < first.count(mark) == first.count(mark + b" ") and starts <= {b" ", b'"', b""}


def _parse_rows(text: str, dialect: Dialect) -> list[_Row]:
    rows: list[_Row] = []
    start = 0
    for end, fields in dialect.rows(text):
        if any(cells := list(map(str.strip, fields))):
            rows.append(_Row(start=start, end=end, cells=cells))
        if len(rows) == HEAD_ROWS:
            break
        start = end
    return rows


def _find_usual_width(rows: Sequence[_Row]) -> tuple[int, int]:
    """Returns the most common field count among rows with several fields, and how many rows have that count."""
    widths = Counter(len(row.cells) for row in rows if len(row.cells) > 1)
    return widths.most_common(1)[0] if widths else (1, 0)


def _detect_dialect(text: str, path: str, stated: str | None, options: Options) -> Dialect:
    if stated is not None:
        return _detect_quoting(text, stated or "\x1f", options)
    usual = "\t" if ".tsv" in path.lower() else ","
    free = [mark for mark in _DELIMITERS if mark not in map(options.get, ("quote", "escape", "comment"))]
    scores = {}
    for dialect in (_detect_quoting(text, mark, options) for mark in free if mark in text):
        rows = _parse_rows(text, dialect)
        count = _find_usual_width(rows)[1]
        split = [index for index, row in enumerate(rows) if len(row.cells) > 1]
        if split and (split[0] == 0 or 2 * count > len(rows) or _is_evident_header(rows[split[0] :])):
            typed = sum(looks_like_non_text(cell) for row in rows[-2:] for cell in row.cells[:COMPARED_ROWS])
            scores[dialect] = (_is_evident_header(rows) and split[0] == 0, count, dialect.delimiter == "\t", typed > 0)
    best = [dialect for dialect, score in scores.items() if score == max(scores.values())]
    if len(best) > 1:
        message = f"ambiguous delimiter in {path}: it could be {best[0].delimiter!r} or {best[1].delimiter!r}"
        raise Failure.INVALID_FILE.error(message, hint=f"specify the delimiter, such as delim => {best[1].delimiter!r}")
    return best[0] if best else _detect_quoting(text, usual if usual in free else free[0], options)


def _detect_quoting(text: str, delimiter: str, options: Options) -> Dialect:
    """Detects the quoting style. It assumes RFC 4180 unless only another common style fits."""
    quote = options.get("quote", '"')
    if "quote" not in options and '"' not in text and "'" in text:
        mark = re.escape(delimiter)
        if "'" not in re.sub(rf"(?:(?<={mark})|(?<![^\r\n]))'[^'\n]*(?:''[^'\n]*)*'(?={mark}|[\r\n]|\Z)", "", text):
            quote = "'"
    dialect = Dialect(
        delimiter=delimiter, quote=quote, escape=options.get("escape", quote), comment=options.get("comment", "")
    )
    if any(candidate and candidate in delimiter for candidate in (quote, dialect.escape, dialect.comment)):
        hint = "set delim to a character that differs from quote, escape and comment"
        raise Failure.INVALID_READ.error(f"{delimiter!r} cannot be the delimiter of these files", hint=hint)
    if quote and "escape" not in options and f"\\{quote}" in text:
        return max(dialect, replace(dialect, escape="\\"), key=lambda candidate: _count_valid_lines(text, candidate))
    return dialect


def _count_valid_lines(text: str, dialect: Dialect) -> int:
    valid = 0
    try:
        for end, _ in dialect.rows(text, strict=True):
            valid = end
    except csv.Error:
        pass
    return valid


def _count_title_rows(rows: Sequence[_Row], path: str, options: Options) -> int:
    width = _find_usual_width(rows)[0]
    if width == 1:
        _reject_title_in_single_column_file(rows, path)
        return 0
    index = next((index for index, row in enumerate(rows) if not _is_title(row, width)), 0)
    certain = True
    if not _is_evident_header(rows[index:]) or len(rows[index].cells) < width:
        for later in range(index + 1, min(len(rows), TITLE_ROWS_MAX)):
            above = rows[index:later]
            narrower = all(row.filled_cell_count < rows[later].filled_cell_count for row in above)
            gap = rows[later].start > above[-1].end
            suspect = (gap or narrower) if later <= SHORT_TITLE_ROWS else (gap and narrower)
            if suspect and _is_evident_header(rows[later:]):
                index, certain = (
                    later,
                    gap and narrower and not any(looks_like_non_text(cell) for row in above for cell in row.cells),
                )
                break
    if not index:
        return 0
    apart = rows[index].start > rows[index - 1].end or rows[index - 1].cells[0].startswith("#")
    names = rows[index].filled_cell_count > 1 and not any(map(looks_like_non_text, rows[index].cells))
    if all(row.cells[0].startswith("# ") for row in rows[:index]) and names:
        return index
    titles = certain and not any(looks_like_non_text(row.cells[0]) for row in rows[:index])
    if titles and (_is_evident_header(rows[index:]) or _has_period_headings(rows[index:]) or (apart and names)):
        return index
    if certain and (options.get("null_padding") or (len(rows[0].cells) == width and not names)):
        return 0
    raise _unclear_start_error(path, rows[index].start)


def _reject_title_in_single_column_file(rows: Sequence[_Row], path: str) -> None:
    for index in range(1, min(len(rows), SHORT_TITLE_ROWS + 1)):
        if rows[index].start > rows[index - 1].end and _is_evident_header(rows[index:]):
            raise _unclear_start_error(path, rows[index].start)


def _describe_no_header(path: str) -> str:
    return f"{path} has no header, since its first line looks like the others; set header => true if it has one"


def _reject_second_header(rows: Sequence[_Row], path: str, options: Options) -> None:
    """Raises sql.invalid_file if the line below the header could hold units or more headings."""
    if len(rows) < 3 or rows[1].cells == rows[0].cells or options.keys() & {"all_varchar", "columns", "types"}:
        return
    cells = rows[1].cells
    if set(cells) & set(filter(None, options.get("nullstr", ()))):
        return
    words = 0 if any(map(looks_like_non_text, cells)) else _count_words_above_values(rows[1:])
    if words > 1 or (words and not cells[0]) or _has_period_headings(rows[1:]):
        line = options.get("skip", 0) + rows[1].start + 1
        raise Failure.INVALID_FILE.error(
            f"line {line} of {path} could be units, a second header or a data row",
            hint=f"set skip => {line} and names to skip it, or header => true to keep it as data",
        )


def _could_be_data(rows: Sequence[_Row], options: Options) -> bool:
    """Tells whether the first row, which may be the header, could as well be a data row.

    Among text, a header shows by a name like `id`, by a word above codes like K-1, or by two weaker signs. Those are
    the usual column names, and the lack of digits above values that have them. One alone also occurs in data.
    """
    if options.keys() & {"header", "names", "columns", "types", "normalize_names", "keep_repeated_headers"}:
        return False
    cells = rows[0].cells
    if _is_evident_header(rows) or _has_period_headings(rows) or _has_pandas_headings(cells):
        return False
    others = [row.cells for row in rows[1:] if row.cells != cells or len(cells) == 1]
    if any(name and name == value for other in others for name, value in zip(cells, other, strict=False)):
        return True
    columns = [(cell, _sample_column(rows, column)) for column, cell in enumerate(cells)]
    names = [cell for cell, values in columns if _is_known_name(cell) and not _are_mostly(_is_known_name, values)]
    is_repeated = len(others) < len(rows) - 1  # the reader then asks for keep_repeated_headers
    if is_repeated or any(map(_CERTAIN_NAME.fullmatch, names)) or sum(map(_is_known_name, cells)) > 1:
        return False
    if len(cells) == 1 or any(map(_NOT_IN_NAMES.search, cells)):
        return not all(map(_USUAL_NAME.fullmatch, cells))
    samples = [values for _, values in columns if len(values) > 1]
    has_codes = any(all(map(_CODE.fullmatch, values)) for values in samples)
    lacks_digits = any(_are_mostly(_NOT_IN_NAMES.search, values) for values in samples)
    return not (has_codes or (names and lacks_digits))


def _is_known_name(cell: str) -> bool:
    return any(pattern.fullmatch(cell) for pattern in (_CERTAIN_NAME, _USUAL_NAME, _OTHER_NAME))


def _are_mostly(predicate: Callable[[str], object], values: Sequence[str]) -> bool:
    return 2 * len(list(filter(predicate, values))) > len(values)


def _has_pandas_headings(cells: Sequence[str]) -> bool:
    """Pandas leaves the name of its index empty, and numbers the columns that have no names."""
    return len(cells) > 2 and list(cells) == ["", *map(str, range(len(cells) - 1))]


def _unclear_header_error(row: _Row, path: str, options: Options) -> DwError:
    message = f"line {options.get('skip', 0) + row.start + 1} of {path} could be a header or a data row"
    return Failure.INVALID_FILE.error(message, hint="set header => true or header => false")


def _unclear_start_error(path: str, line: int) -> DwError:
    hint = f"set skip => {line} to skip the lines above it, or skip => 0 to keep them; set the delimiter with delim"
    return Failure.INVALID_FILE.error(f"the table in {path} may not start until line {line + 1}", hint=hint)


def _is_title(row: _Row, width: int) -> bool:
    return not any(row.cells[1:]) or (row.cells[0].startswith("#") and len(row.cells) != width)


def _sample_column(rows: Sequence[_Row], column: int) -> list[str]:
    others = (row.cells for row in rows[1:] if row.cells[1:] != rows[0].cells[1:] or len(row.cells) == 1)
    return list(
        islice(
            (cells[column] for cells in others if column < len(cells) and cells[column] not in _NO_VALUE), COMPARED_ROWS
        )
    )


def _has_text_above_values(rows: Sequence[_Row]) -> bool:
    return any(_is_text_above_values(rows, column) for column in range(len(rows[0].cells)))


def _is_text_above_values(rows: Sequence[_Row], column: int) -> bool:
    if (cell := rows[0].cells[column]) in _NO_VALUE or looks_like_non_text(cell):
        return False
    return bool(values := _sample_column(rows, column)) and all(map(looks_like_non_text, values))


def _count_words_above_values(rows: Sequence[_Row]) -> int:
    """Counts the words of the first row that are above a column of typed values. +1.5 and <5 are no words."""
    words = (column for column, cell in enumerate(rows[0].cells) if not _STARTS_WITH_NUMBER.match(cell))
    return sum(_is_text_above_values(rows, column) for column in words)


def _has_period_headings(rows: Sequence[_Row]) -> bool:
    """Returns whether the first row looks like headings for time periods.

    Such a row has dates, times or a series of years, while the values below it are of another kind.
    """
    typed = {column: cell for column, cell in enumerate(rows[0].cells) if looks_like_non_text(cell)}
    columns = (values for column in typed if (values := _sample_column(rows, column)))
    if all(map(_DATE_OR_TIME.fullmatch, typed.values())):
        below = list(chain.from_iterable(columns))
        differs = not any(looks_like_non_text(value) and _DATE_OR_TIME.fullmatch(value) for value in below)
        return bool(below) and differs and (len(typed) > 1 or all(map(looks_like_non_text, below)))
    if len(typed) < 2 or not all(map(_has_four_digits, typed.values())) or not any(map(_YEAR.match, typed.values())):
        return False
    steps = {later - earlier for earlier, later in pairwise(map(int, typed.values()))}
    below = list(chain.from_iterable(columns))
    if len(steps) == 1 and 0 < abs(min(steps)) <= (YEARS_APART_MAX if len(typed) > 2 else 1):
        return 2 * sum(bool(_YEAR.fullmatch(value)) for value in below) < len(below) if below else len(typed) > 2
    ordered = min(steps) > 0 or max(steps) < 0
    return ordered and all(map(_YEAR.match, typed.values())) and bool(below) and not any(map(_has_four_digits, below))


def _has_four_digits(cell: str) -> bool:
    return len(cell) == 4 and cell.isdecimal()


def _is_evident_header(rows: Sequence[_Row]) -> bool:
    """Tells whether the first row is all text, while some column below it is not."""
    return not any(map(looks_like_non_text, rows[0].cells)) and _has_text_above_values(rows)


def _has_header(rows: Sequence[_Row], path: str, options: Options) -> bool:
    """Tells whether the first row may be a header. `_could_be_data` then tells whether that is certain."""
    nulls = options.get("nullstr", ())
    rows = (
        [replace(row, cells=["" if cell in nulls else cell for cell in row.cells]) for row in rows] if nulls else rows
    )
    cells = rows[0].cells
    typed = {column: cell for column, cell in enumerate(cells) if looks_like_non_text(cell)}
    given = {name.lower() for name in options.get("columns") or options.get("names", ())}
    # Where the only numbers are below empty cells, those may be NULLs. pandas leaves the first name empty.
    missing = (column for column, cell in enumerate(cells) if cell in (_NO_VALUE if column else MISSING))
    unnamed = any(any(map(looks_like_non_text, _sample_column(rows, column))) for column in missing)
    if not typed and (not (given or unnamed) or given & set(map(str.lower, cells)) or _has_text_above_values(rows)):
        return True
    if typed:
        if _has_period_headings(rows) or _count_words_above_values(rows) or _has_pandas_headings(cells):
            return True
        numbered = len(typed) > 1 and list(typed.values()) == list(map(str, range(len(typed))))
        columns = [values for column in typed if (values := _sample_column(rows, column))]
        years = columns and all(map(_YEAR.fullmatch, typed.values()))
        if not numbered and (not years or any(all(map(_YEAR.fullmatch, values)) for values in columns)):
            return False
        if _has_text_above_values(rows):
            return True
    raise _unclear_header_error(rows[0], path, options)


def _count_columns(
    rows: Sequence[_Row], all_rows: Iterable[tuple[int, list[str]]], options: Options, *, has_header: bool
) -> int:
    if "columns" in options:
        return len(options["columns"])
    if options.get("null_padding"):
        return max(len(options.get("names", ())), *(len(row.cells) for row in rows))
    width = len(rows[0].cells)
    if has_header and not rows[0].cells[-1] and not {"header", "names"} & options.keys():
        # Spreadsheets add empty columns.
        table = (fields[:width] for end, fields in all_rows if end > rows[0].start)
        return max(column for fields in table for column, field in enumerate(fields, 1) if field.strip())
    return width
