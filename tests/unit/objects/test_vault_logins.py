"""Logins, renewals and standbys, against a stand-in. tests/integration/test_vault.py uses the real Vault."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from dwd.base.errors import Busy, NoSpace, Unavailable
from dwd.base.json_form import to_json
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import CreateNamedKey
from dwd.net.keys import vault
from dwd.net.keys.data_keys import NAMED_PURPOSE, OpenedKeys, new_key
from dwd.net.keys.keyring import new_keyring
from dwd.objects.vault import logins
from dwd.objects.vault.worker import CHECK_SECONDS, VaultWorker
from tests.support.fakes.alert_bench import Bench
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.fakes.proofs import proves


class Site:
    """Source: Vault's HTTP API. The responses in `queued` come first."""

    transit: vault.Transit

    def __init__(self, meta: MetaClient) -> None:
        self.meta, self.ring, self.clock = meta, new_keyring(), ManualClock()
        self.clock.advance(soon())
        self.secret, self.tokens, self.calls, self.queued, self.renewed_seconds = "good", {"given"}, [], [], 600
        self.processes = [logins.SharedLogins(meta, self.ring, self.clock) for _ in range(8)]

    async def serve(self, request: web.Request) -> web.Response:
        self.calls.append(verb := request.path.rpartition("/")[2])
        body = await request.json() if request.can_read_body else {}
        if self.queued:
            return self.queued.pop(0)
        if verb == "login":
            if body["secret_id"] != self.secret:
                return web.Response(status=400)
            self.tokens.add(token := f"token{len(self.calls)}")
            return web.json_response({"auth": {"client_token": token, "lease_duration": 600}})
        if (token := request.headers["X-Vault-Token"]) not in self.tokens:
            return web.Response(status=403)
        if verb == "revoke-self":
            self.tokens.remove(token)
        text = "".join(body.values())
        facts = {"ciphertext": text, "plaintext": text, "ttl": 200, "creation_ttl": 600, "renewable": True}
        return web.json_response({"data": facts, "auth": {"lease_duration": self.renewed_seconds}})

    async def count_successes(self, transit: vault.Transit) -> int:
        calls = (vault.wrap(transit, new_key(), cache_seconds=5, tokens=each.get_token) for each in self.processes)
        outcomes = await asyncio.gather(*calls, return_exceptions=True)
        assert {type(outcome) for outcome in outcomes} <= {vault.VaultKey, Unavailable}
        return sum(isinstance(outcome, vault.VaultKey) for outcome in outcomes)


@pytest.fixture
async def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    monkeypatch.setattr(logins, "POLL_SECONDS", 0)
    monkeypatch.setattr(vault, "LAG_SECONDS", (0, 0))
    async with object_node(tmp_path) as node:
        made, application = Site(node.meta), web.Application()
        application.router.add_route("*", "/{path:.*}", made.serve)
        async with TestServer(application) as server:
            address = f"http://127.0.0.1:{server.port}"
            made.transit = vault.Transit(address=address, mount="transit", key="dwd", secret="good", role_id="role")
            yield made


async def test_processes_share_one_login_and_one_refusal(site: Site) -> None:
    assert (await site.count_successes(site.transit), site.calls.count("login")) == (8, 1)
    site.secret, site.tokens = "new", set()
    for minutes, attempts in ((1, 2), (15, 2), (1, 3)):
        site.clock.advance(minutes * 60)
        assert (await site.count_successes(site.transit), site.calls.count("login")) == (0, attempts)
    for number in range(5):
        await site.count_successes(replace(site.transit, secret=f"other{number}"))
    assert site.calls.count("login") == 2 + logins.REFUSALS_MAX
    for process in site.processes[:2]:
        await process.log_in(replace(site.transit, secret="new"))
    assert (await site.count_successes(site.transit), len(site.tokens)) == (8, 1)


async def test_keys_are_fetched_when_control_cannot_be_written(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: object, **__: object) -> None:
        raise NoSpace("raft.no_space", "the disk is full")

    monkeypatch.setattr(site.meta, "control", refuse)
    assert await site.count_successes(site.transit) == 8


