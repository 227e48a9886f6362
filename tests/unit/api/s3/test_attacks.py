"""What attackers send, by OWASP's names for it, through the S3 listener: refused by name, and others are served on.

Path traversal and its encodings are judged by `tests/unit/base/validation/test_paths.py` too.
"""

from collections.abc import AsyncIterator

import pytest

from dwd.runtime.observability import refusals
from tests.support.fakes.gateway import Gateway, gateway

BOMB = "".join(f'<!ENTITY a{n} "{f"&a{n - 1};" * 10}">' for n in range(1, 10))


@pytest.fixture
async def running() -> AsyncIterator[Gateway]:
    async with gateway() as made:
        assert (await made.call("PUT", "/bkt")).status == 200
        yield made


@pytest.mark.parametrize(
    ("target", "code"),
    [
        # A01 Broken access control: path traversal
        ("/bkt/../../etc/passwd", "InvalidURI"),
        ("/bkt/%2e%2e/%2e%2e/etc/passwd", "InvalidURI"),
        ("/bkt/..%2f..%2fetc%2fpasswd", "InvalidURI"),
        ("/bkt/a/%2E%2E/%2E%2E/x", "InvalidURI"),
        # A03 Injection: bytes that end a name, a line or a check early
        ("/bkt/a%00.png", "InvalidArgument"),
        ("/bkt/..%c0%af..%c0%afetc", "InvalidURI"),  # overlong UTF-8 of a slash
        ("/bkt/%ed%a0%80", "InvalidURI"),  # half of a surrogate pair
        ("/bkt/%ff%fe", "InvalidURI"),
        ("/b%00kt/a", "InvalidBucketName"),
        ("/..%2f..%2fetc/a", "InvalidBucketName"),
        ("/bkt%0d%0aSet-Cookie:x/a", "InvalidBucketName"),
        # A05 Security misconfiguration: nothing is unbounded
        ("/bkt/" + "k" * 1_025, "KeyTooLongError"),
        ("/bkt/" + "%C3%A9" * 513, "KeyTooLongError"),
    ],
)
async def test_target_is_refused_by_name_when_it_attacks(running: Gateway, target: str, code: str) -> None:
    answer = await running.call("PUT", target, b"x")
    assert (answer.status, f"<Code>{code}</Code>" in answer.body.decode()) == (400, True), answer.body
    assert (await running.call("GET", "/bkt")).status == 200


@pytest.mark.parametrize(
    "document",
    [
        f"<!DOCTYPE x [<!ENTITY a0 'lol'>{BOMB}]><Delete>&a9;</Delete>",
        "<!DOCTYPE x [<!ENTITY f SYSTEM 'file:///etc/passwd'>]><Delete><Object><Key>&f;</Key></Object></Delete>",
        "<!DOCTYPE x SYSTEM 'http://127.0.0.1/x.dtd'><Delete/>",
        "<?xml-stylesheet href='x'?><Delete/>",
        "<Delete>" + "<a>" * 100_000,
        "<Delete>" + "<a/>" * 200_000 + "</Delete>",
        "<Delete " + " ".join(f"a{n}=''" for n in range(5_000)) + "/>",
        "<Delete><Object><Key>\x00</Key></Object></Delete>",
    ],
)
async def test_xml_bomb_is_refused_before_it_goes_off(running: Gateway, document: str) -> None:
    answer = await running.call("POST", "/bkt?delete=", document.encode())
    assert (answer.status, b"<Code>MalformedXML</Code>" in answer.body) == (400, True), answer.body


async def test_refusals_are_counted_by_rule_and_door(running: Gateway) -> None:
    def counted() -> float:
        return refusals._REFUSED.values().get((("door", "s3"), ("rule", "traversal")), 0)

    before = counted()
    answer = await running.call("PUT", "/bkt/../x", b"x")
    assert b"<Rule>traversal</Rule>" in answer.body
    assert counted() == before + 1


async def test_header_that_is_no_utf_8_is_refused_where_it_would_be_kept(running: Gateway) -> None:
    for header, status in ((b"If-Match", 400), (b"x-amz-tagging", 400), (b"User-Agent", 403)):
        await running.send(b"PUT /bkt/k HTTP/1.1\r\nHost: s3\r\nContent-Length: 0\r\n" + header + b": \xff\r\n\r\n")
        assert (await running.receive()).status == status
