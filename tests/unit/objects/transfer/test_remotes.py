"""A node has one connection pool for each remote, and closes every pool that it opens."""

import asyncio
import ssl
from unittest.mock import MagicMock

from dwd.objects.s3client.server import Server
from dwd.objects.transfer.remotes import Remotes


async def test_no_pool_stays_open_when_first_calls_with_a_custom_ca_overlap(monkeypatch):
    servers = []

    def create_server(**options):
        servers.append(Server(**options))
        return servers[-1]

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    monkeypatch.setattr("dwd.objects.transfer.remotes.Server", create_server)
    monkeypatch.setattr("dwd.objects.transfer.remotes.client_context", lambda *_, **__: context)
    remotes = Remotes(meta=MagicMock(), ring=MagicMock(), clock=MagicMock(), rng=MagicMock())
    row = MagicMock(authority=b"a certificate")
    shared = await asyncio.gather(*(remotes._ensure_server(row) for _ in range(3)))
    await remotes.close()
    assert [server._session.closed for server in servers] == [True]
    assert shared == servers * 3
