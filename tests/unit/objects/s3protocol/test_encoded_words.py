"""Header values that are not ASCII, as encoded words."""

from email.header import decode_header, make_header

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dwd.objects.s3protocol.encoded_words import encode_header_text


@given(text=st.text(st.characters(exclude_categories=["Cs", "Cc"]), max_size=300))
def test_text_comes_back_when_its_words_are_decoded(text: str) -> None:
    written = encode_header_text(text)
    assert written.isascii()
    if text.isascii():
        assert written == text
        return
    assert all(len(word) <= 75 for word in written.split(" "))
    assert str(make_header(decode_header(written))) == text


@pytest.mark.parametrize("text", ["", "plain", 'attachment; filename="a b.txt"', "=?utf-8?b?w7w=?="])
def test_text_stays_as_it_is_when_it_is_ascii(text: str) -> None:
    assert encode_header_text(text) == text


def test_words_are_the_ones_of_the_rfc() -> None:
    assert encode_header_text("Miniö") == "=?utf-8?b?TWluacO2?="
