"""Outgoing requests follow `[egress]`."""

import asyncio
import os
import re
import socket
import traceback
from collections import deque
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from dwd.api.admin.kinds import remote_access
from dwd.api.admin.remotes import RemoteSpec, set_remote
from dwd.base.errors import InvalidArgument, PermissionDenied, Unavailable
from dwd.features.backup.core.saved_control import SavedRemote
from dwd.features.backup.restore import bootstrap
from dwd.features.vulnerabilities.online import programs, web
from dwd.meta.core.control.rows import KeySource
from dwd.net.http import egress, egress_config
from dwd.net.http.egress import PRIVATE, EgressPolicy, posted
from dwd.net.http.tls import client_context
from dwd.net.keys.keyring import new_keyring
from dwd.node.config.egress import Egress
from dwd.node.config.listing import list_effective_settings
from dwd.node.config.settings import Settings
from dwd.objects.transfer.remotes import Remotes
from dwd.runtime.clock import SystemClock, SystemRng
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.object_node import object_node
from tests.support.fakes.proxy import HOST, PASSWORD, rename, run_tinyproxy
from tests.support.fakes.vendors import Slack

ROOT = Path(__file__).parents[4]
SITE = EgressPolicy(networks=PRIVATE)


@pytest.fixture(autouse=True)
def _isolate(monkeypatch):
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    monkeypatch.setattr(egress_config, "_configured", None)
    monkeypatch.setattr(egress, "_direct_hosts", deque())
    client_context.cache_clear()
    yield
    client_context.cache_clear()


@pytest.fixture(scope="module")
def tinyproxy(tmp_path_factory):
    with run_tinyproxy(tmp_path_factory.mktemp("proxy")) as proxy:
        yield proxy


@pytest.fixture
async def mock(monkeypatch):
    """A proxy that forwards nothing, and a name server. No other address gets a socket."""
    names, asked, dialed, open_socket = {"s3.corp.test": ["10.1.2.3"]}, [], [], EgressPolicy.open_socket

    async def answer(reader, writer):
        asked.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")
        writer.close()

    async def resolve(host, port, **_):
        if host == "silent.test":
            await asyncio.Event().wait()
        if host not in names:
            raise socket.gaierror(socket.EAI_NONAME, "unknown")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (address, port)) for address in names[host]]

    def open_only_to_proxy(policy, place):
        if place[4] != address:
            dialed.append(place[4][0])
            raise ConnectionRefusedError
        return open_socket(policy, place)

    async with await asyncio.start_server(answer, "127.0.0.1") as server:
        address = server.sockets[0].getsockname()
        monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", resolve)
        monkeypatch.setattr(EgressPolicy, "open_socket", open_only_to_proxy)
        yield SimpleNamespace(url=f"http://127.0.0.1:{address[1]}", names=names, asked=asked, dialed=dialed)


async def post(url, reach=SITE):
    async with posted(url, b"{}", reach=reach, seconds=60) as reply:
        return reply.status


async def is_proxied(host, reach=SITE, scheme="http"):
    try:
        return await post(f"{scheme}://{host}/", reach) == 404
    except Unavailable as error:
        return "returned 404" in error.message


@pytest.mark.parametrize("has_tls", [False, True])
async def test_server_gets_the_request_but_not_the_credentials_of_the_proxy(tinyproxy, has_tls):
    Egress(proxy=tinyproxy.url, proxy_credentials_file=tinyproxy.credentials, ca_file=tinyproxy.tls[0]).apply()
    with Slack(tinyproxy.tls if has_tls else None) as server:
        await post(rename(server.url), EgressPolicy())
    assert [(call.body, call.headers.get("proxy-authorization")) for call in server.calls] == [(b"{}", None)]


async def test_certificate_is_verified_through_the_proxy(tinyproxy):
    Egress(proxy=tinyproxy.url.replace("//", f"//ann:{PASSWORD}@")).apply()
    with Slack(tinyproxy.tls) as server, pytest.raises(Unavailable, match="certificate is not trusted"):
        await post(rename(server.url))


def test_private_ca_is_not_trusted_where_a_ca_is_pinned(tinyproxy, tmp_path):
    Egress(ca_file=tinyproxy.tls[0]).apply()
    with run_tinyproxy(tmp_path) as other:
        assert client_context(other.tls[0].read_bytes()).cert_store_stats()["x509"] == 1


