"""Applies positional edits to a SQL query, and maps positions in the result back to the original.

Invariant: an edit inserts only constants and safely quoted names. It never inserts a parameter value, so it cannot
cause SQL injection.
"""

from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, order=True)
class Edit:
    """Replaces the characters from `start` up to `end` with `text`."""

    start: int
    end: int
    text: str = ""


def apply_edits(text: str, edits: Sequence[Edit]) -> str:
    """Applies edits, which are in order and do not overlap."""
    pieces, offset = [], 0
    for edit in edits:
        pieces += [text[offset : edit.start], edit.text]
        offset = edit.end
    return "".join([*pieces, text[offset:]])


def original_index(text: str, edits: Sequence[Edit], offset: int) -> int:
    """Maps a byte offset in the edited `text` to a character index in the original text."""
    index = len(text.encode()[:offset].decode(errors="ignore"))
    for edit in edits:
        if index < edit.start:
            break
        if index < edit.start + len(edit.text):
            return edit.start
        index += edit.end - edit.start - len(edit.text)
    return index
