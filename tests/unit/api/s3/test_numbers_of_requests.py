"""Numbers in requests: of any length, judged by their value."""

import pytest

from dwd.api.s3.core.parameters import parse_int_parameter, parse_page_limit, parse_part_number
from dwd.api.s3.core.payload import plan_payload
from dwd.api.s3.core.ranges import parse_copy_range, parse_range
from dwd.base.errors import DwError
from dwd.objects.core.ranges import RangeRequest, resolve

HUGE = "9" * 5_000
"""More digits than Python itself would read."""


@pytest.mark.parametrize(
    ("text", "start", "end"),
    [
        ("bytes=5-9223372036854775806", 5, 10),  # AWS SDK for Java 1: from 5 to the end
        ("bytes=5-9223372036854775807", 5, 10),
        (f"bytes=5-{HUGE}", 5, 10),
        (f"bytes={'0' * 30}5-{'0' * 30}6", 5, 7),
        (f"bytes=-{HUGE}", 0, 10),
    ],
)
def test_range_ends_with_the_object_when_its_number_is_large(text: str, start: int, end: int) -> None:
    found = resolve(parse_range(text), 10)
    assert (found.start, found.end) == (start, end)


def test_range_is_beyond_the_object_when_its_first_byte_is_large() -> None:
    for text in (f"bytes={HUGE}-", "bytes=9223372036854775806-9223372036854775807"):
        with pytest.raises(DwError) as caught:
            resolve(parse_range(text), 10)
        assert caught.value.code == "objects.range_not_satisfiable"


def test_copy_range_keeps_its_value_when_long() -> None:
    assert parse_copy_range("bytes=0-9223372036854775806") == RangeRequest(first=0, last=2**63 - 2)


def test_query_numbers_count_by_value_when_padded_or_large() -> None:
    assert parse_part_number("0000000000000000000000042") == 42
    assert parse_page_limit({"max-keys": "00000000000000000000000000007"}, "max-keys") == 7
    for text in (HUGE, "10001", "0"):
        with pytest.raises(DwError, match="Part number"):
            parse_part_number(text)
    with pytest.raises(DwError, match="between 0 and 2147483647"):
        parse_int_parameter({"part-number-marker": HUGE}, "part-number-marker", default=0)


def test_length_is_too_large_and_not_malformed_when_it_has_many_digits() -> None:
    for name, payload in (
        ("content-length", "UNSIGNED-PAYLOAD"),
        ("x-amz-decoded-content-length", "STREAMING-UNSIGNED-PAYLOAD-TRAILER"),
    ):
        assert plan_payload({name: "0" * 40 + "5"}, payload).length == 5
        for text, code in ((HUGE, "s3.entity_too_large"), ("5x", "s3.invalid_argument")):
            with pytest.raises(DwError) as caught:
                plan_payload({name: text}, payload)
            assert caught.value.code == code
