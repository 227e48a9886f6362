"""Declares forms that edit one rule or tag of a bucket's configuration, and parses the posted fields."""

from collections.abc import Callable, Iterator, Mapping, Sequence

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.base.work import Work

SPARE_ROWS = 10
"""The number of blank rows that a form offers for adding items to a list."""

Row = tuple[str, ...]
Rows = Mapping[str, Sequence[Row]]
"""The values of a form's fields, as a list of rows for each fieldset name."""


@frozen
class Field:
    label: str
    placeholder: str = ""
    options: tuple[str, ...] = ()
    is_checkbox: bool = False


@frozen
class Fieldset:
    """A titled row of form fields. If `add_label` is set, the row repeats, and the user can add more rows."""

    name: str
    title: str
    fields: tuple[Field, ...]
    add_label: str = ""

    def pad(self, stored: Rows) -> list[Row]:
        """Returns the stored rows, followed by the blank ones."""
        rows = list(stored.get(self.name, ()))
        return rows + [("",) * len(self.fields)] * (SPARE_ROWS if self.add_label else 1 - len(rows))


@frozen
class DocumentForm[Entry]:
    """A form that edits one entry, such as a CORS rule, of a bucket's configuration document.

    `read` and `write` convert between S3's XML and entries. `fill` and `build` convert between an entry and the form's
    rows.
    """

    title: str
    noun: str
    columns: tuple[str, ...]
    fieldsets: tuple[Fieldset, ...]
    read: Callable[[bytes], Work[Sequence[Entry]]]
    write: Callable[[Sequence[Entry]], Work[bytes]]
    summarize: Callable[[Entry], Row]
    fill: Callable[[Entry], Rows]
    build: Callable[[Rows, Entry | None], Entry]
    """Builds an entry from the form's rows and the entry that it replaces. Raises InvalidArgument."""
    question: str = ""

    def parse(self, posted: Mapping[str, str], original: Entry | None) -> Entry:
        """Builds an entry from the posted fields. Raises InvalidArgument."""
        stored = {} if original is None else self.fill(original)
        rows = {fieldset.name: list(_read_rows(fieldset, stored, posted)) for fieldset in self.fieldsets}
        return self.build(rows, original)


def _read_rows(fieldset: Fieldset, stored: Rows, posted: Mapping[str, str]) -> Iterator[Row]:
    """Yields a fieldset's rows. A text field that was not posted keeps its stored text.

    The page disables fields that contain line breaks, because HTML inputs would strip them. Browsers do not post
    disabled fields.
    """
    for number, before in enumerate(fieldset.pad(stored)):
        row = tuple(
            posted.get(f"{fieldset.name}.{number}.{column}", "" if field.is_checkbox else before[column])
            for column, field in enumerate(fieldset.fields)
        )
        if any(character < " " and character not in "\t\r\n" for character in "".join(row)):
            raise make_form_error(f"{fieldset.title} contains a control character", "remove it")
        if any(row) or not fieldset.add_label:
            yield row


def make_form_error(message: str, hint: str) -> InvalidArgument:
    return InvalidArgument("console.value", message, hint=hint)


def parse_count(text: str, label: str, *, least: int = 0) -> int | None:
    """Parses a whole number, or returns None for a blank field. Raises InvalidArgument."""
    count = parse_number(text.strip())
    if text.strip() and (count is None or count < least):
        raise make_form_error(f"{label} cannot be {text[:40]!r}", f"enter a whole number of at least {least}")
    return count


def format_count(count: int | None) -> str:
    return "" if count is None else str(count)
