"""The guard of outgoing connections."""

import asyncio
import socket
from ipaddress import ip_network
from typing import Any

import pytest

from dwd.base.errors import PermissionDenied, Unavailable
from dwd.net.http.egress import PRIVATE, EgressPolicy, posted, resolve_permitted
from tests.support.fakes.vendors import Slack

EVERYTHING = EgressPolicy(networks=(ip_network("0.0.0.0/0"), ip_network("::/0")))
LOOPBACK = EgressPolicy(networks=(ip_network("127.0.0.1/32"),))


def test_public_addresses_are_permitted() -> None:
    assert all(map(EgressPolicy().permits, ["8.8.8.8", "2606:4700::1111", "::ffff:8.8.8.8", "64:ff9b::808:808"]))


@pytest.mark.parametrize(
    "address",
    ["127.0.0.1", "10.1.2.3", "100.64.0.1", "::1", "fd12::1", "::ffff:10.0.0.1", "64:ff9b::a00:1", "2002:7f00:1::"],
)
def test_private_address_needs_to_be_allowed(address: str) -> None:
    assert (EgressPolicy().permits(address), EgressPolicy(networks=PRIVATE).permits(address)) == (False, True)


@pytest.mark.parametrize(
    "address",
    ["169.254.169.254", "::ffff:169.254.169.254", "fd00:ec2::254", "168.63.129.16", "0.0.0.0", "fe80::1", "224.0.0.1"],
)
def test_metadata_services_and_link_local_addresses_cannot_be_allowed(address: str) -> None:
    assert not EVERYTHING.permits(address)


@pytest.mark.parametrize("address", ["192.0.0.100", "192.0.0.9", "2001:1::1", "3fff::1"])
def test_reserved_address_is_not_public_on_any_python(address: str) -> None:
    assert not EgressPolicy().permits(address)


@pytest.mark.parametrize("host", ["localhost", "2130706433", "0x7f.1", "127.1", "::ffff:7f00:1", "::7f00:1"])
async def test_no_spelling_of_loopback_passes(host: str) -> None:
    with pytest.raises((PermissionDenied, Unavailable)):
        await resolve_permitted(host, 80, EgressPolicy())


async def test_only_the_address_that_was_checked_is_dialled(monkeypatch: pytest.MonkeyPatch) -> None:
    answers = [["127.0.0.2", "127.0.0.1"], ["127.0.0.2"]]

    async def rebinding(_host: str, port: int, **_: Any) -> list[Any]:
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (address, port)) for address in answers.pop(0)]

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", rebinding)
    monkeypatch.setenv("HTTP_PROXY", "http://127.0.0.1:1")
    with Slack() as server:
        url = server.endpoint.replace("127.0.0.1", "hooks.example.com")
        async with posted(url, b"{}", headers={}, reach=LOOPBACK, seconds=120):
            assert server.calls[0].headers["host"].startswith("hooks.example.com:")
    assert answers == [["127.0.0.2"]]
