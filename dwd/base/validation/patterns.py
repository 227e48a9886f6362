"""Matches untrusted regular expressions in bounded time, with the RE2 engine.

RE2 never backtracks, so it has no lookaround or backreferences. The worst-case cost per character is the compiled
pattern's size. A text is rejected if its length times that size exceeds WORK_MAX.
Source: Cox, "Regular expression matching can be simple and fast".
"""

from typing import Any

from dwd.base.errors import InvalidArgument
from dwd.base.units import MIB

PATTERN_CHARACTERS_MAX = 1_024
PROGRAM_MAX = 4_000
"""The maximum number of RE2 instructions. `[a-z]{2,10}/.*` has about 30, and `.{1,255}` has 2,300."""
WORK_MAX = 1_500_000
"""The limit on a pattern's RE2 instruction count times the text's length. It keeps a match under 20 ms."""
WORK_A_STEP = 200
"""The matching work that takes about a microsecond. Work is measured as RE2 instructions times text length."""


class Pattern:
    """A compiled RE2 pattern. Raises InvalidArgument validation.pattern if it is invalid or too large."""

    __slots__ = ("_compiled", "_size", "text")

    def __init__(self, text: str) -> None:
        import re2  # noqa: PLC0415 - loaded where somebody has a pattern, not at the start of every daemon

        if len(text) > PATTERN_CHARACTERS_MAX:
            raise _pattern_error(text, f"it is longer than {PATTERN_CHARACTERS_MAX:,} characters")
        options = re2.Options()
        options.max_mem = MIB
        options.log_errors = False
        options.never_capture = True
        try:
            self._compiled: Any = re2.compile(text, options)
        except (re2.error, UnicodeEncodeError) as error:
            detail = error.args[0] if error.args else ""
            reason = detail.decode(errors="replace") if isinstance(detail, bytes) else str(detail)
            raise _pattern_error(text, reason) from None
        size: int = self._compiled.programsize
        if size > PROGRAM_MAX:
            raise _pattern_error(text, "its repetitions make it too large")
        self.text = text
        self._size = size

    def estimate_steps(self, text: str) -> int:
        """Returns the worst-case cost of matching `text`, roughly in microseconds."""
        return self._size * len(text) // WORK_A_STEP

    def matches(self, text: str) -> bool:
        """Returns whether the whole text matches. Raises InvalidArgument validation.pattern_text if it is too long."""
        self._require_within_work_limit(text)
        return self._compiled.fullmatch(text) is not None

    def occurs_in(self, text: str) -> bool:
        """Returns whether any part of the text matches. Raises the same error as `matches`."""
        self._require_within_work_limit(text)
        return self._compiled.search(text) is not None

    def _require_within_work_limit(self, text: str) -> None:
        if self._size * len(text) > WORK_MAX:
            allowed = f"at most {WORK_MAX // self._size:,} characters"
            raise InvalidArgument(
                "validation.pattern_text",
                f"A string of {len(text):,} characters is too long to match against {self.text[:60]!r}.",
                hint=f"this pattern accepts {allowed}",
                rule="pattern",
                allowed=allowed,
            )


def _pattern_error(text: str, why: str) -> InvalidArgument:
    return InvalidArgument(
        "validation.pattern",
        f"invalid pattern {text[:60]!r}: {why[:200]}",
        hint="use RE2 syntax, which has no lookaround or backreferences",
        rule="pattern",
        allowed="an RE2 regular expression",
    )
