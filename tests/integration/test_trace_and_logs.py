"""An operator follows the troubleshooting page on three nodes with gateway workers, and traces with the real `mc`."""

import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from botocore.exceptions import ClientError

from dwctl.dev.layout import free_ports
from dwd.base.units import MIB
from tests.support.daemons.clients import catch_up, client_at
from tests.support.daemons.harness import Cluster, Ran, until
from tests.support.daemons.observations import refusal
from tests.support.daemons.stand_in import serve

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
PAGE = (Path(__file__).parents[2] / "docs/troubleshooting.md").read_text()
HOSTILE = "a\x1b[2J\nb"


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("trace"), 3)
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("DWD_GATEWAY_WORKERS", "1")
            cluster.up()
        cluster.dwctl("user", "create", "ann").good()
        for name in ("data", "calm", "phi"):
            cluster.dwctl("bucket", "create", name).good()
        yield cluster
    finally:
        cluster.down()


def find_command(containing: str) -> list[str]:
    (line,) = (line for line in re.findall(r"^\$ dwctl (.*)", PAGE, re.MULTILINE) if containing in line)
    return shlex.split(line, comments=True)


def connect(nodes: Cluster, node: str, **key: str) -> Any:
    return client_at(nodes.document["s3"] | key, f"http://{nodes.node(node)['s3']}", signature="s3v4")


def trace_one(nodes: Cluster, words: list[str], send: Callable[[], object], *, json_out: bool = True) -> Ran:
    """Repeats `send` until the trace has printed a request."""
    with ThreadPoolExecutor(1) as pool:
        tracing = pool.submit(nodes.dwctl, *words, "--limit", "1", "--duration", "40s", json_out=json_out)

        def is_traced() -> bool:
            with suppress(ClientError):
                send()
            return tracing.done()

        until("the trace ends", is_traced)
        return tracing.result().good()


def test_slow_request_is_found_with_where_its_time_went(nodes: Cluster) -> None:
    s3 = connect(nodes, "n3")
    url = urlsplit(s3.generate_presigned_url("put_object", {"Bucket": "data", "Key": "slow"}))

    def upload_slowly() -> None:
        s3.put_object(Bucket="data", Key="fast", Body=b"x")
        with closing(HTTPConnection(url.netloc, timeout=30)) as connection:
            connection.request("PUT", f"{url.path}?{url.query}", bytes(MIB), {"Content-Length": str(2 * MIB)})
            nodes.dwctl("trace", "--bucket", "calm", "--duration", "1s").good()  # the client stalls meanwhile
            connection.send(bytes(MIB))
            assert connection.getresponse().status == 200

    ran = trace_one(nodes, find_command("--slower-than"), upload_slowly)
    request = ran.json
    assert (request["node"], request["operation"], request["status"]) == ("n3", "PutObject", 200)
    assert request["duration_us"] >= 500_000
    assert "Signature" not in ran.out
    put = partial(s3.put_object, Bucket="data", Key="blocks", Body=os.urandom(2 * MIB))
    steps = trace_one(nodes, ["trace", "--node", "n3", "--status", "200"], put).json["steps_us"]
    assert steps["blocks.write"] > 0, steps


def test_refused_request_is_found_with_its_reason(nodes: Cluster) -> None:
    key = nodes.dwctl("key", "create", "ann").good().json
    catch_up(nodes)
    ann = connect(nodes, "n2", access_key=key["id"], secret_key=key["secret"])

    def send() -> None:
        connect(nodes, "n2").list_objects_v2(Bucket="data")
        ann.get_object(Bucket="data", Key=HOSTILE)

    (line,) = trace_one(nodes, find_command("--status"), send, json_out=False).out.splitlines()
    assert all(part in line for part in ("n2", "ann@127.", "GetObject", "data/a\\x1b[2J\\nb", "403", "AccessDenied: "))
    forger = connect(nodes, "n1", access_key=key["id"], secret_key="wrong")
    request = trace_one(nodes, ["trace", "--user", "ann"], forger.list_buckets).json
    assert (request["user"], request["error"]) == ("ann", "SignatureDoesNotMatch")
    assert "signature" in request["reason"]


