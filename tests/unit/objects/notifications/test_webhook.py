"""Messages to a real server: taken, signed, or refused."""

import asyncio
import hmac
from collections.abc import AsyncIterator
from contextlib import suppress

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from dwd.base.errors import Conflict, Unavailable
from dwd.objects.notifications.webhook import SIGNATURE, HttpPoster, Webhook


@pytest.fixture
async def server() -> AsyncIterator[TestServer]:
    async def take(request: web.Request) -> web.Response:
        body = await request.read()
        expected = "sha256=" + hmac.digest(b"secret", body, "sha256").hex()
        return web.Response(status=204 if request.headers.get(SIGNATURE) == expected else 403)

    async def move(_: web.Request) -> web.Response:
        raise web.HTTPFound("/take")

    async def encode(request: web.Request) -> web.Response:
        answer = web.Response(body=b"merged")
        answer.enable_compression(web.ContentCoding(await request.text()))
        return answer

    application = web.Application()
    application.add_routes([web.post("/take", take), web.post("/move", move), web.post("/encode", encode)])
    async with TestServer(application) as found:
        yield found


async def test_message_is_signed_with_the_key_of_the_remote(server: TestServer) -> None:
    await HttpPoster().post(Webhook(name="h", url=str(server.make_url("/take")), secret="secret"), b"{}")


@pytest.mark.parametrize(("path", "secret"), [("/take", "another"), ("/move", "secret"), ("/none", "secret")])
async def test_anything_but_2xx_is_a_failure(server: TestServer, path: str, secret: str) -> None:
    with pytest.raises(Unavailable, match="delivery to webhook h failed"):
        await HttpPoster().post(Webhook(name="h", url=str(server.make_url(path)), secret=secret), b"{}")


@pytest.mark.parametrize("whole", [True, False])
async def test_answer_in_single_bytes_counts_when_it_ends_in_time(whole: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"{}")
        text = b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"
        for byte in text if whole else text[:-2]:
            writer.write(bytes([byte]))
            await asyncio.sleep(0)
        await reader.read()
        writer.close()
        ended.set()

    ended = asyncio.Event()
    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        webhook = Webhook(name="h/secret-path", url=f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/")
        if whole:
            await HttpPoster().post(webhook, b"{}")
        else:
            monkeypatch.setattr("dwd.objects.notifications.webhook.SECONDS", 0.2)
            with pytest.raises(Unavailable, match="delivery to webhook h failed: no response within"):
                await HttpPoster().post(webhook, b"{}")
        with suppress(TimeoutError):  # on a slow machine the deadline may have come before the connection
            await asyncio.wait_for(ended.wait(), 1)


async def test_answer_is_declined_when_it_is_compressed(server: TestServer) -> None:
    webhook = Webhook(name="h", url=str(server.make_url("/encode")))
    assert await HttpPoster().ask(webhook, b"identity", bytes_max=99) == b"merged"
    with pytest.raises(Conflict, match="returned an encoded response"):
        await HttpPoster().ask(webhook, b"gzip", bytes_max=99)


async def test_nobody_there_is_a_failure() -> None:
    with pytest.raises(Unavailable, match="delivery to webhook h failed"):
        await HttpPoster().post(Webhook(name="h", url="http://127.0.0.1:1/"), b"{}")


async def test_metadata_service_of_a_cloud_is_not_called(dead_connector: list[str]) -> None:
    with pytest.raises(Unavailable, match="is not allowed"):
        await HttpPoster().post(Webhook(name="h", url="http://169.254.169.254/latest"), b"{}")
    with pytest.raises(Unavailable, match="the connection was lost"):
        await HttpPoster().post(Webhook(name="h", url="http://127.0.0.1:1/"), b"{}")
    assert dead_connector == ["127.0.0.1"]
