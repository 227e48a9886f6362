"""Defines the compliance settings, and the validation rules for the names of people who get access keys and grants.

The settings that enable frameworks are in `dwd.base.settings.frameworks`.
"""

import re

from dwd.base.settings.declaration import Level, Setting
from dwd.base.settings.kinds import SWITCH, Duration, Kind, OrWord, Whole
from dwd.base.units import DAY_SECONDS
from dwd.base.validation.fields import Refusal, TextField, register_field
from dwd.base.validation.names import NAME_CHARACTERS_MAX
from dwd.base.validation.rules import length_rule, pattern_rule

ALLOWED_MAX = 100
_MASKED = re.compile(r"\d{6}\*{4,9}(?:\d{4}|\*{4})")


class MaskedNumbers(Kind[tuple[str, ...]]):
    """A list of masked card numbers. Full numbers are rejected, because settings are not secret."""

    @property
    def allowed(self) -> str:
        return f"up to {ALLOWED_MAX} comma-separated masked numbers, such as 411111******1111,490000**********"

    def parse(self, text: str) -> tuple[str, ...]:
        numbers = tuple(number.strip() for number in text.split(","))
        if len(numbers) > ALLOWED_MAX or not all(map(_MASKED.fullmatch, numbers)):
            raise ValueError
        return numbers

    def store(self, value: tuple[str, ...]) -> str:
        """Returns the numbers as the comma-separated text that is stored for the setting."""
        return ",".join(value)


DETECT_PERCENT = Setting(
    name="classes.detect_percent",
    kind=Whole(least=0, most=100, unit="percent"),
    default=0,
    per=Level.BUCKET,
    affects=(
        "Share of writes whose first 64 KiB are scanned to propose data classes. The scan never rejects or "
        "classifies data; see `dwctl compliance proposal list`."
    ),
)
ALLOWED_NUMBERS = Setting(
    name="classes.allowed_numbers",
    kind=OrWord(MaskedNumbers(), "none"),
    default=None,
    per=Level.BUCKET,
    affects=(
        "Number patterns that are not treated as card numbers on write, such as test cards or your own IDs. An "
        "asterisk matches any digit. Logs and errors still mask these numbers."
    ),
)
LOGOFF = Setting(
    name="compliance.logoff",
    kind=Duration(least=5, most=900),
    default=900,
    affects=(
        "Idle timeout for operator, token and browser sessions while HIPAA or PCI-DSS is enabled anywhere. It can "
        "only be shortened. Operators who have enrolled a second factor always have this timeout."
    ),
)
DIRECTORY_PEOPLE: Setting[bool | None] = Setting(
    name="compliance.directory_people",
    kind=OrWord(SWITCH, "auto"),
    default=None,
    affects=(
        "With on, PCI-DSS and HIPAA take each directory account for one person, whose sessions and keys need no "
        "assignment. auto: on, unless the directory was connected before release 1.5 was finalized."
    ),
)
REVIEW_INTERVAL = Setting(
    name="compliance.review_interval",
    kind=Duration(least=DAY_SECONDS, most=180 * DAY_SECONDS),
    default=90 * DAY_SECONDS,
    affects="Maximum time without a completed access review before the check `access.review` is violated.",
)
INCIDENT_SILENCE = Setting(
    name="compliance.incident_silence",
    kind=Duration(least=60, most=30 * DAY_SECONDS),
    default=7 * DAY_SECONDS,
    affects="Maximum time without an update to an open incident before the check `operations.incidents` is violated.",
)
PERSON = register_field(
    TextField(
        name="compliance.person",
        about=(
            "The name of a person to whom keys and grants are assigned. An operator maps to the person with the "
            "same name."
        ),
        rules=(
            length_rule(1, NAME_CHARACTERS_MAX + 1),
            pattern_rule(
                "a-z, 0-9, dot, dash, underscore and @, starting with a letter or digit", r"[a-z0-9][a-z0-9._@-]*"
            ),
        ),
        refusal=Refusal(code="compliance.bad_person"),
    )
)
