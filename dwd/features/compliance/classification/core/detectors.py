"""Recognizes sensitive data from the first bytes of an object.

To keep false positives rare, each detector needs a check digit, a magic number or a keyword beside a value. `python -m
perf.features.bench_detectors` counts false positives.
"""

import re
from collections.abc import Callable, Collection

from dwd.base.card_numbers import CHARACTERS_MAX, CONTEXT, find_card_numbers, mask_card_digits
from dwd.base.errors import InvariantViolation
from dwd.base.formats.classification import DataClass
from dwd.base.frozen import frozen
from dwd.base.units import KIB
from dwd.objects.screen_port import EDGE_BYTES

SAMPLE_BYTES = 64 * KIB
CARDS = "card number"

_HL7 = re.compile(rb"\x0b?MSH\|\^~\\&[|#]")
_FHIR = re.compile(rb'"resourceType"\s{0,8}:\s{0,8}"Patient"')
_FHIR_PERSON = re.compile(rb'"birthDate"\s{0,8}:\s{0,8}"\d{4}')
_SSN = re.compile(
    rb"(?:\bssn|social security(?: number)?)\W{1,8}(?!000|666|9)\d{3}-(?!00)\d\d-(?!0000)\d{4}(?![\d-])", re.IGNORECASE
)
_IBAN = re.compile(rb"\b([A-Z]{2})\d\d(?: ?[A-Z0-9]{4}){2,7}(?: ?[A-Z0-9]{1,3})?\b")
_IBAN_LENGTHS = {b"NO": 15, b"BE": 16, b"DK": 18, b"FI": 18, b"NL": 18, b"AT": 20, b"LU": 20, b"CH": 21, b"DE": 22}
_IBAN_LENGTHS |= {b"GB": 22, b"IE": 22, b"CZ": 24, b"ES": 24, b"SE": 24, b"PT": 25, b"FR": 27, b"IT": 27, b"PL": 28}
_PRIVATE_KEY = re.compile(rb"-----BEGIN (?:RSA |EC |DSA |OPENSSH )?PRIVATE KEY-----(?:\r?\n|\\n)[A-Za-z0-9+/]{60}")
PIECE_BYTES = 32 * KIB
"""The maximum number of bytes to search in one call. It is limited because a search holds the GIL."""

if EDGE_BYTES < CHARACTERS_MAX + 2 * CONTEXT:
    raise InvariantViolation("the edge of a part must fit a card number and its surrounding bytes")


@frozen(kw_only=False)
class Detector:
    name: str
    proposes: DataClass
    finds: Callable[[bytes], object]


def _has_iban(sample: bytes) -> bool:
    """Returns whether the sample contains an IBAN with valid check digits.

    Source: ISO 13616. With its first four characters moved to the end, the number leaves 1 when divided by 97.
    """
    for match in _IBAN.finditer(sample):
        text = match[0].replace(b" ", b"").decode()
        if len(text) == _IBAN_LENGTHS.get(match[1]):
            number = "".join(str(int(character, 36)) for character in text[4:] + text[:4])
            if int(number) % 97 == 1:
                return True
    return False


DETECTORS = (
    Detector("DICOM image", DataClass.PHI, lambda sample: sample[128:134] == b"DICM\x02\x00"),
    Detector("HL7 message", DataClass.PHI, lambda sample: _HL7.match(sample) and re.search(rb"[\r\n]PID\|", sample)),
    Detector("FHIR patient", DataClass.PHI, lambda sample: _FHIR.search(sample) and _FHIR_PERSON.search(sample)),
    Detector("social security number", DataClass.CONFIDENTIAL, _SSN.search),
    Detector("IBAN", DataClass.CONFIDENTIAL, _has_iban),
    Detector("private key", DataClass.CONFIDENTIAL, _PRIVATE_KEY.search),
)


def detect(sample: bytes, *, whole: bool, allowed: Collection[str] = ()) -> dict[str, DataClass]:
    """Maps the name of each matching detector to the data class that it proposes.

    `whole` means that the sample is the entire object.
    """
    matches = {detector.name: detector.proposes for detector in DETECTORS if detector.finds(sample)}
    scanner = CardScanner(allowed)
    if scanner.feed(sample) or (whole and scanner.end()):
        matches[CARDS] = DataClass.PCI
    return matches


class CardScanner:
    """Scans a stream for card numbers, keeping only its last EDGE_BYTES.

    `feed` and `end` return the first number found, masked, or an empty string.

    `allowed` lists masked numbers to ignore. An entry that ends in `****` matches any last four digits.
    """

    def __init__(self, allowed: Collection[str] = ()) -> None:
        self._allowed = frozenset(allowed)
        self._tail = b""
        self._cut = False
        """Whether other bytes precede the tail."""

    def feed(self, data: bytes | bytearray | memoryview) -> str:
        for offset in range(0, len(data), PIECE_BYTES):
            window = self._tail + bytes(data[offset : offset + PIECE_BYTES])
            if number := self._search(window, len(window) - CONTEXT):
                return number
            self._tail, self._cut = window[-EDGE_BYTES:], self._cut or len(window) > EDGE_BYTES
        return ""

    def mark_gap(self) -> None:
        """Marks a gap in the stream. Digits next to it may belong to a longer number, so they are ignored."""
        self._tail, self._cut = b"", True

    def end(self) -> str:
        return self._search(self._tail, len(self._tail))

    def _search(self, window: bytes, last: int) -> str:
        first = CONTEXT if self._cut else 0
        for start, end, digits in find_card_numbers(window):
            shown = mask_card_digits(digits)
            if first <= start and end <= last and self._allowed.isdisjoint((shown, shown[:-4] + "****")):
                return shown
        return ""
