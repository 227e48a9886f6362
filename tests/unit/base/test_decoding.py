"""Text in any Unicode encoding is read alike, and a code page only if it is stated."""

import pytest

from dwd.base.decoding import UndecodableText, decode_chunks

TEXT = "city\r\nKöln 上\n"
UNICODE = ("utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be")


@pytest.mark.parametrize("mark", ["", "\ufeff"])
@pytest.mark.parametrize("encoding", UNICODE)
def test_unicode_is_read_alike_wherever_the_chunks_end(encoding: str, mark: str) -> None:
    content = (mark + TEXT).encode(encoding)
    for size in range(4, len(content) + 1):
        assert "".join(decode_chunks(content[at : at + size] for at in range(0, len(content), size))) == TEXT


@pytest.mark.parametrize(
    ("text", "saved", "stated"),
    [("Köln €", "cp1252", "cp1252"), ("Köln €", "utf-8-sig", "cp1252"), ("一二", "utf-16-le", "utf-16-le")],
)
def test_stated_encoding_applies_unless_there_is_a_byte_order_mark(text: str, saved: str, stated: str) -> None:
    assert "".join(decode_chunks([text.encode(saved)], stated)) == text


@pytest.mark.parametrize(
    ("chunks", "stated", "message"),
    [
        ([b"a\nb", b"\nK\xf6ln"], "utf-8", "line 3 is not valid UTF-8"),
        ([b"a\rb\r\x81"], "cp1252", "line 3 is not valid CP1252"),
        (["\ufeff上\n".encode("utf-16-be"), b"\0\n\xdc\0\0a"], "utf-8", "line 3 is not valid UTF-16"),
        ([b"a\n\xc3"], "utf-8", "line 2 is not valid UTF-8"),
    ],
)
def test_error_names_the_line_and_the_encoding(chunks: list[bytes], stated: str, message: str) -> None:
    with pytest.raises(UndecodableText, match=f"^{message}$"):
        list(decode_chunks(chunks, stated))
