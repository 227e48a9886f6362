"""Operators on real daemons: what roles may do, how soon a revocation is in force, and the way back."""

import threading
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from dwctl.client import CALL_SECONDS, channel_options, translate
from dwctl.context import read_cluster
from dwctl.credentials import load_credentials
from dwd.base.errors import DwError, PermissionDenied
from dwd.pb.admin.v1 import admin_pb2, admin_pb2_grpc
from tests.support.daemons.clients import catch_up
from tests.support.daemons.harness import Cluster, clock, dwd, until
from tests.support.daemons.observations import refused

IN_FORCE_SECONDS = 5.0


def add(cluster: Cluster, name: str, role: str, out: Path) -> str:
    """Its context."""
    cluster.dwctl("operator", "add", name, "--role", role, "--out", str(out)).good()
    catch_up(cluster)
    return str(out / "cluster.json")


@pytest.mark.slow
def test_roles_hold_on_real_daemons(cluster: Cluster, tmp_path: Path) -> None:
    until("operators are known", lambda: cluster.dwctl("operator", "list").good().json["operators"])
    body = tmp_path / "body"
    body.write_bytes(b"x" * 100_000)
    cluster.dwctl("bucket", "create", "roles").good()
    cluster.dwctl("object", "put", "roles", "k", str(body)).good()
    admin = cluster.document["nodes"][0]["admin"]
    with urllib.request.urlopen(f"http://{admin}/metrics", timeout=30) as page:
        assert 'operator="operator"' in page.read().decode()
    contexts = {role: add(cluster, f"test-{role}", role, tmp_path / role) for role in ("auditor", "backup", "operator")}
    for role, context in contexts.items():
        who = cluster.dwctl("context", "show", "--context", context).good().json
        assert (who["operator"], who["role"]) == (f"test-{role}", role)
        cluster.dwctl("object", "list", "roles", "--context", context).good()
        assert refused(cluster, context, "user", "create", "eve") == "access.role"
        assert (
            refused(cluster, context, "operator", "add", "eve", "--out", str(tmp_path / f"eve-{role}")) == "access.role"
        )
        assert refused(cluster, context, "keyring", "rotate", "--yes") == "access.role"
    out = str(tmp_path / "copy")
    assert refused(cluster, contexts["auditor"], "object", "get", "roles", "k", out) == "access.role"
    cluster.dwctl("object", "get", "roles", "k", out, "--context", contexts["backup"]).good()
    assert Path(out).read_bytes() == body.read_bytes()
    assert refused(cluster, contexts["backup"], "object", "delete", "roles", "k", "--yes") == "access.role"
    cluster.dwctl("object", "delete", "roles", "k", "--yes", "--context", contexts["operator"]).good()
    cluster.dwctl("bucket", "delete", "roles", "--yes").good()
    for role in contexts:
        cluster.dwctl("operator", "revoke", f"test-{role}", "--yes").good()


class Upload:
    """An upload to one node that stays open: what ended it, and when."""

    def __init__(self, address: str, credentials: grpc.ChannelCredentials) -> None:
        self.channel = grpc.secure_channel(address, credentials, options=channel_options())
        self.stub: Any = admin_pb2_grpc.AdminStub(self.channel)
        self.begun, self.ended = threading.Event(), threading.Event()
        self.error: DwError | None = None
        self.ended_at = 0.0
        self._close = threading.Event()
        threading.Thread(target=self._run, daemon=True).start()

    def _parts(self) -> Iterator[Any]:
        head = admin_pb2.PutObjectRequest.Head(bucket="open", key="k")
        yield admin_pb2.PutObjectRequest(head=head)
        self.begun.set()
        self._close.wait(60)

    def _run(self) -> None:
        try:
            self.stub.PutObject(self._parts(), timeout=60)
        except grpc.RpcError as error:
            self.error = translate(error, changing=False)
        self.ended_at = clock.monotonic()
        self._close.set()
        self.ended.set()

    def ask(self) -> DwError | None:
        """Whether the connection is still good for a call."""
        try:
            self.stub.ClusterStatus(admin_pb2.ClusterStatusRequest(), timeout=CALL_SECONDS)
        except grpc.RpcError as error:
            return translate(error, changing=False)
        return None


