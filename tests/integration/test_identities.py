"""Certificates of nodes: renewed by themselves while clients work, and brought back when all had run out."""

import datetime as dt
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import botocore.auth
import pytest

from dwd.net.pki import identity as identities
from dwd.testing.faults import SkewedClock
from tests.integration.faulty import Faulty
from tests.support.daemons.clients import catch_up, client_at, content
from tests.support.daemons.harness import Cluster, clock, dwd, dwd_later, running, until

YEARS = 2 * 365 * 86_400
RENEWALS = 3
BYTES = 3_000_000


@pytest.fixture
def three(tmp_path: Path) -> Iterator[Faulty]:
    made = Faulty(tmp_path / "three", 3)
    running.append(made)
    try:
        yield made.up()
    finally:
        made.down()
        running.remove(made)


def is_ready(three: Faulty, name: str) -> bool:
    with urlopen(f"http://{three.node(name)['admin']}/health/ready", timeout=5) as answer:
        return bool(answer.status == 200)


def recoveries_in_trail(three: Faulty) -> int:
    """Reads the replica of n1 from its disk: the operator's certificate has run out too, so dwctl cannot ask."""
    stored = b"".join(file.read_bytes() for file in three.data("n1").glob("groups/*/*/state.db*"))
    return len(set(re.findall(rb'(?s)node:RecoverIdentity.{1,400}?"serial": "(\w+)"', stored)))


def days_left(three: Faulty, name: str, skewed: SkewedClock) -> float:
    found = identities.load(three.root / name / "identity", clock=skewed)
    return identities.get_node_validity_period(found).seconds_left(skewed.unix_ms()) / 86_400


@pytest.mark.campaign
def test_a_cluster_starts_by_itself_when_it_was_off_for_months(three: Faulty) -> None:
    three.act("stop", *three.names)
    skewed = SkewedClock(clock)
    skewed.offset_ms = 200 * 86_400_000
    three.obey(clock_ms={three.node(name)["id"]: skewed.offset_ms for name in three.names})
    three.begin(*three.names)
    for name in three.names:
        until(f"{name} is ready", lambda name=name: is_ready(three, name))
        until(f"{name} has renewed its certificate", lambda name=name: days_left(three, name, skewed) > 89)
    until("the trail has the three recoveries", lambda: recoveries_in_trail(three) >= 3)


@pytest.mark.campaign
def test_a_cluster_whose_certificates_all_ran_out_serves_again(three: Faulty, monkeypatch: pytest.MonkeyPatch) -> None:
    key = {"id": three.document["s3"]["access_key"], "secret": three.document["s3"]["secret_key"]}
    s3 = three.s3("n1", key)
    s3.create_bucket(Bucket="kept")
    s3.put_object(Bucket="kept", Key="k", Body=content("k", BYTES))
    config = {name: str(three.config(name)) for name in three.names}
    valid = dwd("recover-identity", "--config", config["n1"])
    assert (valid.code, "another dwd process is using" in valid.err) == (8, True), "the daemon runs"
    three.act("stop", *three.names)
    valid = dwd("recover-identity", "--config", config["n1"])
    assert (valid.code, "nothing to recover" in valid.err) == (8, True), valid.err

    skewed = SkewedClock(clock)
    skewed.offset_ms = YEARS * 1000
    three.obey(clock_ms={three.node(name)["id"]: skewed.offset_ms for name in three.names})
    three.begin(*three.names)
    for name in three.names:
        until(f"{name} says what to do", lambda name=name: "dwd recover-identity" in three.log(name))
    for name in three.names:
        asked = dwd_later(YEARS, "recover-identity", "--config", config[name])
        assert (asked.code, "--clock-is-right" in asked.err) == (4, True), asked.err
        dwd_later(YEARS, "recover-identity", "--clock-is-right", "--json", "--config", config[name]).good()
        assert days_left(three, name, skewed) == pytest.approx(1, abs=0.1)
    three.begin(*three.names)
    for name in three.names:
        until(f"{name} is ready", lambda name=name: is_ready(three, name))
        until(f"{name} has renewed its certificate", lambda name=name: days_left(three, name, skewed) > 89)
        assert "this node's certificate was recovered" in three.log(name)
        assert "PRIVATE KEY" not in three.log(name)
    until("the trail has the three recoveries", lambda: recoveries_in_trail(three) >= 3)

    now = botocore.auth.get_current_datetime
    monkeypatch.setattr(
        botocore.auth, "get_current_datetime", lambda: now() + dt.timedelta(milliseconds=skewed.offset_ms)
    )
    for name in three.names:
        s3 = three.s3(name, key)
        assert until("reads work", lambda s3=s3: s3.get_object(Bucket="kept", Key="k")["Body"].read()) == content(
            "k", BYTES
        )
        s3.put_object(Bucket="kept", Key=name, Body=b"new")


