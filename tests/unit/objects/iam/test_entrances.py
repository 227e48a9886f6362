"""A Deny holds for websites, presigned links, REST and SQL as it does for S3."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import closing
from ipaddress import ip_network
from pathlib import Path

import pytest
from yarl import URL

from dwd.api.admin.context import OPERATOR
from dwd.api.rest.options import RestOptions
from dwd.base.errors import PermissionDenied
from dwd.features.sql.files.object_access import caller_of
from dwd.features.sql.postgres.wiring import KeysAndTokens
from dwd.net.http.proxies import TrustedProxies
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.objects.credentials import ControlCredentials
from tests.support.fakes.iam import World, iam_world, policy, serving
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.rest import MemoryTokens, rest

BARRED, OTHER = "192.0.2.7", "192.0.2.8"
PROXIES = TrustedProxies([ip_network("127.0.0.1")], proxy_protocol=True)


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    """The Deny needs each of its keys, so it fails where one is missing."""
    condition = {
        "IpAddress": {"aws:SourceIp": BARRED},
        "StringEquals": {"aws:RequestedRegion": "us-east-1", "aws:ResourceAccount": "000000000000"},
        "Bool": {"aws:ViaAWSService": "false"},
        "DateGreaterThan": {"aws:CurrentTime": "2020-01-01"},
    }
    async with iam_world(tmp_path, proxies=PROXIES, website_domain="web.test") as made:
        document = json.loads(policy(("Deny", "GetObject", "one/*"), ("Allow", "GetObject", "one/*"), Principal="*"))
        document["Statement"][0]["Condition"] = condition
        document["Statement"][1]["Condition"] = {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}
        await made.node.service.access.set_policy(OPERATOR, "one", json.dumps(document).encode(), deadline=soon())
        yield made


async def get_statuses(port: int | None, target: str, headers: str) -> list[int]:
    """Sends the request through a load balancer, for BARRED and for OTHER. Both claim to be OTHER."""
    statuses = []
    for client in (BARRED, OTHER):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with closing(writer):
            writer.write(f"PROXY TCP4 {client} 127.0.0.1 1 2\r\n".encode())
            writer.write(f"GET {target} HTTP/1.1\r\n{headers}\r\nX-Forwarded-For: {OTHER}\r\n\r\n".encode())
            statuses.append(int((await reader.readline()).split()[1]))
    return statuses


async def test_website_and_presigned_link(world: World) -> None:
    async with serving(world.node) as direct:
        website = {"IndexDocument": {"Suffix": "k"}}
        await (await direct.key("owner")).call("put_bucket_website", Bucket="one", WebsiteConfiguration=website)
    owner = await world.key("owner")
    link = URL(owner.of("s3").generate_presigned_url("get_object", {"Bucket": "one", "Key": "a/k"}), encoded=True)
    assert await get_statuses(link.port, link.raw_path_qs, f"Host: {link.authority}") == [403, 200]
    assert await get_statuses(link.port, "/a/", "Host: one.web.test") == [403, 200]


async def test_rest(world: World) -> None:
    async with rest(RestOptions(port=0, tls_proxy=True, tcp_proxies=PROXIES), world.node.service) as api:
        headers = f"Host: localhost\r\nAuthorization: Bearer {api.tokens.add(user='owner')}"
        assert await get_statuses(api.port, "/api/v1/blobs/one/a/k", headers) == [403, 200]


async def test_sql(world: World) -> None:
    node, key = world.node, await world.admin("CreateAccessKey", user="owner")
    accounts = KeysAndTokens(ControlCredentials(node.meta.view, node.meta.freshness, node.ring), MemoryTokens(), CLOCK)

    async def read(address: str) -> None:
        request = Request(
            door=Interface.POSTGRES, id="1", address=address, action="Query", effect=Effect.READ, credential=key.id
        )
        requester = (await accounts.identify(request, key.secret)).requester
        await node.service.head(caller_of(requester, CLOCK), "one", "a/k", deadline=soon())

    await read(OTHER)
    with pytest.raises(PermissionDenied):
        await read(BARRED)