@pytest.mark.parametrize(("scheme", "login"), [("https", f"bob:{PASSWORD}@"), ("https", ""), ("http", "")])
async def test_refused_login_names_the_proxy_and_no_secret(tinyproxy, scheme, login):
    section = Egress(proxy=tinyproxy.url.replace("//", f"//{login}"))
    section.apply()
    with Slack() as server, pytest.raises(Unavailable, match=f"{tinyproxy.url} .* check its credentials") as raised:
        async with egress.send_guarded_request(
            "GET", rename(server.url).replace("http", scheme), reach=SITE, seconds=60
        ):
            pass
    shown = traceback.format_exception(raised.value), section, section.load()
    assert PASSWORD not in repr((shown, list_effective_settings(Settings(egress=section))))


async def test_dead_proxy_is_not_bypassed(mock):
    Egress(proxy="http://127.0.0.9:3128").apply()
    with pytest.raises(Unavailable, match="cannot reach the proxy"):
        await post("http://s3.corp.test/")
    assert mock.dialed == ["127.0.0.9"]


@pytest.mark.parametrize(
    "host",
    ["169.254.169.254", "169.254.169.254.", "0xa9fea9fe", "[fd00:ec2::254]", "metadata.google.internal", "mixed.test"],
)
async def test_proxy_is_never_asked_for_a_forbidden_address(mock, host):
    mock.names["mixed.test"] = ["10.1.2.3", "169.254.169.254"]
    Egress(proxy=mock.url).apply()
    with pytest.raises(PermissionDenied):
        await post(f"http://{host}/")
    with pytest.raises(PermissionDenied):
        await post("http://s3.corp.test/", EgressPolicy())
    assert (mock.asked, mock.dialed) == ([], [])


async def test_exceptions_go_directly(mock):
    matching = ["corp.test", ".CORP.test", "*.corp.test", "s3.corp.test:80", "10.0.0.0/8", "10.1.2.3", "*"]
    matching += ["10.*", "10.1.*.*", "10.1.2.", "<local>;*.corp.test", "a|corp.test", '"a,corp.test"', "*corp.test"]
    matching += ["http://s3.corp.test/"]
    for entry in [*matching, "orp.test", "s3.corp.test:81", "10.2.0.0/16", "fd00::/8", "10.11.*", "<local>"]:
        Egress(proxy=mock.url, no_proxy=(entry,)).apply()
        assert await is_proxied("s3.corp.test") == (entry not in matching), entry
    assert mock.dialed == ["10.1.2.3"] * len(matching)
    for host in ("localhost", "127.0.0.2", "[::1]"):
        assert not await is_proxied(host)
    Egress(proxy=mock.url, no_proxy=("<local>",)).apply()
    assert not await is_proxied("minio")


async def test_failure_says_that_a_channel_without_tls_has_no_proxy(mock):
    Egress(proxy=mock.url).apply()
    with pytest.raises(Unavailable, match="the proxy is used only with https"):
        await post(f"http://{HOST}/", EgressPolicy(networks=PRIVATE, public=False))
    assert not mock.asked


@pytest.mark.parametrize("host", ["010.0.0.1", "metadata", "metadata.tencentyun.com", "localhost.localdomain"])
async def test_host_that_the_proxy_may_read_differently_is_refused(mock, host):
    mock.names[host] = ["10.1.2.3"]
    Egress(proxy=mock.url).apply()
    with pytest.raises(PermissionDenied):
        await post(f"http://{host}/")
    assert (mock.asked, mock.dialed) == ([], [])


async def test_dns_outage_keeps_an_excepted_network_direct(mock):
    Egress(proxy=mock.url, no_proxy=("10.0.0.0/8",)).apply()
    assert not await is_proxied("s3.corp.test")
    mock.names.clear()
    assert not await is_proxied("s3.corp.test")


