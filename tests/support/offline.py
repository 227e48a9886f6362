"""Keeps the tests on loopback: a test that tries to reach another address fails, and nothing is sent.

This covers the `socket` module in the process of the tests, and with it asyncio, aiohttp and boto3. To cover daemons
and other programs too, run the tests in a network namespace (docs/development.md#testing).
"""

import errno
import socket
from collections.abc import Iterator
from ipaddress import ip_address
from typing import Any

import aiohttp
import pytest

attempts: list[str] = []
"""The outside addresses that the current test has tried to reach."""


def is_local(host: str | bytes | None) -> bool:
    text = host.decode() if isinstance(host, bytes) else host
    if text in {None, "", "localhost"}:
        return True
    try:
        address = ip_address(text)
    except ValueError:
        return False
    address = getattr(address, "ipv4_mapped", None) or address
    return address.is_loopback or address.is_unspecified


def guarded(method: Any) -> Any:
    """Wraps a method of sockets whose last argument is an address."""

    def call(self: socket.socket, *arguments: Any) -> Any:
        if self.family in {socket.AF_INET, socket.AF_INET6} and not is_local(host := arguments[-1][0]):
            attempts.append(host)
            raise OSError(errno.ENETUNREACH, f"tests stay on loopback, and {host} is not there")
        return method(self, *arguments)

    return call


def without_dns(resolve: Any) -> Any:
    """Wraps `getaddrinfo`, so that it knows localhost and numeric addresses, and asks no name server."""

    def call(host: Any, port: Any, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0) -> Any:  # noqa: A002
        return resolve(host, port, family, type, proto, flags if is_local(host) else flags | socket.AI_NUMERICHOST)

    return call


def pytest_configure(config: pytest.Config) -> None:
    patch = pytest.MonkeyPatch()
    config.add_cleanup(patch.undo)
    for name in ("connect", "connect_ex", "sendto"):
        patch.setattr(socket.socket, name, guarded(getattr(socket.socket, name)))
    patch.setattr(socket, "getaddrinfo", without_dns(socket.getaddrinfo))
    patch.setenv("AWS_EC2_METADATA_DISABLED", "true")  # clients of AWS would ask it for credentials and a region


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Iterator[None]:
    """Fails the test even where the code under test has handled the refusal."""
    yield
    tried, attempts[:] = sorted(set(attempts)), []
    assert not tried, f"the test tried to reach {', '.join(tried)}"


@pytest.fixture
def dead_connector(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Gives aiohttp a connector that cannot connect. Returns the hosts that it is asked for."""
    hosts: list[str] = []

    async def connect(_connector: aiohttp.BaseConnector, request: aiohttp.ClientRequest, *_: Any, **__: Any) -> None:
        hosts.append(request.url.host)
        raise aiohttp.ClientConnectionError("this connector cannot connect")

    monkeypatch.setattr(aiohttp.BaseConnector, "connect", connect)
    return hosts
