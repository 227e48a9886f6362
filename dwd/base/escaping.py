"""Escapes user-supplied text for display and for shell commands.

`docs/scripting.md#escaping-user-text` says how each kind of output is escaped.
"""

import codecs
import io
import json
import re
import shlex
import unicodedata
from collections.abc import Callable

_CONTROLS = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]")
_BLANKS = re.compile(r"[\u034f\u115f\u1160\u17b4\u17b5\u3164\uffa0\ufe00-\ufe0f\U000e0100-\U000e01ef]")
"""Matches characters that are invisible although `str.isprintable` accepts them."""
MODIFIERS = re.compile(r"[\u200c\u200d\ufe00-\ufe0f\U000e0100-\U000e01ef]")
"""Matches joiners and variation selectors.

Persian, Indic scripts and emoji need them. After an ASCII character they are merely invisible.
"""
_KEYCAP = re.compile(r"(?<=[0-9#*])\ufe0f\u20e3")
_BEYOND_ASCII = re.compile(r"[^ -~]")


def escape_code_points(text: str) -> str:
    r"""Returns the text with Python escape sequences, such as `\n`, `\x1b`, `\u202e`."""
    return text.encode("unicode_escape").decode()


def escape_invisible(text: str, keep: str = "", escape: Callable[[str], str] = escape_code_points) -> str:
    """Escapes control characters and characters that hide or reorder text, except for those in `keep`.

    A second call changes nothing more, so a caller may escape a text early in order to measure it.
    """
    if text.isprintable() and (text.isascii() or not _BLANKS.search(text)):
        return text
    return _BEYOND_ASCII.sub(
        lambda match: match[0] if match[0] in keep or is_visible_at(text, match.start()) else escape(match[0]), text
    )


def escape_lines(text: str) -> str:
    """Escapes like `escape_invisible`, but keeps tabs and the ends of lines."""
    return "\r\n".join(escape_invisible(part, keep="\n\t") for part in text.split("\r\n"))


def escape_json_text(text: str) -> str:
    """Escapes invisible characters in JSON text. It uses JSON escapes, so the parsed value does not change."""
    return escape_invisible(text, keep="\n", escape=lambda character: json.dumps(character)[1:-1])


def is_visible_at(text: str, position: int) -> bool:
    """Returns whether a reader sees the character at this position, or its effect on the one before it."""
    character = text[position]
    if MODIFIERS.match(character):
        if _KEYCAP.match(text, position):
            return True
        base = text[max(0, position - 2) : position].removesuffix("\ufe0f" if character == "\u200d" else "")[-1:]
        return not base.isascii() and base.isprintable() and not _BLANKS.match(base)
    return not _BLANKS.match(character) if character.isprintable() else unicodedata.category(character) == "Zs"


def has_controls(text: str) -> bool:
    """Returns whether the text has a terminal or bidirectional control character other than a tab or line feed."""
    return _CONTROLS.search(text) is not None


def quote_for_shell(value: object) -> str:
    """Quotes a key or a path for a shell command that a person will paste.

    Text with invisible characters is written as `$'...'` with octal escapes.

    Source: POSIX.1-2024, "Dollar-Single-Quotes".
    """
    text = str(value)
    if escape_invisible(text) == text:
        return shlex.quote(text)
    return "$'" + escape_invisible(text.replace("\\", "\\\\").replace("'", "\\'"), escape=_escape_octal) + "'"


def _escape_octal(character: str) -> str:
    errors = "surrogateescape" if "\udc80" <= character <= "\udcff" else "surrogatepass"
    return "".join(f"\\{byte:03o}" for byte in character.encode(errors=errors))


def escape_unencodable(stream: object) -> None:
    """Reconfigures a text stream to escape the characters that its encoding lacks.

    An ASCII stream that is not a terminal is switched to UTF-8.
    """
    if isinstance(stream, io.TextIOWrapper) and (name := codecs.lookup(stream.encoding).name) != "utf-8":
        stream.reconfigure(
            encoding="utf-8" if name == "ascii" and not stream.isatty() else name, errors="backslashreplace"
        )
