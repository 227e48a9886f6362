"""Node settings and S3 certificates are given once, and reach running nodes, their workers, and nodes that join."""

import datetime as dt
import http.client
import socket
import ssl
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.support.daemons.federation import federation
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node
from tests.support.s3.certificate import self_signed

pytestmark = [pytest.mark.integration, pytest.mark.campaign]


def find_bucket(node: Node, authority: Path | None = None) -> str:
    """Returns the bucket that the node takes data.s3.test/reports/a for. With `authority`, it connects with TLS."""
    host, _, port = node.s3.partition(":")
    with closing(http.client.HTTPConnection("data.s3.test")) as link:
        link.sock = socket.create_connection((host, int(port)), timeout=10)
        if authority:
            link.sock = ssl.create_default_context(cafile=authority).wrap_socket(link.sock, server_hostname=link.host)
        link.request("GET", "/reports/a")
        return link.getresponse().read().decode().partition("<BucketName>")[2].partition("<")[0]


def make_certificate(directory: Path, *names: str, **options: dt.datetime) -> tuple[Path, Path]:
    directory.mkdir()
    return self_signed(directory, *names, **options)


def test_settings_and_certificate_reach_every_node(tmp_path: Path) -> None:
    first = Node(tmp_path / "a", extra='[gateway]\nworkers = 1\n[s3]\nregion = "eu"\nburst = 7\n')
    second = Node(tmp_path / "b", "b", extra="[s3]\nburst = 8\n")
    chain, key = make_certificate(tmp_path / "good", "s3.test", "*.s3.test")

    def refuse(*arguments: str | Path) -> str:
        return first.dwctl(*map(str, arguments)).json["error"]["message"]

    first.init()
    with ExitStack() as stack:
        first.wait_ready(stack.enter_context(first.daemon()))
        first.dwctl("bucket", "create", "photos").good()
        assert find_bucket(first) == "reports"
        changed = first.dwctl("settings", "set", "s3.domain=s3.test", "gc.deletes_per_second=9").good().json
        assert [node["state"] for node in changed["pending"]] == ["pending restart"]
        assert first.dwctl("status").json["nodes"][0]["pending_restart"] == ["gc.deletes_per_second"]
        until("the worker takes the domain", lambda: find_bucket(first) == "data")
        assert "would conflict" in refuse("settings", "set", "raft.election_ticks", "5")
        assert "no certificate" in refuse("settings", "set", "tls.s3_certificate_id", "0" * 16)

        narrow = make_certificate(tmp_path / "narrow", "s3.test")
        expired = make_certificate(tmp_path / "expired", until=dt.datetime(2021, 1, 1, tzinfo=dt.UTC))
        assert "belongs to another certificate" in refuse("certificate", "set", chain, narrow[1])
        assert "expired" in refuse("certificate", "set", *expired)
        assert "not a list of certificates" in refuse("certificate", "set", key, chain)
        first.dwctl("certificate", "set", str(chain), str(key)).good()
        until("the worker serves TLS", lambda: find_bucket(first, chain) == "data")
        assert find_bucket(first) == "data"
        assert "not valid for *.s3.test" in refuse("certificate", "set", *narrow, "--yes")
        assert first.dwctl("settings", "set", "tls.s3_plain_too", "false").code
        first.dwctl("settings", "set", "tls.s3_plain_too", "false", "--yes").good()
        assert "all clients use https" in refuse("settings", "unset", "tls.s3_certificate_id", "--yes")

        second.dwd("join", first.dwctl("node", "join-token").good().json["token"]).good()
        second.wait_ready(stack.enter_context(second.daemon()))
        assert find_bucket(second, chain) == "data"
        with pytest.raises((OSError, http.client.HTTPException)):
            find_bucket(second)
        rows = first.dwctl("config", "show", "b").good().json["settings"]
        inherited = {row["key"]: row["value"] for row in rows if row["is_from_cluster"] and not row["is_default"]}
        assert inherited.items() >= {"region": "eu", "any_region": "false", "deletes_per_second": "9"}.items()
        assert first.dwctl("settings", "get", "s3.burst").good().json["source"] == "default"

        renewed = make_certificate(tmp_path / "renewed", "s3.test", "*.s3.test")
        first.dwctl("certificate", "set", *map(str, renewed)).good()
        until("both serve it", lambda: {find_bucket(node, renewed[0]) for node in (first, second)} == {"data"})
        assert sum(each["in_use"] for each in first.dwctl("certificate", "list").good().json["certificates"]) == 1
        first.dwctl("settings", "set", "s3.burst", "7").good()
        checks = first.dwctl("doctor").json["checks"]
        evidence = {(check["name"], each["evidence"]) for check in checks for each in check["findings"]}
        assert evidence >= {("settings-drift", "overrides s3.burst"), ("settings-differ", "7 on a; 8 on b")}

    secret = key.read_bytes().splitlines()[1]
    files = (path for node in (first, second) for path in node.root.rglob("*") if path.is_file())
    assert not [path for path in files if path.name != "ballast" and secret in path.read_bytes()]


def test_standby_is_ready_only_once_the_clients_of_its_source_can_use_it(tmp_path: Path) -> None:
    good = make_certificate(tmp_path / "good", "s3.test", "*.s3.test")
    narrow = make_certificate(tmp_path / "narrow", "s3.test")
    with federation(tmp_path / "world", "eu,us") as world:

        def list_warnings() -> str:
            findings = world.dwctl("us", "failover", "readiness", "eu", "--to", "us").good().json["findings"]
            own = (each for each in findings if each["check"] in {"connections", "settings"})
            return "\n".join(each["problem"] for each in own if each["severity"] == "warning")

        world.dwctl("eu", "settings", "set", "s3.domain", "s3.test").good()
        world.dwctl("eu", "certificate", "set", *map(str, good)).good()
        assert "s3.domain is s3.test in eu" in (warnings := list_warnings())
        assert "no TLS certificate" in warnings
        world.dwctl("us", "certificate", "set", *map(str, make_certificate(tmp_path / "other", "us.test"))).good()
        until("all names are missing", lambda: "the certificate of us lacks *.s3.test" in list_warnings())
        world.dwctl("us", "certificate", "set", *map(str, narrow), "--yes").good()
        world.dwctl("us", "settings", "set", "s3.domain", "s3.test", "--yes").good()
        until("one name is missing", lambda: "(https://bucket.s3.test): the certificate lacks" in list_warnings())
        name = world.dwctl("eu", "settings", "get", "tls.s3_certificate_id").good().json["value"]
        until("us has eu's", lambda: world.dwctl("us", "settings", "set", "tls.s3_certificate_id", name).good())
        until("us is ready", lambda: not list_warnings())
