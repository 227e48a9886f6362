"""Validates and redacts free-text remarks, such as the reason for a change or a review note."""

import re

from dwd.base.card_numbers import mask_card_numbers
from dwd.base.errors import InvalidArgument
from dwd.base.redaction import REDACTED, redact_text

CHARACTERS_MAX = 200
RANDOM_RUNS_SHARE = 0.45
"""The threshold, in runs per character, at which a word counts as random.

A run is a sequence of only uppercase letters, only lowercase letters or only digits. Random text has about 0.6 runs per
character, and names have about 0.3.
"""
_LONG_WORD = re.compile(r"[A-Za-z0-9+/_\-]{16,}")
_RUNS = tuple(map(re.compile, ("[A-Z]+", "[a-z]+", "[0-9]+")))
_ID = re.compile(r"[0-9a-f]{8,}|[0-9A-Z]{12,}")
_NAME = re.compile(r".{,7}|[a-z]+|(?>(?=(?i:[^aeiouy])[a-z]*[aeiouy]|[AEIOUY])[A-Z][a-z]+|[A-Z]*(?:[0-9]+|$))+")
"""Matches one part of an ordinary name, as opposed to a random secret.

Such a part is short, or consists of numbers and of words with vowels, like NodeDiskIsFullOnN2.
"""
_LABELED_SECRET = re.compile(
    r"((?i:(?:password|passphrase|passwd|secret)(?: is| was| ?[:=])) "
    r"|(?i:password|passphrase|passwd) (?![A-Z]{2,}[0-9]|\S*-))"  # tickets and names follow the bare word too
    r"(?=\S*[A-Za-z])(?=\S*(?:[0-9@#%^&]|!\S))\S{6,}"
)


def sanitize_remark(
    text: str, code: str, what: str = "a reason", *, most: int = CHARACTERS_MAX, required: bool = False
) -> str:
    """Validates a remark and returns it redacted for storage. Raises InvalidArgument with `code`."""
    if required and not text.strip():
        raise InvalidArgument(code, f"{what} is required", hint="pass --reason")
    if len(text) > most or not text.isprintable():
        message = f"{what} must be one line of at most {most} characters"
        raise InvalidArgument(code, message, hint="refer to a ticket, and put the details there")
    return mask_secrets(text)[:most]


def mask_secrets(text: str) -> str:
    """Masks card numbers, secrets of a known format, values labeled as passwords, and long words that look random.

    Hazard: a secret that looks like ordinary words or like an ID is not masked.
    """
    text = _LABELED_SECRET.sub(rf"\1{REDACTED}", redact_text(mask_card_numbers(text))[0])
    return _LONG_WORD.sub(lambda word: REDACTED if _looks_random(word[0]) else word[0], text)


def _looks_random(word: str) -> bool:
    if all(map(_NAME.fullmatch, re.split(r"[+/_\-]", word))):
        return False
    capitals, small, digits = (len(run.findall(_ID.sub("", word))) for run in _RUNS)
    return min(capitals, small) > 2 and capitals + small + digits >= RANDOM_RUNS_SHARE * len(word)
