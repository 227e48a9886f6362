"""Applications fail over to a real MinIO, the target of a mirror, while the node is dead."""

from __future__ import annotations

import json
import re
import shlex

import pytest

from perf.peers.minio import SingleMinIO
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node

pytestmark = [pytest.mark.integration, pytest.mark.campaign]


@pytest.fixture
def minio(tmp_path_factory):
    if not SingleMinIO.installed():
        pytest.skip("minio and mc are not on PATH: see docs/testing.md")
    server = SingleMinIO(tmp_path_factory.mktemp("minio"))
    try:
        server.up()
        yield server
    finally:
        server.down()


def read_all(s3):
    keys = (entry["Key"] for entry in s3.list_objects_v2(Bucket="data").get("Contents", ()))
    return {key: s3.get_object(Bucket="data", Key=key)["Body"].read() for key in keys}


def wait_for_mirror(node, health, *, checked_after_ms=0):
    def look():
        mirrors = node.dwctl("bucket", "mirrors").good().json["mirrors"]
        return [m for m in mirrors if m["health"] == health and int(m["checked_unix_ms"]) > checked_after_ms]

    return until(f"the mirror's health is {health}", look, seconds=120)[0]


def test_mirror_pauses_after_a_failover_and_the_commands_that_it_prints_work(minio, tmp_path) -> None:
    node, there = Node(tmp_path), minio.client()
    node.init()
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        here = client_at(node.s3_settings(), f"http://{node.s3}")
        add_remote, keys = minio.as_remote()
        node.env |= keys
        node.dwctl(*add_remote).good()
        for s3 in (here, there):
            s3.create_bucket(Bucket="data")
        for key in ("deleted", "kept", "overwritten"):
            here.put_object(Bucket="data", Key=key, Body=b"ours")
        node.dwctl("bucket", "mirror", "data", "s3://data", "--remote=minio", "--every=10s", "--delete", "--yes").good()
        first = wait_for_mirror(node, "in sync")
        synced = wait_for_mirror(node, "in sync", checked_after_ms=int(first["checked_unix_ms"]))
        daemon.process.kill()
    there.delete_object(Bucket="data", Key="deleted")
    for key in ("new", "overwritten"):
        there.put_object(Bucket="data", Key=key, Body=b"theirs")
    expected, job = {"kept": b"ours", "new": b"theirs", "overwritten": b"theirs"}, synced["job"]
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        assert int(wait_for_mirror(node, "foreign writes")["foreign_writes"]) == 3
        advice = until(
            "it is paused", lambda: re.findall("`dwctl (.*?)`", node.dwctl("job", "show", job).json["blocker"])
        )
        compare, bring_back, resume, cancel, start_again = map(shlex.split, advice)
        listed = [json.loads(line) for line in node.dwctl(*compare).good().out.splitlines()]
        assert {line["key"]: line["state"] for line in listed} == {
            "deleted": "deleted_there",
            "new": "created_there",
            "overwritten": "overwritten_there",
        }
        until("the alert fires", lambda: "MirrorTargetChanged" in node.dwctl("alert", "list").out, seconds=120)
        assert read_all(there) == expected

        node.dwctl(*bring_back, "--yes").good()
        assert read_all(here) == expected | {"deleted": b"ours"}
        here.delete_object(Bucket="data", Key="deleted")
        node.dwctl(*resume).good()
        wait_for_mirror(node, "in sync", checked_after_ms=int(synced["checked_unix_ms"]))
        assert read_all(there) == expected

        node.dwctl("job", "pause", job).good()
        there.put_object(Bucket="data", Key="kept", Body=b"unwanted")
        node.dwctl(*resume).good()
        wait_for_mirror(node, "foreign writes")
        node.dwctl(*cancel, "--yes").good()
        until("it has ended", lambda: node.dwctl("job", "show", job).json["over"])
        node.dwctl(*start_again, "--yes").good()
        wait_for_mirror(node, "in sync")
        assert read_all(there) == expected
