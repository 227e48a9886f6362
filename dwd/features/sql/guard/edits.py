"""Changes of the caller's text by position, and the way back from the changed text to theirs.

Invariants: the text of an edit is made of constants and of names that the guard has quoted. It never holds a value.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, order=True)
class Edit:
    """Puts `text` in the place of the characters from `start` up to `end` of the caller's text."""

    start: int
    end: int
    text: str = ""


def edited(text: str, edits: Sequence[Edit]) -> str:
    """Applies edits, which are in order and do not overlap."""
    pieces, at = [], 0
    for edit in edits:
        pieces += [text[at : edit.start], edit.text]
        at = edit.end
    return "".join([*pieces, text[at:]])


def origin(text: str, edits: Sequence[Edit], offset: int) -> int:
    """Returns the index in the caller's text of the byte `offset` of the edited `text`."""
    index = len(text.encode()[:offset].decode(errors="ignore"))
    for edit in edits:
        if index < edit.start:
            break
        if index < edit.start + len(edit.text):
            return edit.start
        index += edit.end - edit.start - len(edit.text)
    return index
