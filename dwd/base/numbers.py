"""Parses numbers from clients and operators. Any number of digits is accepted, and huge values are clamped.

Hazard: do not limit the number of digits. AWS SDK for Java 1 sends `bytes=5-9223372036854775806` to mean "to the end",
and other clients pad with zeros. A limit would reject or ignore such numbers.
"""

NUMBER_MAX = 2**63 - 1
"""The value to which larger numbers are clamped. It exceeds every real quantity, so comparisons are unaffected."""

_DIGITS_MAX = len(str(NUMBER_MAX))
_HEX_DIGITS = b"0123456789abcdefABCDEF"
_HEX_DIGITS_MAX = 16


def parse_number(text: str) -> int | None:
    """Parses ASCII digits and clamps the result to NUMBER_MAX. Returns None for other input."""
    if not (text.isascii() and text.isdigit()):
        return None
    if len(text) > _DIGITS_MAX:
        text = text.lstrip("0") or "0"
        if len(text) > _DIGITS_MAX:
            return NUMBER_MAX
    return min(int(text), NUMBER_MAX)


def parse_hex(text: bytes) -> int | None:
    """Parses hex digits and clamps the result to NUMBER_MAX. Returns None for other input."""
    if not text or text.strip(_HEX_DIGITS):
        return None
    if len(text) > _HEX_DIGITS_MAX:
        text = text.lstrip(b"0") or b"0"
        if len(text) > _HEX_DIGITS_MAX:
            return NUMBER_MAX
    return min(int(text, 16), NUMBER_MAX)
