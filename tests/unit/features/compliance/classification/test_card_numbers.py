"""Card numbers: what counts as one, in a stream cut anywhere, and where they are masked."""

import io
import json
import logging
from collections.abc import Iterator

import pytest
import structlog

from dwd.api.s3.errors import error_document, s3_error
from dwd.base.card_numbers import find_card_numbers, mask_card_numbers
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.formats.audit.events import TEXT_FIELDS, AuditEvent, Kind, Outcome, decode_event, encode_event
from dwd.base.formats.classification import DataClass
from dwd.features.compliance.classification.core.detectors import CardScanner, detect
from dwd.features.compliance.settings import ALLOWED_NUMBERS
from dwd.runtime.observability import logs
from tests.support.features.classification import CARD, MASKED

CARDS = (CARD, "5555 5555 5555 4444", "3782-822463-10005", "6011111111111117", "30569309025904", "2223003122003222")
OTHERS = (
    "4111111111111112",  # the Luhn digit is wrong
    "1111111111111117",  # nobody issues it
    "411111111111116",  # not at this length
    f"0.{CARD}",
    f"{CARD}.5",
    f"7{CARD}",
    f"{CARD}0000",
    f"a{CARD}f",
    "4111 1111-1111 1111",
    "1234-4111-1111-1111-1111-1234",
)


def scanned(*pieces: bytes, allowed: tuple[str, ...] = ()) -> str:
    scanner = CardScanner(allowed)
    return next(filter(None, map(scanner.feed, pieces)), "") or scanner.end()


@pytest.mark.parametrize("text", CARDS + OTHERS)
def test_verdict_is_the_same_wherever_the_stream_is_cut(text: str) -> None:
    for data in (text.encode(), b"-" * 40 + b" " + text.encode() + b"," + b"x" * 40):
        assert bool(list(find_card_numbers(data))) == (text in CARDS)
        assert all(bool(scanned(data[:at], data[at:])) == (text in CARDS) for at in range(len(data) + 1))
        assert bool(scanned(*(bytes([one]) for one in data))) == (text in CARDS)


def test_number_does_not_count_when_it_is_allowed() -> None:
    assert scanned(f"{CARD} 4012888888881881".encode(), allowed=(MASKED,)) == "401288******1881"
    assert not scanned(CARD.encode(), allowed=("411111**********",))


def test_allow_list_refuses_a_whole_number_and_does_not_repeat_it() -> None:
    with pytest.raises(InvalidArgument) as caught:
        ALLOWED_NUMBERS.parse(CARD)
    assert CARD not in caught.value.message


def test_masking_finds_numbers_in_names_and_paths_but_leaves_hashes() -> None:
    assert mask_card_numbers(f"cc{CARD}.pdf, %20{CARD}") == f"cc{MASKED}.pdf, %20{MASKED}"
    assert mask_card_numbers("/b/4111%201111%201111%201111") == f"/b/{MASKED}"
    assert mask_card_numbers(digest := f"abcdefab{CARD}abcdefab") == digest


def test_errors_and_the_trail_hold_no_card_number() -> None:
    error = NotFound("objects.no_such_key", f"no object {CARD}", hint=f"put {CARD}", key=CARD)
    document = error_document(error, s3_error(error), resource=f"/b/{CARD}", request_id="r").decode()
    act = AuditEvent(at_ms=1, kind=Kind.READ, outcome=Outcome.OK, action="s3:GetObject", target=f"a/{CARD}")
    assert CARD not in f"{error!r} {error.hint} {document}"
    assert decode_event(encode_event(act)).target == f"a/{MASKED}"


@pytest.fixture
def logging_restored() -> Iterator[None]:
    before, root = structlog.get_config(), logging.getLogger()
    handlers, level = root.handlers[:], root.level
    yield
    structlog.configure(**before)
    root.handlers[:], root.level = handlers, level
    logging.captureWarnings(capture=False)


@pytest.mark.usefixtures("logging_restored")
@pytest.mark.parametrize("as_json", [True, False])
def test_log_holds_no_card_number(as_json: bool) -> None:
    logs.configure(stream=(stream := io.StringIO()), as_json=as_json)
    structlog.get_logger("t").error("failed", key=f"é{CARD}", more=[{"a": f"x {CARD}"}], exc_info=ValueError(CARD))
    assert CARD not in stream.getvalue()
    assert stream.getvalue().count(MASKED) == 3
    assert not as_json or json.loads(stream.getvalue())["key"] == f"é{MASKED}"


@pytest.mark.parametrize(
    ("sample", "near_miss", "proposed"),
    [
        (bytes(128) + b"DICM\x02\x00", b"DICM\x02\x00", DataClass.PHI),
        (b"MSH|^~\\&|lab\rPID|1", b"a message begins with MSH|^~\\&|\nPID|", DataClass.PHI),
        (b'{"resourceType": "Patient", "birthDate": "1970"}', b'{"resourceType": "Patient"}', DataClass.PHI),
        (b"SSN: 219-09-9999", b"part 219-09-9999", DataClass.CONFIDENTIAL),
        (b"DE89 3704 0044 0532 0130 00", b"DE88 3704 0044 0532 0130 00", DataClass.CONFIDENTIAL),
        (
            b"-----BEGIN PRIVATE" + b" KEY-----\n" + b"A" * 64,
            b"-----BEGIN PRIVATE" + b" KEY-----",
            DataClass.CONFIDENTIAL,
        ),
        (CARD.encode(), b"4111111111111112", DataClass.PCI),
    ],
)
def test_detector_fires_on_its_data_and_not_on_a_near_miss(
    sample: bytes, near_miss: bytes, proposed: DataClass
) -> None:
    assert list(detect(sample, whole=True).values()) == [proposed]
    assert not detect(near_miss, whole=True)


@pytest.mark.parametrize("field", sorted(set(TEXT_FIELDS[2:]) - {"certificate", "request_id"}))
def test_trail_masks_a_card_number_in_whichever_field_it_stands_alone(field: str) -> None:
    act = AuditEvent(at_ms=1, kind=Kind.READ, outcome=Outcome.OK, **{"action": "s3:GetObject", field: CARD})
    assert getattr(decode_event(encode_event(act)), field) == MASKED
