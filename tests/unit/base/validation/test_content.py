"""Content types as declared and as bytes tell them; patterns of strangers."""

import gzip
import io
import sqlite3
import tarfile
import zipfile

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.validation.media_types import is_allowed, normalize_media_type, parse_type_pattern
from dwd.base.validation.patterns import PATTERN_CHARACTERS_MAX, Pattern
from dwd.base.validation.sniffing import HEAD_BYTES, is_compatible_type, sniff_content_type


def packed_zip() -> bytes:
    made = io.BytesIO()
    with zipfile.ZipFile(made, "w") as archive:
        archive.writestr("a", "b")
    return made.getvalue()


def packed_tar() -> bytes:
    made = io.BytesIO()
    with tarfile.open(fileobj=made, mode="w") as archive:
        archive.addfile(tarfile.TarInfo("a"))
    return made.getvalue()


@pytest.mark.parametrize(
    ("declared", "found"),
    [
        ("Image/PNG", "image/png"),
        ("text/html; charset=utf-8", "text/html"),
        ("application/vnd.api+json;x=1", "application/vnd.api+json"),
        ("", ""),
        ("png", ""),
        ("image/", ""),
        ("image/png, text/html", ""),
        ("image/png\r\nx: y", ""),
        ("image /png", ""),
        ("image/png" * 100, ""),
    ],
)
def test_essence_is_found_or_nothing(declared: str, found: str) -> None:
    assert normalize_media_type(declared) == found


@pytest.mark.parametrize(
    ("allowed", "media_type", "fits"),
    [
        ("image/*", "image/png", True),
        ("image/png", "image/jpeg", False),
        ("*/*", "a/b", True),
        ("*/*", "", False),
        ("application/*+json", "application/vnd.api+json", True),
        ("application/*+json", "application/json", False),
        ("image/*", "imagex/png", False),
    ],
)
def test_type_is_allowed_by_wildcards(allowed: str, media_type: str, fits: bool) -> None:
    assert is_allowed(media_type, [allowed]) is fits


def test_allowed_types_are_checked_when_they_are_named() -> None:
    assert parse_type_pattern("Image/*") == "image/*"
    for text in ("", "png", "*", "*/png", "image/*/x", "image/p*", "a/b;c=d", "x" * 300 + "/y"):
        with pytest.raises(InvalidArgument):
            parse_type_pattern(text)


DATABASE = sqlite3.connect(":memory:")
DATABASE.execute("CREATE TABLE t (a)")


@pytest.mark.parametrize(
    ("head", "found"),
    [
        (b"", ""),
        (b"hello, world\n", "text/plain"),
        ("grüße".encode(), "text/plain"),
        (b"BMW and MZ were makers of motorcycles", "text/plain"),
        (b"ID3 is a tag, PAR1 is not", "text/plain"),
        (b"\xff\xfea\x00b\x00", "text/plain"),
        (b"\x00\x01\x02\x03", "application/octet-stream"),
        (b" \n<!DOCTYPE html><html>", "text/html"),
        (b"<script>alert(1)</script>", "text/html"),
        (b"GIF89a<script>alert(1)</script>", "image/gif"),
        (b"%PDF-1.7\n", "application/pdf"),
        (b"RIFF\x10\x00\x00\x00WEBPVP8 ", "image/webp"),
        (b"\x00\x00\x00\x18ftypmp42\x00\x00", "video/mp4"),
        (gzip.compress(b"x", mtime=0), "application/gzip"),
        (packed_zip(), "application/zip"),
        (packed_tar(), "application/x-tar"),
        (DATABASE.serialize(), "application/vnd.sqlite3"),
        (b"MZ\x90\x00", "application/x-msdownload"),
        (b"\x7fELF\x02\x01", "application/x-executable"),
    ],
)
def test_type_is_told_by_the_first_bytes(head: bytes, found: str) -> None:
    assert sniff_content_type(head[:HEAD_BYTES]) == found


@pytest.mark.parametrize(
    ("declared", "head", "fits"),
    [
        ("image/png", b"GIF89a", False),
        ("image/png", b"just text", False),
        ("image/jpg", b"\xff\xd8\xff\xe0", True),
        ("application/vnd.openxmlformats-officedocument.wordprocessingml.document", packed_zip(), True),
        ("application/x-tar", gzip.compress(b"x", mtime=0), True),
        ("application/json", b'{"a": 1}', True),
        ("application/json", b"\x00\x01", False),
        ("application/json", packed_zip(), False),
        ("text/plain", b"\x7fELF", False),
        ("text/plain", b"<html>", True),
        ("image/svg+xml", b"<svg/>", True),
        ("video/x-own", b"\x00\x01\x02", True),
        ("video/x-own", b"<script>", False),
        ("application/x-own", b"text", True),
        ("application/octet-stream", b"MZ\x90\x00", True),
        ("text/csv", b"", True),
        ("", b"\x7fELF", False),
    ],
)
def test_declared_type_goes_with_the_bytes_or_not(declared: str, head: bytes, fits: bool) -> None:
    assert is_compatible_type(declared, sniff_content_type(head)) is fits


def test_pattern_matches_whole_texts_or_parts() -> None:
    pattern = Pattern(r"cats/[a-z]+\.jpg")
    assert [pattern.matches(text) for text in ("cats/tom.jpg", "xcats/tom.jpg", "cats/tom.jpg\n")] == [
        True,
        False,
        False,
    ]
    assert pattern.occurs_in("xcats/tom.jpgx")


@pytest.mark.parametrize("text", ["(", r"(a)\1", "(?=a)", "(?<!a)b", "a{1001}", "((a{100}){100}){100}", "\ud800"])
def test_pattern_is_refused_when_it_is_not_re2_or_too_large(text: str) -> None:
    with pytest.raises(InvalidArgument) as caught:
        Pattern(text)
    assert (caught.value.code, caught.value.fields["rule"]) == ("validation.pattern", "pattern")


def test_pattern_is_refused_when_it_is_long() -> None:
    Pattern("a" * PATTERN_CHARACTERS_MAX)
    with pytest.raises(InvalidArgument):
        Pattern("a" * (PATTERN_CHARACTERS_MAX + 1))


@pytest.mark.parametrize("bomb", ["(a+)+$", "(a|aa)+$", "(a*)*b", "^(([a-z])+.)+[A-Z]([a-z])+$", "(.*a){20}b"])
def test_pattern_that_would_go_back_for_ever_is_done_at_once(bomb: str) -> None:
    assert not Pattern(bomb).matches("a" * 1_000 + "!")


def test_text_is_refused_when_it_is_too_long_for_a_large_pattern() -> None:
    pattern = Pattern("((a{0,30}){0,30})y")
    with pytest.raises(InvalidArgument) as caught:
        pattern.occurs_in("a" * 100_000)
    assert caught.value.code == "validation.pattern_text"
    assert pattern.estimate_steps("a" * 1_000) > 1_000
