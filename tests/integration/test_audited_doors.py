"""What real daemons tell the audit trail, a sink that is sent it, and operators who are confined to buckets."""

import json
import socket
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import grpc
import pytest
from botocore.exceptions import ClientError

from dwctl.client import channel_options
from dwctl.context import read_cluster
from dwctl.dev.layout import free_ports
from dwd.pb.admin.v1.admin_pb2 import CreateBucketRequest
from dwd.pb.admin.v1.admin_pb2_grpc import AdminStub
from tests.support.daemons.clients import bucket, catch_up, client_at
from tests.support.daemons.harness import Cluster, until
from tests.support.daemons.observations import recorded, refused
from tests.support.fakes.sinks import Splunk

pytestmark = pytest.mark.integration


def add_sink(cluster: Cluster, splunk: Splunk, folder: Path) -> None:
    (token := folder / "token").write_text(splunk.key)
    place = (splunk.endpoint, "--allow-network", "127.0.0.1", "--secret-file", str(token))
    cluster.dwctl("security", "siem", "add", "soc", "splunk", *place).good()


def seen(splunk: Splunk, name: str) -> set[tuple[str, str, str]]:
    facts = ((one["event"]["action"], one["dwd"]) for one in list(splunk.taken))
    return {(action, own.get("target", ""), own["outcome"]) for action, own in facts if own.get("bucket") == name}


@pytest.mark.slow
def test_acts_at_several_doors_reach_the_trail_and_a_sink(cluster: Cluster, tmp_path: Path) -> None:
    name, keys = "audited-doors", cluster.document["s3"]
    s3, confined = client_at(keys, keys["endpoints"][-1]), str(tmp_path / "confined" / "cluster.json")
    with Splunk() as splunk, bucket(cluster, name):
        add_sink(cluster, splunk, tmp_path)
        try:
            cluster.dwctl("security", "siem", "test", "soc").good()
            cluster.dwctl("bucket", "set", name, "--audit", "all").good()
            cluster.dwctl(
                "operator", "add", "confined", "--bucket", "audited-*", "-o", str(tmp_path / "confined")
            ).good()
            catch_up(cluster)
            s3.put_object(Bucket=name, Key="k", Body=b"content")
            cluster.dwctl("object", "get", name, "k", str(tmp_path / "k"), "--context", confined).good()
            assert refused(cluster, confined, "object", "list", "elsewhere") == "access.scope"
            assert refused(cluster, confined, "bucket", "set", name, "--audit", "off") == "access.scope"
            until("sent", lambda: {("s3:PutObject", "k", "ok"), ("admin:GetObject", "k", "ok")} <= seen(splunk, name))
            until("sent", lambda: ("admin:ListObjects", "", "refused") in seen(splunk, "elsewhere"))
        finally:
            cluster.dwctl("security", "siem", "remove", "soc", "--yes").good()
        cluster.dwctl("operator", "revoke", "confined", "--yes").good()
        cluster.dwctl("settings", "unset", "audit.objects", "--bucket", name, "--yes").good()
    changes = [one["dwd"] for one in splunk.taken if one["event"]["action"] == "admin:ChangeSettings"]
    assert any(name in one.get("after", "") and one["after"].endswith("=all") for one in changes)
    (added,) = recorded(cluster, "--action", "admin:AddSink", "--limit", "1")
    assert (added["user"], added["address"], added["target"]) == ("operator/operator", "127.0.0.1", "soc")
    assert splunk.key not in str(added)