@pytest.mark.parametrize("url", [f"http://{HOST}", "https://vault", "https://vault.ns.svc", "https://a.cluster.local."])
async def test_stray_proxy_gets_no_plain_text_and_no_internal_name(mock, monkeypatch, url):
    for name in ("http_proxy", "https_proxy"):
        monkeypatch.setenv(name, mock.url)
    with pytest.raises(Unavailable, match="cannot resolve"):
        await post(url)
    assert not mock.asked


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_dns_outage_reroutes_no_remote(mock, monkeypatch, tmp_path, scheme):
    clock, ring = SystemClock(), new_keyring()
    hosts = {"old": "old.corp.test", "direct": "s3.corp.test", "internal": "minio", "outside": HOST}
    async with object_node(tmp_path) as node:
        context = SimpleNamespace(meta=node.meta, clock=clock, keyring=lambda: ring, deadline=soon)
        rest = {"region": "", "virtual_host": False, "authority": b"", "access_key": "a", "secret_key": "b"}
        for name in (*hosts, "old"):  # "old" predates the variable, and gets new keys while it does not resolve
            spec = RemoteSpec(name=name, endpoint=f"{scheme}://{hosts[name]}", source=KeySource.STORED, **rest)
            await set_remote(context, spec, by="ann")
            monkeypatch.setenv(f"{scheme}_proxy", mock.url)
        mock.names.clear()
        remotes = Remotes(meta=node.meta, ring=ring, clock=clock, rng=SystemRng())
        for name in hosts:
            await remotes.bucket(name, "data")
        for host, server in zip(hosts.values(), remotes._servers.values(), strict=True):
            request = SimpleNamespace(method="PUT", url=f"{scheme}://{host}/", headers={}, document=b"")
            with suppress(Unavailable):
                (await server.send_request(request)).close()
        await remotes.close()
    assert [HOST.encode() in request for request in mock.asked] == [True]


async def test_first_restore_and_cluster_file_reach_a_remote_behind_the_proxy(mock, monkeypatch, tmp_path):
    monkeypatch.setenv("http_proxy", mock.url)
    for name in ("repos", "pending_restores"):
        monkeypatch.setattr(bootstrap, name, lambda _: AsyncMock(**{"find.return_value": None}))
    clock, ring, jobs = SystemClock(), new_keyring(), AsyncMock(**{"start.return_value": (1, None)})
    jobs.page.return_value.jobs = ()
    place = {"endpoint": f"http://{HOST}", "region": "us-east-1", "virtual_host": False, "profile": ""}
    row = SimpleNamespace(name="origin", authority=b"", source=KeySource.STORED, access_key="a", **place)
    row.changed_by = "init"
    entry = SimpleNamespace(authority="", access_key="", secret_key=None, session_token=None, source="", **place)
    saved = SavedRemote(row=row, keys=b"keys")
    spec = bootstrap.BootstrapSpec(location="", secret=b"", arguments={}, nodes=0, remote=saved)
    async with object_node(tmp_path) as node:
        remotes = Remotes(meta=node.meta, ring=ring, clock=clock, rng=SystemRng())
        context = SimpleNamespace(meta=node.meta, clock=clock, ring=ring, jobs=jobs, remotes=remotes)
        context.deadline = lambda *_: soon()
        worker = bootstrap.BootstrapWorker(context, spec, lambda: None)
        for _ in range(2):
            await worker.work()
        monkeypatch.setattr(remote_access, "HttpBucket", lambda server, *_: server)
        monkeypatch.setattr("dwd.objects.transfer.remotes.HttpBucket", lambda server, *_: server)
        request = SimpleNamespace(method="PUT", url=f"http://{HOST}/", headers={}, document=b"")
        for name, planned in (("origin", {}), ("origin", {"origin": entry}), ("new", {"new": entry})):
            handler = SimpleNamespace(context=context, view=node.meta.view, planned={"remotes": planned})
            async with remote_access.open_remote_bucket(handler, name, "data") as server:
                with suppress(Unavailable):
                    (await server.send_request(request)).close()
        await remotes.close()
    assert len(mock.asked) == 3


async def test_stray_proxy_does_not_prolong_a_dns_outage(mock, monkeypatch):
    monkeypatch.setenv("https_proxy", mock.url)
    async with egress.open_session(egress.GuardedConnector(SITE)) as session:
        for _ in range(2):
            with pytest.raises(egress.HTTP_FAILURES):
                await session.post(f"https://{HOST}/")
            mock.names[HOST] = ["10.1.2.3"]
    assert (len(mock.asked), mock.dialed) == (1, ["10.1.2.3"])


def test_invalid_no_proxy_variable_is_refused_only_if_chosen(monkeypatch):
    monkeypatch.setenv("https_proxy", "proxy:3128")
    monkeypatch.setenv("NO_PROXY", "a,s3-*.corp.test")
    Egress().load()
    with pytest.raises(InvalidArgument, match="entry 2 of the variable no_proxy"):
        Egress(proxy="environment").load()


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_saved_on_windows_are_read(tinyproxy, tmp_path, encoding):
    files = {"ca_file": tinyproxy.tls[0], "proxy_credentials_file": tinyproxy.credentials}
    for key, path in files.items():
        (tmp_path / key).write_text(f"\n{path.read_text()}\n", encoding, newline="\r\n")
    config = Egress(proxy=tinyproxy.url, **{key: tmp_path / key for key in files}).load()
    assert config.proxies["https"].credentials == f"ann:{PASSWORD}"
    assert tinyproxy.tls[0].read_bytes() in config.authority