async def test_refusal_is_shared_when_control_is_busy(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    write, attempts = site.meta.control, []

    async def accept_every_tenth(*arguments, **options):
        attempts.append(arguments)
        if len(attempts) % 10:
            raise Busy("raft.busy", "too many proposals")
        return await write(*arguments, **options)

    monkeypatch.setattr(site.meta, "control", accept_every_tenth)
    site.secret = "new"
    assert (await site.count_successes(site.transit), site.calls.count("login")) == (0, 1)


async def test_standby_may_lag_and_redirect_once_to_the_same_path(site: Site) -> None:
    def redirect(path: str = "auth/approle/login") -> web.Response:
        return web.Response(status=307, headers={"Location": f"{site.transit.address}/v1/{path}"})

    site.queued = [redirect(), web.Response(status=412), web.Response(status=412)]
    assert (await vault.log_in(site.transit))[0] in site.tokens
    for queued in ([redirect(), redirect()], [redirect("other/login")]):
        site.queued = queued
        with pytest.raises(Unavailable, match="status 307"):
            await vault.log_in(site.transit)
    assert not vault._may_follow("https://localhost/v1/a", "http://localhost/v1/a")


@pytest.fixture
async def alerts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Bench]:
    bench = Bench(tmp_path, monkeypatch)
    with closing(bench.archive):
        await bench.local.begin()
        yield bench


@proves("VaultUnavailable", "VaultTokenExpiring")
async def test_idle_token_is_renewed_and_trouble_raises_alerts(alerts: Bench, site: Site) -> None:
    key = await vault.wrap(replace(site.transit, role_id="", secret="given"), new_key(), cache_seconds=300)
    box = OpenedKeys(site.ring, purpose=NAMED_PURPOSE).encrypt_key("pay", to_json(key))
    await site.meta.control(CreateNamedKey(name="pay", sealed_key=box), deadline=soon())
    worker = VaultWorker(site.meta, site.ring, site.clock)
    await worker.work()
    await worker.work()
    assert site.calls.count("renew-self") == 1
    await alerts.is_quiet("VaultUnavailable", "VaultTokenExpiring")
    site.clock.advance(CHECK_SECONDS)
    site.queued, site.renewed_seconds = [web.Response(status=503)], 200
    with pytest.raises(Unavailable, match=r"pay.*it is sealed"):
        await worker.work()
    await alerts.fires("VaultUnavailable")
    await alerts.fires("VaultTokenExpiring")
    site.renewed_seconds = 600
    await worker.work()
    await alerts.resolves("VaultUnavailable")
    await alerts.resolves("VaultTokenExpiring")


async def test_token_and_refusal_are_shared_without_a_quorum(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    wrong = replace(site.transit, role_id="other", secret="wrong")
    await site.processes[0].get_token(site.transit)
    with pytest.raises(Unavailable):
        await site.processes[0].get_token(wrong)
    await site.meta.refresh_view(deadline=soon())
    for method in ("control", "read"):
        monkeypatch.setattr(site.meta, method, AsyncMock(side_effect=Unavailable("meta.no_leader", "no leader")))
    assert [await site.count_successes(transit) for transit in (site.transit, wrong)] == [8, 0]
    assert site.calls.count("login") == 2


async def test_no_process_logs_in_until_the_quorum_is_back(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await site.count_successes(site.transit)
    site.secret, site.tokens = "new", set()
    site.clock.advance(60)
    with monkeypatch.context() as outage:
        for method in ("control", "read"):
            outage.setattr(site.meta, method, AsyncMock(side_effect=Unavailable("meta.no_leader", "no leader")))
        assert (await site.count_successes(site.transit), site.calls.count("login")) == (0, 1)
    site.secret = "good"
    site.clock.advance(vault.RETRY_SECONDS + 1)
    assert (await site.count_successes(site.transit), site.calls.count("login")) == (8, 2)
