"""Names that look like paths, in all the ways in which people have written `../` (OWASP A01, path traversal)."""

import pytest

from dwd.base.validation.paths import is_plain_path, stays_below_root

CLIMBING = ["..", "../x", "a/../../x", "./../x", "a//../../x", "a/b/../../../x"]
STAYING = ["", "a", "a/..", "a/../b", "a/b/../../c", "..a/b", "a../b", "...", "a/.../b", "/a", "//", "a..b"]


@pytest.mark.parametrize("path", CLIMBING)
def test_path_climbs_when_it_goes_up_more_than_down(path: str) -> None:
    assert not stays_below_root(path)


@pytest.mark.parametrize("path", STAYING)
def test_path_stays_below_when_it_never_does(path: str) -> None:
    assert stays_below_root(path)


@pytest.mark.parametrize(
    "path", ["a", "a/b.txt", "a b/ü.json", ".hidden", "a/..b", "100%", "a%2Bb", "a/", "x.con", "日本/語"]
)
def test_path_is_plain_when_it_names_one_file_everywhere(path: str) -> None:
    assert is_plain_path(path)


@pytest.mark.parametrize(
    "path",
    [
        *CLIMBING,
        "",
        "/",
        "/etc/passwd",
        "a/../b",
        "a/./b",
        "a//b",
        "%2e%2e/x",
        "%2e%2e%2fx",
        "..%2fx",
        "%252e%252e%252fx",
        "%25252e%25252e%25252fx",
        "..\\x",
        "..%5cx",
        "a\\b",
        "..%c0%afx",  # overlong UTF-8 of a slash: not a slash, and not UTF-8 either
        "\uff0e\uff0e/x",  # full-width stops
        "\u2024\u2024/x",  # one dot leaders
        "a\uff0f../b",  # full-width slash
        "C:/x",
        "x:stream",
        "a\0.png",
        "a%00.png",
        "a\r\nSet-Cookie: x",
        "con",
        "a/NUL.txt",
        "com1",
        "a/. ./b",
        "a/..  /b",
        "a /..",
    ],
)
def test_path_is_not_plain_when_somebody_could_take_it_for_another(path: str) -> None:
    assert not is_plain_path(path)


def test_path_is_not_plain_when_encoded_without_end() -> None:
    assert not is_plain_path("%" + "25" * 300 + "41")
