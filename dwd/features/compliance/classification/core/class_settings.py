"""The settings of classification."""

from __future__ import annotations

import re

from dwd.base.settings.declaration import Level, Setting
from dwd.base.settings.kinds import Kind, OrWord, Whole

ALLOWED_MAX = 100
_MASKED = re.compile(r"\d{6}\*{4,9}(?:\d{4}|\*{4})")


class MaskedNumbers(Kind[tuple[str, ...]]):
    """A list of card numbers as refusals show them. Whole numbers are not taken, for settings are no secret."""

    @property
    def allowed(self) -> str:
        return f"up to {ALLOWED_MAX} masked numbers with commas, such as 411111******1111,490000**********"

    def parse(self, text: str) -> tuple[str, ...]:
        numbers = tuple(one.strip() for one in text.split(","))
        if len(numbers) > ALLOWED_MAX or not all(map(_MASKED.fullmatch, numbers)):
            raise ValueError
        return numbers

    def store(self, value: tuple[str, ...]) -> str:
        return ",".join(value)


DETECT_PERCENT = Setting(
    name="classes.detect_percent",
    kind=Whole(least=0, most=100, unit="percent"),
    default=0,
    per=Level.BUCKET,
    affects="The detectors look at the first 64 KiB of this share of the writes, and propose data classes. "
    "They refuse nothing and classify nothing: see `dwctl compliance proposal list`.",
)
ALLOWED_NUMBERS = Setting(
    name="classes.allowed_numbers",
    kind=OrWord(MaskedNumbers(), "none"),
    default=None,
    per=Level.BUCKET,
    affects="Numbers that look like these are not taken for card numbers on write, such as test cards or ids of your "
    "own. A star stands for any digit. Logs and errors mask them all the same.",
)