@pytest.mark.campaign
def test_confined_operator_works_on_their_buckets_and_on_nothing_else(make_cluster: Any, tmp_path: Path) -> None:
    cluster: Cluster = make_cluster(1)
    for name in ("ours", "theirs"):
        cluster.dwctl("bucket", "create", name).good()
    assert cluster.dwctl("operator", "add", "x", "--role", "admin", "--bucket", "ours", "-o", str(tmp_path / "x")).code
    cluster.dwctl("operator", "add", "ann", "--bucket", "ours", "-o", str(tmp_path / "ann")).good()
    assert cluster.dwctl("operator", "add", "ann", "--bucket", "theirs", "-o", str(tmp_path / "again")).code
    ann, files = str(tmp_path / "ann" / "cluster.json"), tmp_path / "files"
    files.mkdir()
    (files / "k").write_text("content")
    for line in (
        "operator renew",
        "context show",
        "bucket show ours",
        f"object put ours one {files}/k",
        f"object cp -r {files} dwd://ours/many/",
        "object list ours",
        "bucket empty ours --yes",
    ):
        cluster.dwctl(*line.split(), "--context", ann).good()
    assert [one["name"] for one in cluster.dwctl("bucket", "list", "--context", ann).good().json["buckets"]] == ["ours"]
    for line in (f"object put theirs k {files}/k", "bucket empty theirs --yes", "user list", "console"):
        assert refused(cluster, ann, *line.split()) == "access.scope"
    cluster.dwctl("bucket", "empty", "theirs", "--yes").good()
    jobs = {
        one["arguments"].get("bucket"): one["job"] for one in cluster.dwctl("job", "list", "--all").good().json["jobs"]
    }
    cluster.dwctl("job", "show", jobs["ours"], "--context", ann).good()
    assert {refused(cluster, ann, "job", verb, jobs["theirs"]) for verb in ("show", "watch")} == {"access.scope"}
    assert cluster.dwctl("operator", "show", "ann").good().json["buckets"] == ["ours"]


@pytest.mark.campaign
def test_workers_and_tokens_are_recorded_once(tmp_path: Path) -> None:
    cluster, tokens = Cluster(tmp_path / "own", 1), f"127.0.0.1:{free_ports(1)[0]}"
    cluster.env |= {"DWD_GATEWAY_WORKERS": "1", "DWD_LISTEN_TOKENS": tokens}
    try:
        keys = cluster.up().document["s3"]
        s3 = client_at(keys, keys["endpoint"])
        for name in ("plain", "writes"):
            cluster.dwctl("bucket", "create", name).good()
        cluster.dwctl("bucket", "set", "writes", "--audit", "writes").good()
        s3.put_object(Bucket="writes", Key="k", Body=b"content")
        s3.get_object(Bucket="writes", Key="k")["Body"].read()
        with pytest.raises(ClientError):
            client_at(keys | {"secret_key": "wrong"}, keys["endpoint"]).get_object(Bucket="plain", Key="guess")
        anonymous = f"{keys['endpoint']}/plain/anonymous"
        with pytest.raises(HTTPError):
            urlopen(anonymous, timeout=60)
        until("the worker has told", lambda: recorded(cluster, "--prefix", "anonymous"))
        told = [(one["action"], one["target"], one["outcome"]) for one in recorded(cluster) if one["door"] == "s3"]
        assert [one for one in told if one[1]] == [
            ("s3:PutObject", "k", "ok"),
            ("s3:GetObject", "guess", "refused"),
            ("s3:GetObject", "anonymous", "refused"),
        ]
        token = cluster.dwctl("token", "create", "robot", "--role", "operator").good().json
        trust = grpc.ssl_channel_credentials(read_cluster(cluster.root / "cluster.json").authority.read_bytes())
        with grpc.secure_channel(tokens, trust, channel_options()) as channel:
            stub, asked = AdminStub(channel), CreateBucketRequest(name="robots")
            with pytest.raises(grpc.RpcError):
                stub.CreateBucket(asked, metadata=[("authorization", f"Bearer {token['secret'][:-4]}xxxx")], timeout=60)
            stub.CreateBucket(asked, metadata=[("authorization", f"Bearer {token['secret']}")], timeout=60)
        by_token = recorded(cluster, "--credential", token["id"], "--kind", "admin")
        assert [(one["user"], one["outcome"]) for one in by_token] == [("", "refused"), (f"token/{token['id']}", "ok")]
    finally:
        cluster.down()


def test_replaced_syslog_sink_keeps_its_message_size(cluster: Cluster) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        add = ("security", "siem", "add", "sized", "cef", f"tls://127.0.0.1:{closed.getsockname()[1]}", "--replace")
        try:
            runs = [cluster.dwctl(*add, *more, "--json").good() for more in ((), ("--max-message-bytes", "0"), ())]
        finally:
            cluster.dwctl("security", "siem", "remove", "sized", "--yes").good()
    assert [json.loads(one.out)["message_bytes_max"] for one in runs] == [8_000, 0, 0]
