"""Features install their checks and handlers before anybody can reach the node."""

import socket
from unittest.mock import Mock

import pytest

from dwctl.dev.layout import free_ports
from dwd.node.config.load import load
from dwd.node.daemon import Daemon
from dwd.node.ports import Ports
from dwd.node.serving import listeners
from tests.support.daemons.install import Node


def listens(address):
    with socket.socket() as probe:
        return probe.connect_ex((address.host, address.port)) == 0


@pytest.mark.campaign
async def test_nothing_listens_until_the_features_have_started(tmp_path, monkeypatch):
    node = Node(tmp_path)
    node.init()
    settings = load(node.config, {"DWD_LISTEN_REGIONS": f"127.0.0.1:{free_ports(1)[0]}"})
    addresses = [getattr(settings.listen, name) for name in ("grpc", "s3", "admin", "regions")]
    start_features = listeners.start_features

    async def start_and_probe(context, features):
        await start_features(context, features)
        assert not any(map(listens, addresses))

    monkeypatch.setattr(listeners, "start_features", start_and_probe)
    daemon = Daemon(settings, on_stop=Mock(), notifier=Mock(ping_seconds=0), ports=Ports())
    try:
        await daemon.start()
        assert all(map(listens, addresses))
        assert daemon._listeners.context.regions.address() == str(settings.listen.regions)
    finally:
        await daemon.stop()
