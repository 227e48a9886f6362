"""Writes S3 XML documents.

Documents are joined from strings instead of built as a tree, because a listing has thousands of small elements. All
text must pass through `escape`.

Hazard: S3 keys may hold control characters, which XML 1.0 forbids even as character references such as `&#x1;`. Like
AWS, dwd sends such a reference anyway, so the document is not valid XML 1.0. A client avoids this by listing with
encoding-type=url.
"""

import re
from collections.abc import Iterable

from dwd.base.work import Work

CHARACTERS_A_PIECE = 48 * 1_024
"""The number of characters written between yields to the event loop.

This is about 250 typical listing entries, or eight in which every character is escaped. They take 1 to 2 ms.
"""
DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n'
NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/"

_SPECIAL = re.compile(r"[&<>\"\x00-\x1f\x7f\ufffe\uffff]")
_ESCAPES = {
    **{code: f"&#x{code:x};" for code in (*range(0x20), 0x7F, 0xFFFE, 0xFFFF)},
    **str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;"}),
}


def escape(text: str) -> str:
    if _SPECIAL.search(text) is None:
        return text
    return text.translate(_ESCAPES)


def element(name: str, value: str | int | bool) -> str:
    """Returns an element with escaped text. Booleans become "true" or "false"."""
    if isinstance(value, bool):
        value = "true" if value else "false"
    return f"<{name}>{escape(str(value))}</{name}>"


def document(root: str, *content: str, namespace: bool = True) -> bytes:
    """Returns a complete document. `content` must already be XML."""
    head = f'<{root} xmlns="{NAMESPACE}">' if namespace else f"<{root}>"
    return f"{DECLARATION}{head}{''.join(content)}</{root}>".encode()


def collect_rows(made: Iterable[str]) -> Work[list[str]]:
    """Collects XML fragments, such as listing entries, into a list. Yields to the event loop periodically."""
    collected, size = [], 0
    for row in made:
        collected.append(row)
        size += len(row)
        if size >= CHARACTERS_A_PIECE:
            size = 0
            yield
    return collected
