"""E-mail, against a real SMTP server."""

import asyncio
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.features.alerting.channels.core.channel import Channel, Kind, Mail, Secrets
from dwd.features.alerting.channels.core.notification import Delivered, Notification, Outcome, Refused, Retry
from dwd.features.alerting.channels.sender import deliver
from tests.support.fakes.mail_server import MailServer
from tests.support.fakes.manual_clock import ManualClock
from tests.unit.features.alerting.channels.samples import DOWN, PATIENT_SECONDS, PDF, REPORT, RESOLVED, filled

MAIL = Mail(sender="dwd@storage.a-rather-long-name.example.com", recipients=("a@x.example", "b@x.example"), user="dwd")
CHANNEL = Channel(name="mail", kind=Kind.EMAIL, networks=("127.0.0.1/32",), mail=MAIL)


@pytest.fixture
def server(tmp_path: Path) -> Iterator[MailServer]:
    with MailServer(tmp_path) as made:
        yield made


async def send(server: MailServer, notification: Notification, key: str = MailServer.key, **changes: Any) -> Outcome:
    channel = replace(CHANNEL, **{"endpoint": server.endpoint, "authority": server.certificate.read_bytes(), **changes})
    return await deliver(channel, Secrets(key=key), notification, clock=ManualClock(), seconds=PATIENT_SECONDS)


@pytest.mark.parametrize("scheme", ["smtp", "smtps"])
async def test_report_arrives_with_its_attachment(tmp_path: Path, scheme: str) -> None:
    with MailServer(tmp_path, scheme) as server:
        assert await send(server, REPORT) == Delivered()
    (message,) = server.messages
    assert (message["Subject"], message["To"]) == ("SLOs of March", "a@x.example, b@x.example")
    files = [(one.get_filename(), one.get_content_type(), one.get_content()) for one in message.iter_attachments()]
    assert files == [(PDF.name, PDF.media_type, PDF.content)]


async def test_incident_is_one_thread_and_a_repeat_has_the_same_id(server: MailServer) -> None:
    for one in (DOWN, DOWN, RESOLVED):
        await send(server, one)
    first, again, last = server.messages
    assert first["Message-ID"] == again["Message-ID"] != last["Message-ID"]
    assert first["References"] == last["References"]
    assert (first["Subject"], last["Subject"]) == ("[Critical] Node n2 is down", "[Resolved] Node n2 is down")
    assert "dwctl why n2" in first.get_content()


@pytest.mark.parametrize("text", ["x\r\nBcc: e@evil.example", "=?utf-8?q?x=0D=0ABcc:_e@evil.example?=", "é😀" * 900])
async def test_no_text_adds_a_header(server: MailServer, text: str) -> None:
    assert await send(server, filled(text)) == Delivered()
    assert "Bcc" not in server.messages[0]
    assert "\n" not in server.messages[0]["Subject"]


async def test_nothing_goes_without_tls_unless_the_channel_says_so(tmp_path: Path) -> None:
    anybody = replace(MAIL, user="")
    with MailServer(tmp_path, "smtp+plain") as server:
        stripped = await send(
            server, DOWN, key="", mail=anybody, endpoint=server.endpoint.replace("smtp+plain", "smtp")
        )
        assert (type(stripped), server.messages) == (Refused, [])
        assert await send(server, DOWN, key="", mail=anybody) == Delivered()


async def test_nothing_goes_to_a_server_that_is_not_trusted_or_not_allowed(server: MailServer, tmp_path: Path) -> None:
    (other := tmp_path / "other").mkdir()
    untrusted = await send(server, DOWN, authority=MailServer(other).certificate.read_bytes())
    assert isinstance(untrusted, Retry)
    assert "certificate is not trusted" in untrusted.reason
    assert isinstance(await send(server, DOWN, networks=()), Refused)
    assert server.messages == []


async def test_wrong_password_is_refused(server: MailServer) -> None:
    outcome = await send(server, DOWN, key="another password")
    assert isinstance(outcome, Refused)
    assert outcome.reason == "the server rejected the user and password with 535"


async def test_4xx_passes_and_5xx_does_not(server: MailServer) -> None:
    server.answers = ["451 try later", f"554 no, {server.key}"]
    assert await send(server, DOWN) == Retry(reason="the server returned 451: try later")
    outcome = await send(server, DOWN)
    assert isinstance(outcome, Refused)
    assert outcome.reason == "the server returned 554: no, [redacted]"


@pytest.mark.parametrize(
    ("refusals", "kind", "arrived"),
    [({"b": "550 who?"}, Refused, 1), ({"b": "450 busy"}, Retry, 1), ({"a": "550 who?", "b": "450 busy"}, Retry, 0)],
)
async def test_refused_recipient_is_named(
    server: MailServer, refusals: dict[str, str], kind: type[Refused | Retry], arrived: int
) -> None:
    server.refusals = {f"{name}@x.example": answer for name, answer in refusals.items()}
    outcome = await send(server, DOWN)
    assert isinstance(outcome, kind)
    assert ("b@x.example" in outcome.reason, len(server.messages)) == (True, arrived)


@pytest.mark.parametrize(
    "said", [None, b"", b"\xff\x00 garbage\r\n", b"220-more\r\n" * 50_000, b"421 busy\r\n"], ids=range(5)
)
async def test_broken_server_asks_for_another_attempt(said: bytes | None) -> None:
    async def play(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(said or b"")
        try:
            if said is None:
                await reader.read()
        finally:
            writer.close()

    async with await asyncio.start_server(play, "127.0.0.1", 0) as broken:
        channel = replace(CHANNEL, endpoint=f"smtp://127.0.0.1:{broken.sockets[0].getsockname()[1]}")
        seconds = 0.1 if said is None else 3.0
        assert isinstance(await deliver(channel, Secrets(key="k"), DOWN, clock=ManualClock(), seconds=seconds), Retry)


@pytest.mark.parametrize(
    ("host", "path", "greeting"),
    [("n1", "", "[127.0.0.1]"), ("n1.x.example", "", "n1.x.example"), ("n1", "/dwd.x.example", "dwd.x.example")],
)
async def test_greeting_is_a_full_name_or_an_address(
    server: MailServer, monkeypatch: pytest.MonkeyPatch, host: str, path: str, greeting: str
) -> None:
    monkeypatch.setattr("socket.gethostname", lambda: host)
    assert await send(server, DOWN, endpoint=server.endpoint + path) == Delivered()
    assert set(server.greetings) == {greeting}
