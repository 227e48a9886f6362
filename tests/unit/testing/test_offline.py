"""The guard that keeps the tests on loopback. The socket under it is a double, so nothing is ever sent."""

import socket
from types import SimpleNamespace

import pytest

from tests.support import offline


def test_only_loopback_reaches_the_socket(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(offline, "attempts", [])
    reached: list[str] = []
    connect = offline.guarded(lambda _socket, address: reached.append(address[0]))
    double = SimpleNamespace(family=socket.AF_INET6)
    for host in ("127.0.0.2", "::1", "::ffff:127.0.0.1", "localhost"):
        connect(double, (host, 80))
    for host in ("192.0.2.1", "2001:db8::1", "example.invalid"):
        with pytest.raises(OSError, match="tests stay on loopback"):
            connect(double, (host, 80))
    assert reached == ["127.0.0.2", "::1", "::ffff:127.0.0.1", "localhost"]
    assert offline.attempts == ["192.0.2.1", "2001:db8::1", "example.invalid"]


def test_no_name_server_is_asked() -> None:
    resolve = offline.without_dns(lambda *arguments: arguments[-1])
    assert (resolve("example.invalid", 80), resolve("localhost", 80)) == (socket.AI_NUMERICHOST, 0)
