"""Named keys against a stand-in for Vault that can misbehave. tests/integration/test_vault.py uses the real one."""

import asyncio
import base64
import json
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from dwd.base.errors import Unavailable
from dwd.base.json_form import to_json
from dwd.net.keys import vault
from dwd.net.keys.data_keys import NAMED_PURPOSE, OpenedKeys, new_key, new_named_key
from dwd.net.keys.keyring import new_keyring
from dwd.runtime.tasks import Tasks
from tests.support.fakes.manual_clock import ManualClock


class Site:
    """Source: Vault's HTTP API for the transit engine. `answer` replaces every response, and is made up."""

    def __init__(self, tasks: Tasks) -> None:
        self.ring, self.clock, self.answer, self.calls, self.box = new_keyring(), ManualClock(), None, 0, b""
        self.keys = vault.VaultKeys(self.ring, self.clock, tasks)

    async def serve(self, request: web.Request) -> web.Response:
        self.calls += 1
        ((_, text),) = (await request.json()).items()
        return (
            await self.answer() if self.answer else web.json_response({"data": {"ciphertext": text, "plaintext": text}})
        )

    async def key(self) -> object:
        await self.keys.load("pay", self.box)
        return self.keys.get("pay", self.box)


def plaintext(text: str) -> str:
    return json.dumps({"data": {"plaintext": text}})


@pytest.fixture
async def site() -> AsyncIterator[Site]:
    async with Tasks("test", lambda _name, error: pytest.fail(repr(error))) as tasks:
        made, application = Site(tasks), web.Application()
        application.router.add_post("/v1/transit/{operation}/dwd", made.serve)
        async with TestServer(application) as server:
            transit = vault.Transit(
                address=f"http://127.0.0.1:{server.port}", mount="transit", key="dwd", secret="s3cr3t"
            )
            wrapped = await vault.wrap(transit, new_key(), cache_seconds=100)
            made.box, made.calls = OpenedKeys(made.ring, purpose=NAMED_PURPOSE).encrypt_key("pay", to_json(wrapped)), 0
            yield made


async def test_key_is_fetched_once_and_used_for_the_stated_time_only(site: Site) -> None:
    assert (vault.is_in_vault(site.box), vault.is_in_vault(new_named_key(site.ring, "pay"))) == (True, False)
    assert (len(set(await asyncio.gather(*(site.key() for _ in range(20))))), site.calls) == (1, 1)
    site.answer = lambda: asyncio.sleep(0, web.Response(status=503))
    site.clock.advance(99)
    await site.key()
    site.clock.advance(1)
    with pytest.raises(Unavailable, match=r"named key pay is not available: Vault at http.*it is sealed"):
        await site.key()
    site.answer = None
    site.clock.advance(vault.RETRY_SECONDS)
    await site.key()


@pytest.mark.parametrize(
    ("seconds", "body", "why"),
    [
        (30, "{}", "cannot be used"),
        (0, "<html>", "has no plaintext"),
        (0, plaintext("A" * 70_000), "has no plaintext"),
        (0, plaintext("é"), "a different key"),
        (0, plaintext(base64.b64encode(bytes(32)).decode()), "a different key"),
    ],
    ids=["slow", "page", "huge", "not base64", "other key"],
)
async def test_vault_that_is_slow_or_answers_nonsense_yields_no_key(
    site: Site, monkeypatch: pytest.MonkeyPatch, seconds: int, body: str, why: str
) -> None:
    monkeypatch.setattr(vault, "CALL_SECONDS", 0.1 if seconds else 30)
    site.answer = lambda: asyncio.sleep(seconds, web.Response(text=body))
    for _ in range(3):
        with pytest.raises(Unavailable, match=why) as raised:
            await site.key()
    assert (site.calls <= 1, "s3cr3t" in raised.value.message) == (True, False)


async def test_key_that_background_work_missed_is_kept_fresh_for_its_next_try(site: Site) -> None:
    wrapped = replace(vault.open_vault_key(site.ring, "pay", site.box), cache_seconds=1)
    box = OpenedKeys(site.ring, purpose=NAMED_PURPOSE).encrypt_key("pay", to_json(wrapped))
    with pytest.raises(Unavailable, match="is being fetched"):
        site.keys.get("pay", box)
    async with asyncio.timeout(30):
        while site.calls < 3:  # noqa: ASYNC110 - nothing announces a fetch
            await asyncio.sleep(0.05)
