"""What channels decide without I/O: checks, routing, cuts, and the meaning of answers."""

from dataclasses import replace
from fnmatch import fnmatchcase
from itertools import product
from typing import Any

import pytest

from dwd.base.errors import InvalidArgument
from dwd.features.alerting.channels.core.channel import Channel, Kind, Mail, OpsGenieOptions, Secrets
from dwd.features.alerting.channels.core.checks import parse_severities, validate_channel
from dwd.features.alerting.channels.core.exchange import WAIT_SECONDS_MAX, Answer, Request, classify_response
from dwd.features.alerting.channels.core.message_text import fit_text
from dwd.features.alerting.channels.core.notification import Refused, Retry
from dwd.features.alerting.channels.sender import egress_policy_of
from dwd.features.alerting.core.matchers import all_match, parse_matchers
from dwd.features.alerting.core.rule import Severity
from tests.support.fakes.manual_clock import EPOCH_MS

KEY = Secrets(key="SECRET" + "0" * 26)
URL = Secrets(url="https://Hooks.Example.com:443/T0/SECRET?sig=abc")
MAIL = Mail(sender="dwd@example.com", recipients=("ops@example.com",))
REQUEST = Request(url=URL.url, body=b"", confirms=lambda _: True)


@pytest.mark.parametrize(
    ("kind", "secrets", "fields", "endpoint"),
    [
        (Kind.PAGERDUTY, KEY, {}, "https://events.pagerduty.com"),
        (Kind.OPSGENIE, KEY, {"endpoint": "https://[2001:db8::1]:8443/"}, "https://[2001:db8::1]:8443"),
        (Kind.SLACK, URL, {}, "https://hooks.example.com"),
        (Kind.EMAIL, Secrets(), {"endpoint": "smtp://m/a.example", "mail": MAIL}, "smtp://m:587/a.example"),
        (Kind.EMAIL, Secrets(), {"endpoint": "smtps://mail.example.com", "mail": MAIL}, "smtps://mail.example.com:465"),
    ],
)
def test_endpoint_is_kept_in_one_form(kind: Kind, secrets: Secrets, fields: dict[str, Any], endpoint: str) -> None:
    assert validate_channel(Channel(name="c", kind=kind, **fields), secrets).endpoint == endpoint


def test_eu_chooses_the_european_hosts() -> None:
    found = [
        validate_channel(Channel(name="c", kind=kind), KEY, eu=True).endpoint
        for kind in (Kind.PAGERDUTY, Kind.OPSGENIE)
    ]
    assert found == ["https://events.eu.pagerduty.com", "https://api.eu.opsgenie.com"]


@pytest.mark.parametrize(
    ("kind", "secrets", "fields"),
    [
        (Kind.PAGERDUTY, KEY, {"name": "https://SECRET"}),
        (Kind.PAGERDUTY, Secrets(key="SECRET"), {}),
        (Kind.PAGERDUTY, replace(KEY, url=URL.url), {}),
        (Kind.PAGERDUTY, KEY, {"endpoint": "https://pd.example.com/SECRET"}),
        (Kind.OPSGENIE, KEY, {"endpoint": "https://genie.example.com/a?apiKey=SECRET"}),
        (Kind.OPSGENIE, KEY, {"endpoint": f"https://genie.example.com/{KEY.key}"}),
        (Kind.EMAIL, Secrets(), {"endpoint": "smtp://m/SECRET", "mail": MAIL}),
        (Kind.PAGERDUTY, KEY, {"genie": OpsGenieOptions(teams=("a",))}),
        (Kind.PAGERDUTY, KEY, {"networks": ("10.0.0.1/8",)}),
        (Kind.OPSGENIE, Secrets(key=KEY.key + "\r\nX: y"), {}),
        (Kind.OPSGENIE, KEY, {"genie": OpsGenieOptions(priorities={"warning": "P6"})}),
        (Kind.OPSGENIE, KEY, {"genie": OpsGenieOptions(heartbeat="..")}),
        (Kind.SLACK, Secrets(), {"endpoint": URL.url}),
        (Kind.SLACK, Secrets(url="http://hooks.example.com/SECRET"), {}),
        (Kind.SLACK, Secrets(url="file:///SECRET"), {}),
        (Kind.SLACK, Secrets(url="https://user:SECRET@example.com/"), {}),
        (Kind.SLACK, Secrets(url="https://example.com\\.evil.example/SECRET"), {}),
        (Kind.SLACK, Secrets(url="https://example.com:SECRET/"), {}),
        (Kind.WEBHOOK, replace(URL, key="SECRET"), {}),
        (Kind.EMAIL, Secrets(), {"mail": MAIL}),
        (Kind.EMAIL, KEY, {"endpoint": "smtp://m", "mail": MAIL}),
        (Kind.EMAIL, Secrets(), {"endpoint": "smtp://m", "mail": replace(MAIL, recipients=("a@b\nBcc: c@d",))}),
        (Kind.EMAIL, KEY, {"endpoint": "smtp+plain://m", "networks": ("10.0.0.1",), "mail": replace(MAIL, user="u")}),
    ],
)
def test_bad_channel_is_refused_without_its_secret(kind: Kind, secrets: Secrets, fields: dict[str, Any]) -> None:
    with pytest.raises(InvalidArgument) as raised:
        validate_channel(Channel(**{"name": "c", "kind": kind, **fields}), secrets)
    assert raised.value.hint
    assert "SECRET" not in f"{raised.value} {raised.value.hint} {raised.value.__cause__} {secrets}"


