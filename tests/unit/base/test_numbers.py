"""Numbers as text, judged by their value."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dwd.base.numbers import NUMBER_MAX, parse_hex, parse_number
from dwd.base.settings.proposal import Texts
from dwd.blocks.healing.core.heal_settings import EXPOSURE_MINUTES, PACE
from dwd.runtime.config.values import Address

HUGE = "9" * 5_000
"""More digits than Python itself would read."""


@given(number=st.integers(0, 2**70), zeros=st.integers(0, 5_000))
def test_number_is_its_value_when_padded_and_the_largest_when_too_large(number: int, zeros: int) -> None:
    assert parse_number("0" * zeros + str(number)) == min(number, NUMBER_MAX)
    assert parse_hex(b"0" * zeros + f"{number:x}".encode()) == min(number, NUMBER_MAX)


@pytest.mark.parametrize("text", ["", "-1", "+1", " 1", "1_0", "1.0", "x", "\u0661", "\u00b2"])
def test_text_is_no_number_when_anything_but_digits_is_in_it(text: str) -> None:
    assert parse_number(text) is None
    assert parse_hex(text.encode() if text != "x" else b"g") is None


def test_settings_and_addresses_do_not_stumble_when_a_number_is_long() -> None:
    assert PACE.effective_value(Texts({PACE.name: HUGE})) is None
    assert EXPOSURE_MINUTES.effective_value(Texts({EXPOSURE_MINUTES.name: HUGE})) == EXPOSURE_MINUTES.default
    assert Address.parse("h:000000007400").port == 7_400
    with pytest.raises(ValueError, match="65535"):
        Address.parse(f"h:{HUGE}")
