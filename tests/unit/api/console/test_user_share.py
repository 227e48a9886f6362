"""Busy users leave operators a share of the admin listener."""

import asyncio
from functools import partial
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.api.console.user_site import site
from dwd.api.console.user_site.sessions import Login
from dwd.api.rest.options import RestOptions
from dwd.api.s3.exchange import Reply
from dwd.net.http.limiter import ConnectionLimits
from dwd.objects.authentication import Credential
from dwd.objects.s3client.core.requests import Keys
from dwd.objects.values import Caller
from tests.unit.api.console import rig as rigs


@pytest.mark.parametrize(
    "limit",
    [
        {"requests_max": 8},
        {"gate": ConnectionLimits(connections=8, per_address=8)},
        {"gate": ConnectionLimits(transfers=8)},
    ],
)
async def test_operator_gets_in_while_users_fill_the_listener(limit, monkeypatch):
    credential = Credential(caller=Caller(user="kim", access_key="k", admin=False), secret="s", who="user/kim")
    services, progress, release = Mock(), asyncio.Queue(), asyncio.Event()
    services.credentials.find = AsyncMock(return_value=credential)

    async def hold(_view):
        progress.put_nowait(None)
        await release.wait()
        return Reply()

    monkeypatch.setattr(rigs, "ConsoleContext", partial(rigs.ConsoleContext, users=services))
    monkeypatch.setattr(site, "_find_route", lambda *_: (hold, {}))
    async with rigs.console(RestOptions(port=0, place_seconds=0.1, **limit)) as rig:
        secret = rig.site._users.sessions.begin(
            Login(name="kim", keys=Keys(access_key="k", secret_key="s")), credential
        )
        user, requests = rigs.Browser(rig.api, cookie=f"dwd-n1={secret}"), []
        for _ in range(8):
            requests.append(asyncio.create_task(user.get()))  # noqa: TID251
            requests[-1].add_done_callback(progress.put_nowait)
            await progress.get()
        try:
            assert (await (await rig.signed_in()).get()).status == 200
        finally:
            release.set()
            answers = await asyncio.gather(*requests)
        assert [answer.status for answer in answers] == [200] * 6 + [503] * 2
        assert (await user.get()).status == 200
