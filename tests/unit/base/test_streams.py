"""No character crashes a program in a locale that lacks it."""

import io

import pytest

from dwd.base.escaping import escape_unencodable


@pytest.mark.parametrize(
    ("encoding", "written"), [("ascii", "é€".encode()), ("latin-1", b"\xe9\\u20ac"), ("utf-8", "é€".encode())]
)
def test_output_keeps_or_names_every_character(encoding, written):
    stream = io.TextIOWrapper(io.BytesIO(), encoding=encoding, write_through=True)
    escape_unencodable(stream)
    stream.write("é€")
    assert stream.buffer.getvalue() == written
