"""Forms show sizes as people type them, and saving a form does not round them."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from dwd.base.numbers import NUMBER_MAX
from dwd.base.quantities import format_exact_bytes, parse_bytes


@pytest.mark.parametrize("text", ["0", "17", "500GiB", "500GB", "1.5TiB", "1500GiB", "1048577"])
def test_size_is_shown_as_typed(text: str) -> None:
    assert format_exact_bytes(parse_bytes(text)) == text


@example(NUMBER_MAX)
@given(st.integers(0, NUMBER_MAX))
def test_shown_size_is_exact(count: int) -> None:
    assert parse_bytes(format_exact_bytes(count)) == count