def test_growing_bucket_is_found_with_what_grew(nodes: Cluster) -> None:
    s3 = connect(nodes, "n1")
    s3.put_object(Bucket="calm", Key="old", Body=bytes(MIB))
    s3.create_bucket(Bucket="growing")
    s3.put_bucket_versioning(Bucket="growing", VersioningConfiguration={"Status": "Enabled"})
    for _ in range(3):
        s3.put_object(Bucket="growing", Key="logs/app", Body=os.urandom(8 * MIB))
    s3.delete_object(Bucket="growing", Key="logs/app")
    upload = s3.create_multipart_upload(Bucket="growing", Key="films/a")["UploadId"]
    s3.upload_part(Bucket="growing", Key="films/a", UploadId=upload, PartNumber=1, Body=os.urandom(40 * MIB))

    first = nodes.dwctl(*find_command("du --since")).good().json["entries"][0]
    assert (first["name"], first["growth_bytes"], first["objects"]) == ("growing", 64 * MIB, 0)
    assert (first["noncurrent_bytes"], first["upload_bytes"]) == (24 * MIB, 40 * MIB)
    assert first["disk_bytes"] > 64 * MIB
    folders = nodes.dwctl("du", "growing/").good().json["entries"]
    assert [(row["name"], row["total_bytes"]) for row in folders] == [
        ("growing/films/", 40 * MIB),
        ("growing/logs/", 24 * MIB),
    ]
    assert nodes.dwctl("bucket", "show", "growing").good().json["objects"] == 0

    def measure_growth(since: str) -> int | None:
        growth: int | None = None
        if (ran := nodes.dwctl("du", "growing", "--since", since)).code == 0:
            growth = ran.json["entries"][0]["growth_bytes"]
        return growth

    until("the history has the bucket's size", lambda: measure_growth("1s") == 0)


def test_trace_hides_keys_under_a_framework(nodes: Cluster) -> None:
    nodes.dwctl("compliance", "enable", "hipaa", "--bucket", "phi", "--yes").good()
    s3 = connect(nodes, "n2")
    until("n2 enforces it", lambda: "HIPAA" in refusal(lambda: s3.list_objects_v2(Bucket="phi")))
    ran = trace_one(nodes, ["trace", "--bucket", "phi"], lambda: s3.get_object(Bucket="phi", Key="john-doe"))
    assert (ran.json["key"], "john-doe" in ran.out) == ("[redacted]", False)


def test_logs_are_merged_without_a_quorum_and_name_the_silent_nodes(nodes: Cluster) -> None:
    with pytest.raises(ClientError) as refused:
        connect(nodes, "n3").list_objects_v2(Bucket="data", EncodingType="none")
    request_id = refused.value.response["ResponseMetadata"]["RequestId"]
    line = nodes.dwctl("logs", "--request-id", request_id).good().json
    assert (line["node"], line["event"]) == ("n3", "input rejected")
    assert line["process"].startswith("gateway[")
    lines = [json.loads(text) for text in nodes.dwctl("logs", "--since", "1h").good().out.splitlines()]
    assert {line["node"] for line in lines} == set(nodes.names)
    assert lines == sorted(lines, key=lambda line: line["unix_ms"])
    nodes.dwctl("logs", "--level", "loud").exits(2)
    nodes.dwctl("logs", "--node", "n9").exits(3)

    nodes.act("kill", "n1", "n2")
    until("the quorum is lost", lambda: nodes.dwctl("bucket", "list").code)
    ran = nodes.dwctl(*find_command("logs --level"), json_out=False).exits(5)
    assert all(f"{name} did not answer" in ran.err for name in ("n1", "n2"))
    assert all(re.match(r"\S+  n3\S*  (warning|error)", line) for line in ran.out.splitlines())
    assert " n3" in nodes.dwctl("logs", json_out=False).exits(5).out


@pytest.mark.skipif(not shutil.which("mc"), reason="needs mc")
def test_mc_traces_with_the_root_key_only(tmp_path: Path) -> None:
    ports, output = list(free_ports(3)), tmp_path / "trace.json"
    (tmp_path / "d1/app").mkdir(parents=True)
    env = {"HOME": str(tmp_path), "PATH": os.environ["PATH"], "MC_UPDATE": "off"}
    env |= {f"MC_HOST_{user}": f"http://{user}:{user}-secret@127.0.0.1:{ports[0]}" for user in ("root", "ann")}

    def mc(line: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(["mc", *line.split()], env=env, capture_output=True, text=True, check=False, timeout=60)

    with serve(tmp_path, ports, "root-secret") as client, output.open("w") as sink:
        with subprocess.Popen(["mc", "admin", "trace", "--errors", "--json", "root"], env=env, stdout=sink) as tracing:

            def is_traced() -> bool:
                client.put_object(Bucket="app", Key="fine", Body=b"x")
                with suppress(ClientError):
                    client.get_object(Bucket="app", Key="absent")
                return "\n" in output.read_text()

            try:
                until("mc prints a request", is_traced)
            finally:
                tracing.terminate()
        call = json.loads(output.read_text().splitlines()[0])
        assert (call["api"], call["path"], call["statusCode"]) == ("s3.GetObject", "/app/absent", 404)
        assert mc("admin user add root ann ann-secret").returncode == 0
        assert mc("admin policy attach root consoleAdmin --user ann").returncode == 0
        assert mc("admin trace ann").returncode == 1