@contextmanager
def served(cluster: Cluster, *, slowly: bool) -> Iterator[None]:
    """While it lasts, objects are written and read back at every node and one is read slowly from each: no request
    fails, nothing is wrong.
    """
    s3, bucket = cluster.document["s3"], "identities"
    endpoints = s3["endpoints"][:3]
    ended, failed, done = threading.Event(), list[str](), list[int]()
    first = client_at(s3, endpoints[0])
    first.create_bucket(Bucket=bucket)
    first.put_object(Bucket=bucket, Key="big", Body=content("big", BYTES))

    def load(at: int) -> None:
        client, number = client_at(s3, endpoints[at]), 0
        while not ended.is_set():
            key = f"{at}/{number % 7}"
            wanted = content(key, (3_000, 300_000)[number % 2])
            try:
                client.put_object(Bucket=bucket, Key=key, Body=wanted)
                read = client.get_object(Bucket=bucket, Key=key)["Body"].read()
                failed.extend(["wrong bytes"] if read != wanted else [])
            except Exception as error:  # noqa: BLE001 - whatever it is, it is what must not happen
                failed.append(repr(error))
            number += 1
            ended.wait(0.05)
        done.append(number)

    def stream(at: int) -> None:
        try:
            body: Any = client_at(s3, endpoints[at], read_seconds=60).get_object(Bucket=bucket, Key="big")["Body"]
            read = b""
            while piece := body.read(64 * 1024):
                read += piece
                if slowly or len(read) < BYTES // 2:
                    ended.wait(2.0)
            failed.extend(["the stream was cut"] if read != content("big", BYTES) else [])
        except Exception as error:  # noqa: BLE001 - as above
            failed.append(f"stream: {error!r}")

    threads = [threading.Thread(target=work, args=(at,)) for work in (load, stream) for at in range(len(endpoints))]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        ended.set()
        for thread in threads:
            thread.join(60)
    assert not failed, failed[:10]
    assert len(done) == len(endpoints)
    assert min(done) > 0


@pytest.mark.campaign
def test_no_request_fails_while_certificates_of_a_minute_are_renewed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DWD_IDENTITY_CERTIFICATE_MINUTES", "1")
    three = Faulty(tmp_path / "minute", 3)
    running.append(three)
    try:
        three.up()
        with served(three, slowly=True):
            for name in three.names:
                until(
                    f"{name} renewed its certificate",
                    lambda name=name: three.log(name).count("this node's certificate was renewed") >= RENEWALS,
                    seconds=240,
                )
        three.wait_healthy()
    finally:
        three.down()
        running.remove(three)


@pytest.mark.slow
def test_no_request_fails_while_another_authority_takes_over(cluster: Cluster) -> None:
    def authorities() -> dict[str, str]:
        found = cluster.dwctl("cluster", "authority", "show").good().json
        return {one["name"]: one["state"] for one in found["authorities"]}

    (old,) = authorities()
    with served(cluster, slowly=False):
        cluster.dwctl("cluster", "authority", "rotate", "--operators-within", "0", "--yes").good()
        catch_up(cluster)
        found = cluster.dwctl("cluster", "authority", "show").good().json
        (new,) = (one["name"] for one in found["authorities"] if one["state"] == "signing")
        assert authorities() == {new: "signing", old: "old"}
        assert {node["issuer"] for node in found["nodes"]} == {new}
    refused = cluster.dwctl("cluster", "authority", "drop", new, "--yes", "--force")
    assert (refused.code, "signs all certificates" in refused.err) == (4, True), refused.err
    cluster.dwctl("operator", "renew").good()
    cluster.dwctl("cluster", "authority", "drop", old, "--yes").good()
    catch_up(cluster)
    assert authorities() == {new: "signing"}
