"""The URLs in answers lead where they should."""

import posixpath

import pytest

from dwd.api.s3.core.head import parse_head
from dwd.api.s3.core.locations import object_path, object_url, redirect_url
from tests.support.fakes.gateway import gateway
from tests.support.s3.documents import text
from tests.support.s3.forms import post, signed


@pytest.mark.parametrize(
    ("headers", "tls", "url"),
    [
        ({"host": "[::1]:7480"}, True, "https://[::1]:7480/bkt/a/b"),
        ({"host": "bkt.s3.test"}, False, "http://bkt.s3.test/a/b"),
        ({"host": "n", "x-forwarded-proto": "https, http", "x-forwarded-host": "o"}, False, "https://o/bkt/a/b"),
        ({"host": "n:81", "x-forwarded-host": "n"}, False, "http://n:81/bkt/a/b"),
        ({"host": "n", "forwarded": 'for=a;Proto=https;host="o:8", proto=http'}, False, "https://o:8/bkt/a/b"),
        ({"host": "n", "x-forwarded-proto": "javascript", "x-forwarded-host": "a@b/"}, False, "http://n/bkt/a/b"),
        ({}, False, "/bkt/a/b"),
    ],
)
def test_url_has_the_address_that_the_client_used(headers: dict[str, str], *, tls: bool, url: str) -> None:
    assert object_url(headers, "bkt", "a/b", domains=("s3.test",), tls=tls) == url


@pytest.mark.parametrize("key", ["a b+ä%?#\\", "a/../b", "./a", "/a", "a//b", ".", ".."])
def test_path_names_the_key_when_a_client_normalises_it(key: str) -> None:
    head = parse_head("GET", posixpath.normpath(object_path("bkt", key)), {})
    assert (head.bucket, head.key) == ("bkt", key)


def test_redirect_keeps_the_query_and_the_fragment_of_its_target() -> None:
    assert redirect_url("https://a/ä b?x=%20#end", {"key": "k"}) == "https://a/%C3%A4%20b?x=%20&key=k#end"
    for target in ("http://[", "javascript:a", "http://a/\r\nb"):
        assert not redirect_url(target, {})


async def test_form_is_answered_with_the_url_and_the_checksum_of_its_object() -> None:
    async with gateway() as s3:
        await s3.call("PUT", "/bkt")
        fields = {"key": "a b", "success_action_status": "201", "x-amz-checksum-algorithm": "CRC32"}
        answer = await post(s3, signed({**fields, "Content-Language": "de"}), b"hello")
        assert answer.headers["location"] == text(answer, "Location") == "http://s3/bkt/a%20b"
        assert answer.headers["x-amz-checksum-crc32"] == "NhCmhg=="
        assert (await s3.call("HEAD", "/bkt/a%20b")).headers["content-language"] == "de"
