"""A node whose S3 is served by worker processes, and what happens when these are hurt."""

import http.client
import json
import os
import shutil
import signal
import socket
import ssl
import tarfile
from collections import Counter
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

import dwd
from dwd.runtime.processes import resident_bytes
from tests.integration.gateway_workers import metric, wait_replaced, workers
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node
from tests.support.s3.certificate import self_signed

pytestmark = pytest.mark.campaign
BODY = content("k", 300_000)
OBJECT = {"Bucket": "bkt", "Key": "k"}
PUBLIC = json.dumps(
    {
        "Version": "2012-10-17",
        "Statement": [
            {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bkt/*"}
        ],
    }
)


@pytest.fixture
def node(tmp_path: Path) -> Node:
    made = Node(tmp_path / "a")
    made.init()
    return made


def stocked(node: Node) -> Any:
    s3 = client_at(node.s3_settings(), f"http://{node.s3}", read_seconds=60, signature="s3v4")
    s3.create_bucket(Bucket="bkt")
    s3.put_object(**OBJECT, Body=BODY)
    return s3


def signed(s3: Any, verb: str = "get_object") -> str:
    return "/" + str(s3.generate_presigned_url(verb, OBJECT)).split("/", 3)[3]


def statuses(node: Node, target: str, tls: ssl.SSLContext | None = None) -> Counter[int]:
    """Asks on 20 connections, so that every worker gets some."""
    found = Counter[int]()
    for _ in range(20):
        plain = http.client.HTTPConnection(node.s3, timeout=60)
        with closing(http.client.HTTPSConnection(node.s3, timeout=60, context=tls) if tls else plain) as connection:
            connection.request("GET", target)
            answer = connection.getresponse()
            assert answer.read() == BODY or answer.status != 200
            found[answer.status] += 1
    return found


def test_every_worker_follows_policies_keys_and_the_keyring_at_once(node: Node) -> None:
    node.configure("[gateway]\nworkers = 2\n[s3]\nbucket_log_seconds = 1\n")
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        s3 = stocked(node)
        s3.delete_public_access_block(Bucket="bkt")
        for _ in range(3):
            s3.put_bucket_policy(Bucket="bkt", Policy=PUBLIC)
            assert statuses(node, "/bkt/k") == {200: 20}
            s3.delete_bucket_policy(Bucket="bkt")
            assert statuses(node, "/bkt/k") == {403: 20}

        s3.create_bucket(Bucket="logs")
        logging = {"LoggingEnabled": {"TargetBucket": "logs", "TargetPrefix": ""}}
        s3.put_bucket_logging(Bucket="bkt", BucketLoggingStatus=logging)
        s3.put_object(**OBJECT, Body=BODY, ServerSideEncryption="AES256")
        node.dwctl("keyring", "rotate", "--yes", "--wait").good()
        assert statuses(node, signed(s3)) == {200: 20}

        def logged() -> int:
            keys = [one["Key"] for one in s3.list_objects_v2(Bucket="logs")["Contents"]]
            return sum(s3.get_object(Bucket="logs", Key=key)["Body"].read().count(b"GET.OBJECT") for key in keys)

        until("every read is in the access log", lambda: logged() == 20)
        assert metric(node, "dwd_gateway_passed_on_total", "GetObject") == 0
        node.dwctl("key", "disable", node.s3_settings()["access_key"], "--yes").good()
        assert statuses(node, signed(s3)) == {403: 20}
        assert metric(node, "dwd_gateway_passed_on_total", "GetObject") == 20  # the daemon counts who fails to sign
        assert metric(node, "dwd_gateway_passed_on_total", "PutBucketPolicy") == 3


def test_worker_serves_an_audited_bucket_and_the_daemon_records_each_request_once(node: Node) -> None:
    node.configure("[gateway]\nworkers = 1\n")

    def records() -> list[tuple[str, str]]:
        found = node.dwctl("audit", "query", "--bucket", "bkt", "--prefix", "k").good().json["records"]
        return [(one["action"], one["outcome"]) for one in found]

    with node.daemon() as daemon, closing(http.client.HTTPConnection(node.s3, timeout=60)) as connection:
        node.wait_ready(daemon)
        s3 = stocked(node)
        node.dwctl("bucket", "set", "bkt", "--audit", "all").good()
        s3.put_object(**OBJECT, Body=BODY)
        assert s3.get_object(**OBJECT)["Body"].read() == BODY
        assert statuses(node, "/bkt/other") == {403: 20}
        assert metric(node, "dwd_gateway_passed_on_total", "Object") == 0
        connection.request("PUT", signed(s3, "put_object"), BODY[:9], {"Content-Length": str(len(BODY))})
        until("the worker has the request", lambda: workers(node)[0]["requests"])
        os.kill(workers(node)[0]["pid"], signal.SIGKILL)
        until("the upload is recorded", lambda: len(records()) >= 3)
        assert records() == [("s3:PutObject", "ok"), ("s3:GetObject", "ok"), ("s3:PutObject", "failed")]


def test_workers_speak_tls_keep_one_rate_and_die_with_their_daemon(node: Node, tmp_path: Path) -> None:
    certificate, key = self_signed(tmp_path)
    tls = f'[tls]\ns3_certificate = "{certificate}"\ns3_key = "{key}"\n'
    node.configure(f"[gateway]\nworkers = 2\n[s3]\nrequests_per_second = 0.001\nburst = 5\n{tls}")
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        node.dwctl("bucket", "create", "bkt").good()
        assert statuses(node, "/bkt/k", ssl.create_default_context(cafile=certificate)) == {403: 5, 503: 15}
        pids = [one["pid"] for one in node.dwctl("worker", "gateways").good().json["gateway_workers"]]
        os.kill(pids[0], signal.SIGSTOP)
        daemon.end(signal.SIGKILL)
        until("the workers are gone", lambda: not any(map(resident_bytes, pids)))


def test_node_serves_on_when_its_worker_is_killed_wedged_or_upgraded(node: Node, tmp_path: Path) -> None:
    node.source = tmp_path / "tree"
    shutil.copytree(Path(dwd.__file__).parent, node.source / "dwd")
    node.configure("[gateway]\nworkers = 1\nworker_silence_seconds = 6\n")
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        target = signed(stocked(node))
        for harm, why in ((signal.SIGKILL, "signal 9"), (signal.SIGSTOP, "did not respond for 6 s")):
            os.kill(workers(node)[0]["pid"], harm)
            assert statuses(node, target) == {200: 20}
            wait_replaced(node, why)
            assert why in daemon.text()
            until(
                "the next harm loses no count", lambda: not metric(node, "dwd_gateway_requests_total", "GetObject") % 20
            )
        assert statuses(node, target) == {200: 20}
        (node.source / "dwd" / "base" / "version.py").write_text('VERSION = "9.9.9"\n')
        os.kill(workers(node)[0]["pid"], signal.SIGTERM)
        wait_replaced(node, "a different version", "backing_off")
        assert statuses(node, target) == {200: 20}
        until("all are counted", lambda: metric(node, "dwd_gateway_requests_total", "GetObject") == 80)
        assert daemon.end() == 0


ALWAYS_OVERLOADED = {
    "meta/freshness.py": "Freshness.is_starved = lambda *_: True",
    "api/s3/overload.py": """import structlog
_applies = OverloadQueue.applies
OverloadQueue.applies = lambda self, _: _applies(self, 99) and structlog.get_logger("dwd").warning("would queue")""",
}


def test_worker_learns_of_overload_and_its_log_is_in_the_support_bundle(node: Node, tmp_path: Path) -> None:
    node.source = tmp_path / "tree"
    shutil.copytree(Path(dwd.__file__).parent, node.source / "dwd")
    for name, code in ALWAYS_OVERLOADED.items():
        with (node.source / "dwd" / name).open("a") as module:
            print(code, file=module)
    node.configure("[gateway]\nworkers = 1\n")
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        assert statuses(node, signed(stocked(node))) == {200: 20}
        until("the worker has reported", lambda: metric(node, "dwd_gateway_requests_total", "GetObject") == 20)
        node.dwctl("debug", "bundle", str(tmp_path / "bundle.tar.gz")).good()
        (status,) = node.dwctl("node", "list").good().json["nodes"]
    with tarfile.open(tmp_path / "bundle.tar.gz") as bundle:
        lines = [line for one in bundle if one.isfile() for line in bundle.extractfile(one)]
    assert any(b"would queue" in line and b'"gateway_worker":' in line for line in lines)
    assert status["child_memory_bytes"] > 10**7
    assert 0 < status["child_cpu_seconds"] < status["uptime_seconds"] * os.cpu_count()


def test_worker_is_replaced_when_it_holds_too_much_memory(node: Node) -> None:
    node.configure('[gateway]\nworkers = 1\nworker_bytes_max = "32MiB"\n')
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        wait_replaced(node, "worker_bytes_max", "starting")
        assert daemon.end() == 0


def test_upload_ends_well_when_the_daemon_is_stopped_in_its_middle(node: Node) -> None:
    node.configure("[gateway]\nworkers = 1\n")
    host, port = node.s3.split(":")

    def refused() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) != 0

    with node.daemon() as daemon, closing(http.client.HTTPConnection(node.s3, timeout=60)) as connection:
        node.wait_ready(daemon)
        connection.request("PUT", signed(stocked(node), "put_object"), BODY[:9], {"Content-Length": str(len(BODY))})
        until("the worker has the request", lambda: workers(node)[0]["requests"])
        daemon.process.send_signal(signal.SIGTERM)
        until("the port is closed", refused)
        connection.send(BODY[9:])
        assert connection.getresponse().status == 200
        assert daemon.process.wait(60) == 0


def test_worker_closes_kept_connections_while_load_balancers_get_notice(node: Node) -> None:
    node.configure("[gateway]\nworkers = 1\n[stop]\nnotice_seconds = 60\n")
    with node.daemon() as daemon, closing(http.client.HTTPConnection(node.s3, timeout=60)) as connection:
        node.wait_ready(daemon)
        target = signed(stocked(node), "get_object")

        def is_closed() -> bool:
            connection.request("GET", target)
            with connection.getresponse() as response:
                response.read()
                return response.will_close

        assert not is_closed()
        daemon.process.send_signal(signal.SIGTERM)
        until("the connection is closed", is_closed, seconds=30)
        daemon.process.kill()
