"""Regular expressions that somebody outside wrote, matched in time that is known before.

RE2 goes through a text once and never back, so its syntax has no look-around and no back-references. What one character
can cost is the size of the compiled pattern; so size times length is bounded, and longer texts are refused.

Source: Cox, "Regular expression matching can be simple and fast".
"""

from __future__ import annotations

from typing import Any

from dwd.base.errors import InvalidArgument
from dwd.base.units import MIB

PATTERN_CHARACTERS_MAX = 1_024
PROGRAM_MAX = 4_000
"""Instructions. `[a-z]{2,10}/.*` has some thirty, `.{1,255}` 2,300."""
WORK_MAX = 1_500_000
"""Instructions times characters of text: below 20 ms at the worst."""
WORK_A_STEP = 200
"""Some microsecond."""


class Pattern:
    """Raises InvalidArgument validation.pattern for what RE2 does not take, or what is too large."""

    __slots__ = ("_compiled", "_size", "text")

    def __init__(self, text: str) -> None:
        import re2  # noqa: PLC0415 - loaded where somebody has a pattern, not at the start of every daemon

        if len(text) > PATTERN_CHARACTERS_MAX:
            raise _refused(text, f"it is longer than {PATTERN_CHARACTERS_MAX:,} characters")
        options = re2.Options()
        options.max_mem = MIB
        options.log_errors = False
        options.never_capture = True
        try:
            self._compiled: Any = re2.compile(text, options)
        except (re2.error, UnicodeEncodeError) as error:
            told = error.args[0] if error.args else ""
            reason = told.decode(errors="replace") if isinstance(told, bytes) else str(told)
            raise _refused(text, reason) from None
        size: int = self._compiled.programsize
        if size > PROGRAM_MAX:
            raise _refused(text, "its repetitions make it too large")
        self.text = text
        self._size = size

    def steps(self, text: str) -> int:
        """What holding it against `text` costs at most, in microseconds or so."""
        return self._size * len(text) // WORK_A_STEP

    def matches(self, text: str) -> bool:
        """Whether the whole text does. Raises InvalidArgument validation.pattern_text where it is too long to tell."""
        self._require_short(text)
        return self._compiled.fullmatch(text) is not None

    def is_in(self, text: str) -> bool:
        """Whether some part of the text does. Raises as `matches`."""
        self._require_short(text)
        return self._compiled.search(text) is not None

    def _require_short(self, text: str) -> None:
        if self._size * len(text) > WORK_MAX:
            allowed = f"at most {WORK_MAX // self._size:,} characters"
            raise InvalidArgument(
                "validation.pattern_text",
                f"A string of {len(text):,} characters is too long to match against {self.text[:60]!r}.",
                hint=f"this pattern accepts {allowed}",
                rule="pattern",
                allowed=allowed,
            )


def _refused(text: str, why: str) -> InvalidArgument:
    return InvalidArgument(
        "validation.pattern",
        f"invalid pattern {text[:60]!r}: {why[:200]}",
        hint="use RE2 syntax, which has no lookaround or backreferences",
        rule="pattern",
        allowed="an RE2 regular expression",
    )
