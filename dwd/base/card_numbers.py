"""Finds and masks the numbers of payment cards (primary account numbers, PANs).

A card number must have a prefix and length that an issuer uses, and a valid Luhn digit. It must also be written either
without separators, or in the usual groups with spaces or hyphens.

Source: ISO/IEC 7812-1 (Luhn digit); PCI DSS 4.0.1, 3.4.1 (at most the issuer's digits and the last four are shown).
Hazard: about 2 in 100 random 16-digit numbers are mistaken for card numbers.
"""

import re
from collections.abc import Iterator

CHARACTERS_MAX = 23
"""The longest written form: 19 digits in five groups."""
CONTEXT = 2
"""The number of characters needed on each side of a match to tell that it is not part of a longer token."""

_RANGES = (
    # From and to these first four digits, and the lengths that are in use.
    ("4000", "4999", (16, 19)),  # Visa
    ("5100", "5599", (16,)),  # Mastercard
    ("2221", "2720", (16,)),
    ("3400", "3499", (15,)),  # American Express
    ("3700", "3799", (15,)),
    ("6011", "6011", (16, 19)),  # Discover
    ("6440", "6599", (16, 19)),
    ("3528", "3589", (16, 19)),  # JCB
    ("3000", "3059", (14,)),  # Diners Club
    ("3600", "3699", (14,)),
    ("6200", "6299", (16, 19)),  # UnionPay
    ("2200", "2204", (16,)),  # Mir
)
_DOUBLED = str.maketrans("0123456789", "0246813579")
# Nineteen plain digits are nearly always a 64-bit id, so that length counts in groups only.
_FORMS = (
    r"[2-6]\d{3}(?:\d{10,12}|(?P<gap>GAP)(?:\d{4}(?P=gap)\d{4}(?P=gap)\d{4}(?:(?P=gap)\d{3})?|\d{6}(?P=gap)\d{4,5}))"
)
# Not a piece of a word, of a decimal fraction or of a longer id with hyphens.
_ALONE = re.compile(
    rf"(?<![0-9A-Za-z])(?<!\d[.\-]){_FORMS.replace('GAP', '[ -]')}(?![0-9A-Za-z]|[.\-]\d)".encode(), re.ASCII
)
# Masking errs to the other side: letters may touch the digits, unless all of it is a hash. Paths have %20 for a space.
_ANYWHERE = re.compile(rf"[0-9a-fA-F]{{32,}}|(?:(?<!\d)|(?<=%20)){_FORMS.replace('GAP', '[ _+-]|%20')}(?!\d)", re.ASCII)
# The first digit stands apart, because `re` then skips to it in C. Every error and audit event passes this pattern.
_LIKELY = re.compile(r"[0-9][0-9]{3}[ _+%-]?[0-9]{4}")
_SHAPES = bytes(48 if 48 <= byte <= 57 else 45 if byte in b" -" else 46 for byte in range(256))
_SHAPES_OF_CARDS = (b"0" * 14, b"0000-0000-0000-0000", b"0000-000000-0000")


def is_card_number(digits: str) -> bool:
    """Returns whether the digits have a known issuer's prefix and length, and a valid Luhn check digit."""
    issuer, length = digits[:4], len(digits)
    if not any(first <= issuer <= last and length in lengths for first, last, lengths in _RANGES):
        return False
    return sum(map(int, digits[-1::-2] + digits[-2::-2].translate(_DOUBLED))) % 10 == 0


def find_card_numbers(data: bytes) -> Iterator[tuple[int, int, str]]:
    """Yields start, end and digits of each card number that stands alone in ASCII or UTF-8 text."""
    shape = data.translate(_SHAPES)
    if any(
        card_shape in shape for card_shape in _SHAPES_OF_CARDS
    ):  # many times faster than the pattern, and mostly false
        for match in _ALONE.finditer(data):
            if digits := _extract_card_number(match[0].decode(), (match["gap"] or b"").decode()):
                yield match.start(), match.end(), digits


def mask_card_digits(digits: str) -> str:
    """Returns the first six and the last four digits, with stars between them."""
    return digits[:6] + "*" * (len(digits) - 10) + digits[-4:]


def mask_card_numbers(text: str) -> str:
    """Returns the text with every card number in it masked."""
    return _ANYWHERE.sub(_mask, text) if _LIKELY.search(text) else text


def _mask(match: re.Match[str]) -> str:
    digits = _extract_card_number(match[0], match["gap"] or "") if match["gap"] or match[0].isdigit() else ""
    return mask_card_digits(digits) if digits else match[0]


def _extract_card_number(written: str, gap: str) -> str:
    """Returns the card number's digits, or "" if invalid. A fifth group may be a trailing security code."""
    digits = written.replace(gap, "")
    return next((number for number in (digits, digits[:16] if gap else "") if is_card_number(number)), "")
