"""Whom policies see behind proxies. The tests of real HAProxy and nginx are skipped where these are not installed."""

import asyncio
import json
import re
import shutil
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from ipaddress import ip_network
from pathlib import Path

import aiohttp
import pytest

from dwctl.dev.layout import free_ports
from dwd.api.admin.context import OPERATOR
from dwd.net.http.proxies import Sender, TrustedProxies
from dwd.runtime.processes import listening_ports
from tests.support.fakes.iam import World, iam_world, policy
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.waiting import until
from tests.support.s3.certificate import self_signed

PROXY, CLIENT, STRANGER = "127.0.0.1", "127.0.0.7", "127.0.0.8"
HAPROXY = (
    "defaults\n timeout connect 9s\n timeout client 9s\n timeout server 9s\nlisten s3\n bind {front} ssl crt {pem}\n"
)
NGINX = "daemon off; master_process off; pid {root}/pid; error_log stderr; events {{}}\n"
NGINX_SITE = (Path(__file__).parents[4] / "deploy/nginx/cluster.conf").read_text()
PROXIES = {
    "haproxy headers": HAPROXY
    + " mode http\n option forwardfor\n http-request set-header X-Forwarded-Proto https\n server n {back}\n",
    "haproxy protocol": HAPROXY + " mode tcp\n server n {back} send-proxy-v2-ssl\n",
    "nginx headers": NGINX
    + """http {{ access_log off; client_body_temp_path {root}; proxy_temp_path {root}; fastcgi_temp_path {root};
    uwsgi_temp_path {root}; scgi_temp_path {root};
    {site} }}""",
}


@pytest.mark.parametrize(
    ("peer", "forwarded", "client"),
    [
        ("192.0.2.1", "10.0.0.9", "192.0.2.1"),
        ("10.0.0.1", "10.0.0.9, 192.0.2.1, 10.0.0.2", "192.0.2.1"),
        ("::ffff:10.0.0.1", "[2001:DB8::1]:443", "2001:db8::1"),
        ("10.0.0.1", "192.0.2.1:5000", "192.0.2.1"),
        ("10.0.0.1", "192.0.2.1, unknown", ""),
        ("10.0.0.1", "", "10.0.0.1"),
    ],
)
def test_client_is_the_last_address_that_is_not_trusted(peer: str, forwarded: str, client: str) -> None:
    proxies = TrustedProxies([ip_network("10.0.0.0/24")])
    assert proxies.resolve_client(Sender(address=peer), {"x-forwarded-for": forwarded}).address == client


@pytest.mark.parametrize("scheme", ["http", "https,http"])
def test_tls_from_the_proxy_does_not_cover_a_client_without_it(scheme: str) -> None:
    peer = Sender(address="10.0.0.1", tls_version="1.3")
    assert TrustedProxies([ip_network(peer.address)]).resolve_client(peer, {"x-forwarded-proto": scheme}) == Sender(
        address=peer.address
    )


@asynccontextmanager
async def guarded(root: Path, *, proxy_protocol: bool, secure: str = "true") -> AsyncIterator[World]:
    """Only CLIENT may read the bucket one."""
    async with iam_world(root, proxies=TrustedProxies([ip_network(PROXY)], proxy_protocol=proxy_protocol)) as world:
        reach = {"IpAddress": {"aws:SourceIp": CLIENT}, "Bool": {"aws:SecureTransport": secure}}
        if proxy_protocol and secure == "true":
            reach["NumericEquals"] = {"s3:TlsVersion": "1.3"}
        document = policy(("Allow", "GetObject", "one/*"), Principal="*", Condition=reach)
        await world.context.objects.access.set_policy(OPERATOR, "one", document.encode(), deadline=soon())
        yield world


async def status(url: str, source: str) -> int:
    """Asks from that address, and claims to be CLIENT with TLS."""
    forged = {"X-Forwarded-For": CLIENT, "X-Forwarded-Proto": "https"}
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=False, local_addr=(source, 0))) as http:
        return (await http.get(f"{url}/one/a/k", headers=forged)).status


@pytest.mark.parametrize("listed", [[], [STRANGER]])
async def test_request_through_an_unlisted_proxy_gains_nothing_from_any_address(tmp_path: Path, listed) -> None:
    proxies = TrustedProxies(map(ip_network, listed)) if listed else None
    async with iam_world(tmp_path, proxies=proxies) as world, aiohttp.ClientSession() as http:
        await (await world.key("owner")).call("delete_public_access_block", Bucket="one")
        for effect, operator, address in (
            ("Allow", "IpAddress", PROXY),
            ("Allow", "NotIpAddress", CLIENT),
            ("Deny", "NotIpAddress", PROXY),
            ("Deny", "IpAddress", CLIENT),
        ):
            condition = {operator: {"aws:SourceIp": address}}
            document = json.loads(policy((effect, "GetObject", "one/*"), Principal="*", Condition=condition))
            if effect == "Deny":
                document["Statement"] += json.loads(policy(("Allow", "GetObject", "one/*"), Principal="*"))["Statement"]
            await world.context.objects.access.set_policy(
                OPERATOR, "one", json.dumps(document).encode(), deadline=soon()
            )
            relayed = ({}, {"X-Forwarded-For": CLIENT}, {"Forwarded": f"for={CLIENT}"}, {"X-Real-IP": CLIENT})
            statuses = [(await http.get(f"{world.url}/one/a/k", headers=headers)).status for headers in relayed]
            assert statuses == [200, 403, 403, 403], (effect, operator)


