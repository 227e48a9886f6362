"""CORS rules: read, kept, shown again, and applied to origins."""

from collections.abc import AsyncIterator

import pytest

from dwd.api.s3.core.cors import CorsRule, build_cors_headers, decode_rules, encode_rules, read_rules, rules_document
from dwd.base.errors import InvalidArgument
from dwd.base.work import run_to_completion
from tests.support.fakes.gateway import Gateway, gateway

RULES = (
    CorsRule(rule_id="a", origins=("https://*.example.org", "http://one"), methods=("GET", "PUT"), headers=("x-*",)),
    CorsRule(origins=("*",), methods=("HEAD",), exposed=("ETag",), max_age_seconds=60),
)


def test_rules_are_kept_and_shown_as_they_were_read() -> None:
    assert run_to_completion(read_rules(rules_document(RULES))) == RULES
    assert decode_rules(encode_rules(RULES)) == RULES
    assert decode_rules(b"") == ()


@pytest.mark.parametrize(
    ("origin", "method", "asked", "allowed"),
    [
        ("https://a.example.org", "GET", "", "https://a.example.org"),
        ("https://.example.org", "GET", "", "https://.example.org"),
        ("https://example.org", "GET", "", None),
        ("https://a.example.org.evil", "GET", "", None),
        ("http://one", "PUT", "X-Amz-Date, x-other", "http://one"),
        ("http://one", "PUT", "authorization", None),
        ("http://one", "DELETE", "", None),
        ("http://anybody", "HEAD", "", "*"),
        ("", "GET", "", None),
    ],
)
def test_origin_is_told_what_the_first_rule_allows(origin: str, method: str, asked: str, allowed: str | None) -> None:
    headers = {"origin": origin, "access-control-request-headers": asked}
    found = build_cors_headers(RULES, method, headers)
    assert (None if found is None else found["Access-Control-Allow-Origin"]) == allowed


OPEN = "<AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>"


@pytest.mark.parametrize(
    "inside",
    [
        "",
        "<CORSRule><AllowedOrigin>*</AllowedOrigin></CORSRule>",
        "<CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>PATCH</AllowedMethod></CORSRule>",
        "<CORSRule><AllowedOrigin>*.*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>",
        f"<CORSRule>{OPEN}<ExposeHeader>a\nb: c</ExposeHeader></CORSRule>",
    ],
)
def test_rules_that_mean_nothing_are_refused(inside: str) -> None:
    with pytest.raises(InvalidArgument):
        run_to_completion(read_rules(f"<CORSConfiguration>{inside}</CORSConfiguration>".encode()))


CONFIGURATION = rules_document(RULES)


async def test_browser_is_told_before_and_with_every_answer(running: Gateway) -> None:
    assert (await running.call("GET", "/bkt?cors")).status == 404
    assert (await running.call("PUT", "/bkt?cors", CONFIGURATION)).status == 200
    assert b"<MaxAgeSeconds>60</MaxAgeSeconds>" in (await running.call("GET", "/bkt?cors")).body

    for method, status in (("GET", 200), ("DELETE", 403)):
        await running.send(
            f"OPTIONS /bkt/k HTTP/1.1\r\nHost: s3\r\nOrigin: http://one\r\n"
            f"Access-Control-Request-Method: {method}\r\n\r\n".encode()
        )
        answer = await running.receive(method="OPTIONS")
        assert (answer.status, answer.headers.get("access-control-allow-origin")) == (
            status,
            "http://one" if status == 200 else None,
        )
    missing = await running.call("GET", "/bkt/none", headers={"Origin": "http://one"})
    assert (missing.status, missing.headers["access-control-allow-methods"]) == (404, "GET, PUT")
    assert "access-control-allow-origin" not in (await running.call("GET", "/bkt/none")).headers
    assert (await running.call("DELETE", "/bkt?cors")).status == 204


@pytest.fixture
async def running() -> AsyncIterator[Gateway]:
    async with gateway() as found:
        await found.call("PUT", "/bkt")
        yield found