def test_channel_without_tls_does_not_reach_the_internet() -> None:
    channel = Channel(name="c", kind=Kind.WEBHOOK, networks=("10.0.0.0/8",))
    reaches = [
        egress_policy_of(replace(channel, endpoint=f"{scheme}://h")) for scheme in ("https", "http", "smtp+plain")
    ]
    assert [reach.permits("8.8.8.8") for reach in reaches] == [True, False, False]


def test_channel_takes_its_severities_and_labels() -> None:
    channel = Channel(
        name="c", kind=Kind.SLACK, severities=parse_severities(["Critical"]), matchers=parse_matchers(["node=n1"])
    )
    asked = [(Severity.CRITICAL, "n1"), (Severity.WARNING, "n1"), (Severity.CRITICAL, "n2")]
    assert [channel.accepts_alert(severity, {"node": node}) for severity, node in asked] == [True, False, False]
    assert (parse_severities([]), parse_severities(["none"])) == (tuple(Severity), ())
    with pytest.raises(InvalidArgument):
        parse_severities(["none", "info"])


@pytest.mark.parametrize(
    ("text", "holds"),
    [
        ("b=~log*", True),
        ("b=~l?gs[1]", False),
        ("b=~logs[1]", True),
        ("b!~*1*", False),
        ("b=log*", False),
        ("c=", True),
    ],
)
def test_only_a_star_is_special_in_a_matcher(text: str, holds: bool) -> None:
    assert all_match(parse_matchers([text]), {"b": "logs[1]"}) is holds


@pytest.mark.parametrize("text", ["rule=~Backup.*", "node=~n1|n2", "node!~.+", "node=~^n1"])
def test_regular_expression_is_refused_rather_than_fitting_nothing(text: str) -> None:
    with pytest.raises(InvalidArgument, match="regular expression"):
        parse_matchers([text])


def test_stars_match_as_in_a_shell() -> None:
    texts, patterns = (["".join(one) for n in range(5) for one in product(signs, repeat=n)] for signs in ("ab", "ab*"))
    for text, pattern in product(texts, patterns):
        assert all_match(parse_matchers([f"b=~{pattern}"]), {"b": text}) is fnmatchcase(text, pattern), (text, pattern)


def test_cut_splits_neither_a_character_nor_an_escape() -> None:
    escapes = str.maketrans({"<": "&lt;"})
    assert [fit_text("<<<", most, escapes) for most in (12, 11, 10)] == ["&lt;&lt;&lt;", "&lt;&lt;…", "&lt;…"]
    assert fit_text("😀😀😀", 10) == "😀…"


@pytest.mark.parametrize(
    ("header", "body", "seconds"),
    [
        ("7", b"", 7),
        ("Tue, 14 Nov 2023 22:14:20 GMT", b"", 60),
        ("Tue, 14 Nov 2000 22:14:20 GMT", b"", 0),
        ("", b'{"retry_after": 1.5}', 1.5),
        ("1e999", b"", WAIT_SECONDS_MAX),
        ("nan", b"", 0),
        ("soon", b"", 0),
        ("", b"[" * 30_000, 0),
    ],
    ids=range(8),
)
def test_wait_that_the_vendor_asks_for_is_kept_within_bounds(header: str, body: bytes, seconds: float) -> None:
    outcome = classify_response(REQUEST, Answer(status=429, retry_after=header, body=body), URL, EPOCH_MS)
    assert outcome == Retry(reason="the server returned 429", after_seconds=seconds)


def test_refusal_quotes_the_vendor_without_secrets_or_control_characters() -> None:
    answer = Answer(status=404, body=b"no\n\x1b[31m token SECRET")
    outcome = classify_response(REQUEST, answer, URL, EPOCH_MS)
    assert isinstance(outcome, Refused)
    assert outcome.reason == "the server returned 404: no \\x1b[31m token [redacted]"
