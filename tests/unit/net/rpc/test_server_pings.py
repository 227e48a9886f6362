"""How long a server waits for the answer to a ping."""

from unittest.mock import MagicMock

import pytest

from dwd.net.rpc import server
from dwd.net.rpc.admission import Limits
from dwd.net.rpc.options import PING_TIMEOUT_MS


@pytest.mark.parametrize("wide_area", [False, True])
def test_only_a_wide_area_server_waits_longer(wide_area, monkeypatch):
    create_server = MagicMock()
    monkeypatch.setattr("grpc.aio.server", create_server)
    monkeypatch.setattr(server, "_read_expiry", lambda _: 0)
    server.RpcServer("127.0.0.1:0", MagicMock(), MagicMock(), clock=MagicMock(), limits=Limits(wide_area=wide_area))
    options = dict(create_server.call_args.kwargs["options"])
    assert (options["grpc.http2.ping_timeout_ms"] > PING_TIMEOUT_MS) is wide_area