async def test_directory_password_is_refused_over_plain_http_from_another_machine(tmp_path: Path) -> None:
    form = {"Action": "AssumeRoleWithLDAPIdentity", "LDAPUsername": "ann", "LDAPPassword": "word"}
    async with (
        iam_world(tmp_path, proxies=TrustedProxies([ip_network(PROXY)])) as world,
        aiohttp.ClientSession() as http,
    ):
        for host, client, scheme, answer in (
            ("s3.corp.test", "192.0.2.1", "http", "plain HTTP"),
            ("s3.corp.test", "192.0.2.1", "https", "No directory"),
            ("s3.corp.test", CLIENT, "http", "No directory"),
            ("localhost:9000", "172.17.0.1", "http", "No directory"),
        ):
            headers = {"Host": host, "X-Forwarded-For": client, "X-Forwarded-Proto": scheme}
            assert answer in await (await http.post(world.url, data=form, headers=headers)).text()


@asynccontextmanager
async def run_proxy(root: Path, name: str, world: World) -> AsyncIterator[str]:
    """Yields the URL of a proxy whose certificate is in both.pem. nginx runs the configuration that dwd ships."""
    kind, back = name.split(maxsplit=1)[0], world.url.removeprefix("http://")
    if (program := shutil.which(kind) or shutil.which(kind, path="/usr/sbin")) is None:
        pytest.skip(f"{kind} is not installed")
    pem, config, port = root / "both.pem", root / "proxy.conf", free_ports(1)[0]
    pem.write_text("".join(one.read_text() for one in self_signed(root)))
    site = re.sub(r"\S+:7480", back, NGINX_SITE.replace("443", f"{PROXY}:{port}"))
    site = re.sub(r"/etc/nginx/s3\.\w+", str(pem), site)
    config.write_text(PROXIES[name].format(front=f"{PROXY}:{port}", back=back, pem=pem, root=root, site=site))
    arguments = ["-db", "-n", "99", "-f"] if kind == "haproxy" else ["-e", "stderr", "-c"]
    process = await asyncio.create_subprocess_exec(program, *arguments, config, stdout=subprocess.DEVNULL)
    try:
        await until(lambda: port in (listening_ports(process.pid) or ()), "the proxy listens")
        yield f"https://{PROXY}:{port}"
    finally:
        process.terminate()
        await process.wait()


@pytest.mark.parametrize("name", PROXIES)
async def test_policy_sees_the_client_behind_a_real_proxy(tmp_path: Path, name: str) -> None:
    async with guarded(tmp_path, proxy_protocol="protocol" in name) as world, run_proxy(tmp_path, name, world) as url:
        assert [await status(url, one) for one in (CLIENT, STRANGER)] == [200, 403]
        assert [await status(world.url, one) for one in (CLIENT, STRANGER)] == [403, 403]


async def test_nginx_passes_large_bodies_and_unusual_names(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "both.pem"))
    metadata = {"file_name": "a", "file.type": "b"} | {f"n{number}": "v" for number in range(80)}
    target, body = {"Bucket": "one", "Key": "a//b/./c %2F+ü"}, bytes(2_000_000)
    async with iam_world(tmp_path) as world, run_proxy(tmp_path, "nginx headers", world) as url:
        owner = await replace(world, url=url).key("owner")
        assert await owner.code("put_object", Bucket="absent", Key="k", Body=body) == "NoSuchBucket"
        await owner.call("put_object", **target, Body=body, Metadata=metadata)
        reply = await owner.call("get_object", **target, ResponseContentLanguage="x" * 4_000)
        assert (reply["Metadata"], await asyncio.to_thread(reply["Body"].read)) == (metadata, body)


@pytest.mark.parametrize(
    ("source", "header", "answer"),
    [
        (PROXY, f"PROXY TCP4 {CLIENT} {PROXY} 1 2\r\n", b"200"),
        (PROXY, f"PROXY TCP4 {STRANGER} {PROXY} 1 2\r\n", b"403"),
        (PROXY, "PROXY UNKNOWN\r\n", b"403"),
        (PROXY, "", b""),
        (PROXY, "PROXY " + "x" * 200, b""),
        (STRANGER, f"PROXY TCP4 {CLIENT} {PROXY} 1 2\r\n", b"400"),
    ],
)
async def test_proxy_header_counts_only_from_a_trusted_address(tmp_path: Path, source, header, answer) -> None:
    async with guarded(tmp_path, proxy_protocol=True, secure="false") as world:
        reader, writer = await asyncio.open_connection(PROXY, int(world.url.rpartition(":")[2]), local_addr=(source, 0))
        writer.write(f"{header}GET /one/a/k HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: {CLIENT}\r\n\r\n".encode())
        line = b""
        with suppress(ConnectionResetError):
            line = await reader.readline()
        writer.close()
    assert line[9:12] == answer
