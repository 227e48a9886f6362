"""Checks the lines that people type for the record, such as the reason for a change or the note of a review."""

from __future__ import annotations

from dwd.base.card_numbers import mask_card_numbers
from dwd.base.errors import InvalidArgument

CHARACTERS_MAX = 200


def kept_remark(
    text: str, code: str, what: str = "a reason", *, most: int = CHARACTERS_MAX, required: bool = False
) -> str:
    """Returns the text as it is kept, with card numbers masked. Raises InvalidArgument with that code."""
    if required and not text.strip():
        raise InvalidArgument(code, f"this needs {what}", hint="say --reason")
    if len(text) > most or not text.isprintable():
        message = f"{what} is one line of at most {most} characters"
        raise InvalidArgument(code, message, hint="name a ticket, and tell the rest there")
    return mask_card_numbers(text)