async def test_silent_name_server_does_not_block_the_proxy(mock, monkeypatch):
    monkeypatch.setattr(egress, "LOOKUP_SECONDS", 0.01)
    Egress(proxy=mock.url).apply()
    assert await is_proxied("silent.test")


@pytest.mark.parametrize(("choice", "proxied"), [("auto", 1), ("environment", 3), ("none", 0)])
async def test_variable_diverts_direct_traffic_only_on_request(mock, monkeypatch, choice, proxied):
    monkeypatch.setenv("HTTPS_PROXY", mock.url)
    monkeypatch.setenv("no_proxy", "excepted.test")
    monkeypatch.setenv("DWD_EGRESS_PROXY", choice)
    hosts = [HOST, "s3.corp.test", "10.1.2.3", "excepted.test"]
    assert [host for host in hosts if await is_proxied(host, scheme="https")] == hosts[:proxied]
    mock.names.clear()
    assert await is_proxied("s3.corp.test", scheme="https") == (choice == "environment")


async def test_advisories_follow_the_variables_unless_told_otherwise(mock, monkeypatch):
    monkeypatch.setenv("http_proxy", mock.url.replace("//", "//a:b@"))
    assert await web.fetch("http://s3.corp.test/", {}, web.RetryPolicy()) is None
    assert b"Proxy-Authorization: Basic YTpi" in mock.asked[0]
    Egress(proxy="none").apply()
    with pytest.raises(Unavailable):
        await web.fetch("http://s3.corp.test/", {}, web.RetryPolicy())


async def test_programs_get_the_proxy_and_the_ca(tinyproxy, monkeypatch):
    monkeypatch.setenv("ALL_PROXY", "stray")
    Egress(proxy="http://a:%40@proxy:1", no_proxy=("*.corp.test",), ca_file=tinyproxy.tls[0]).apply()
    output = await programs._run(["sh", "-c", 'echo "$ALL_PROXY$https_proxy $no_proxy"; cat "$PIP_CERT"'], [], fine={0})
    assert re.match(rb"http://a:%40@proxy:1 \S+,\.corp\.test\n", output)
    assert tinyproxy.tls[0].read_bytes() in output


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("proxy", f"socks5://ann:{PASSWORD}@proxy"),
        ("proxy", f"http://ann:1/{PASSWORD}@proxy"),
        ("proxy", f"http://ann:{PASSWORD}"),
        ("proxy", "environment"),
        ("proxy_credentials_file", __file__),
        ("no_proxy", "http://corp.test/path"),
        ("no_proxy", "10.0.0.1-10.0.0.9"),
        ("no_proxy", "10.0.0.300"),
        ("ca_file", __file__),
        ("ca_file", "/missing"),
    ],
)
def test_invalid_setting_is_refused_without_being_quoted(key, value):
    with pytest.raises(InvalidArgument, match=f"egress.{key}:") as raised:
        Egress(**{"proxy": "http://proxy", key: value}).load()
    assert PASSWORD not in raised.value.message


def test_no_other_module_has_an_http_client():
    """Use `dwd.net.http.egress`. The two modules of dwctl call only the cluster itself, as its gRPC client does."""
    client = re.compile(
        r"ClientSession\(|TCPConnector\(|aiohttp\.request\(|http\.client|urllib\.request"
        r"|from (aiohttp|http|urllib) import .*\b(client|request|ClientSession)\b"
        r"|(import|from) (httpx|urllib3|boto3|botocore|pycurl)\b|\n *(import requests|from requests\S* import)"
    )
    words = ("aiohttp", "http.client", "from http ", "urllib", "httpx", "boto", "pycurl", " requests")
    sources = {path: path.read_text() for package in ("dwd", "dwctl") for path in (ROOT / package).rglob("*.py")}
    clients = {
        str(path.relative_to(ROOT))
        for path, text in sources.items()
        if any(word in text for word in words) and client.search(text)
    }
    clients.remove(
        "dwd/objects/s3client/roles.py"
    )  # botocore fetches the keys of roles; see docs/buckets.md#use-a-proxy-or-a-private-ca
    assert clients == {"dwd/net/http/egress.py", "dwctl/console_client.py", "dwctl/dev/cluster.py"}