def test_revoked_token_is_refused_by_every_node_within_five_seconds(cluster: Cluster) -> None:
    token = cluster.dwctl("token", "create", "gone", "--role", "auditor").good().json
    addresses = [node["admin"] for node in cluster.document["nodes"]]

    def takes(address: str) -> bool:
        headers = {"Authorization": f"Bearer {token['secret']}"}
        try:
            urllib.request.urlopen(
                urllib.request.Request(f"http://{address}/api/v1/whoami", headers=headers), timeout=30
            ).close()
        except urllib.error.HTTPError as error:
            return error.code != 401
        return True

    until("all nodes know the token", lambda: all(map(takes, addresses)))
    cluster.dwctl("token", "revoke", token["id"], "--yes").good()
    revoked = clock.monotonic()
    for address in addresses:
        asked = clock.monotonic()
        while takes(address):
            assert asked - revoked < IN_FORCE_SECONDS, address
            asked = clock.monotonic()


def test_revocation_is_in_force_within_five_seconds_on_every_node_for_what_is_open_too(
    cluster: Cluster, tmp_path: Path
) -> None:
    until("operators are known", lambda: cluster.dwctl("operator", "list").good().json["operators"])
    cluster.dwctl("bucket", "create", "open").good()
    papers = load_credentials(read_cluster(Path(add(cluster, "test-gone", "operator", tmp_path / "gone"))))
    credentials = grpc.ssl_channel_credentials(papers.authority, papers.key, papers.certificate)
    uploads = [Upload(node["grpc"], credentials) for node in cluster.document["nodes"]]
    for upload in uploads:
        assert upload.begun.wait(30)
        assert upload.ask() is None
    cluster.dwctl("operator", "revoke", "test-gone", "--yes").good()
    revoked = clock.monotonic()
    for upload in uploads:
        assert upload.ended.wait(30)
    took = max(upload.ended_at for upload in uploads) - revoked
    assert {type(upload.error) for upload in uploads} == {PermissionDenied}
    assert {upload.error.code for upload in uploads if upload.error} == {"operator.revoked"}
    assert took < IN_FORCE_SECONDS, took
    for upload in uploads:
        error = upload.ask()
        assert error is not None
        assert error.code == "operator.revoked"
        upload.channel.close()
    assert refused(cluster, str(tmp_path / "gone/cluster.json"), "cluster", "status") == "operator.revoked"
    cluster.dwctl("bucket", "delete", "open", "--yes").good()


@pytest.mark.slow
def test_operator_whose_certificate_was_lost_comes_back_through_a_node(cluster: Cluster, tmp_path: Path) -> None:
    until("operators are known", lambda: cluster.dwctl("operator", "list").good().json["operators"])
    lost, found = tmp_path / "lost", tmp_path / "found"
    context = add(cluster, "test-lost", "auditor", lost)
    with cluster.logged("n2") as log:
        issued = dwd(
            "operator-issue", "test-lost", "--config", str(cluster.config("n2")), "--out", str(found), "--json"
        )
        assert issued.good().json["role"] == "auditor"
        until("the node says so", lambda: "operator certificate issued on a node" in log())
    catch_up(cluster)
    assert refused(cluster, context, "cluster", "status") == "operator.other_key"
    cluster.dwctl("cluster", "status", "--context", str(found / "cluster.json")).good()
    told = cluster.dwctl("operator", "show", "test-lost").good().json
    assert told["added_by"].startswith("dwd operator-issue on node")
    again = dwd("operator-issue", "test-lost", "--config", str(cluster.config("n3")), "--out", str(found))
    again.good()
    catch_up(cluster)
    cluster.dwctl("operator", "renew", "--context", str(found / "cluster.json")).good()
    last = cluster.dwctl("operator", "revoke", "operator", "--yes")
    assert last.code == 4, last
    cluster.dwctl("operator", "revoke", "test-lost", "--yes").good()
    nobody = dwd("operator-issue", "nobody", "--config", str(cluster.config("n2")), "--out", str(tmp_path / "no"))
    assert nobody.code == 2, "its role has to be said"
