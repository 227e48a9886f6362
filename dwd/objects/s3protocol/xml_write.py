"""Writing S3 documents.

A listing has thousands of small elements, so they are joined strings rather than a tree; only `escape` ever
puts text into a document.
Hazard: S3 keys may hold control characters, which XML 1.0 cannot carry even as references. AWS sends the reference
anyway, and so do we; clients that list such keys ask for encoding-type=url.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from dwd.base.work import Work

CHARACTERS_A_PIECE = 48 * 1_024
"""That is 250 usual rows, or eight whose long names must be escaped throughout: a millisecond or two either way."""
DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n'
NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/"

_SPECIAL = re.compile(r"[&<>\"\x00-\x1f\x7f\ufffe\uffff]")
_WRITTEN = {
    **{code: f"&#x{code:x};" for code in (*range(0x20), 0x7F, 0xFFFE, 0xFFFF)},
    **str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;"}),
}


def escape(text: str) -> str:
    if _SPECIAL.search(text) is None:
        return text
    return text.translate(_WRITTEN)


def element(name: str, value: str | int | bool) -> str:
    """One element of text; booleans as XML Schema writes them."""
    if isinstance(value, bool):
        value = "true" if value else "false"
    return f"<{name}>{escape(str(value))}</{name}>"


def document(root: str, *content: str, namespace: bool = True) -> bytes:
    """A whole document. `content` is XML already."""
    head = f'<{root} xmlns="{NAMESPACE}">' if namespace else f"<{root}>"
    return f"{DECLARATION}{head}{''.join(content)}</{root}>".encode()


def rows(made: Iterable[str]) -> Work[list[str]]:
    """All of `made`, a few at a time."""
    found, size = [], 0
    for row in made:
        found.append(row)
        size += len(row)
        if size >= CHARACTERS_A_PIECE:
            size = 0
            yield
    return found
