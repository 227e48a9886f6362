"""A node that is told to stop hands over what it leads before it goes: writers hardly notice."""

import http.client
import itertools
import os
import signal
import threading
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from dwctl.dev.cluster import fetch_http_status
from tests.support.daemons.balancer import Writers, balancing
from tests.support.daemons.clients import bucket, client_at, content, verify
from tests.support.daemons.harness import Cluster, clock, until

GAP_SECONDS_MAX = 4.0
"""Generous: it is a few tenths of a second, on a loaded machine more; the figure is printed."""
BEFORE, AFTER = 20, 30


@pytest.mark.slow
def test_writes_go_on_nearly_at_once_when_their_leader_is_told_to_stop(cluster: Cluster) -> None:
    leader = cluster.leader("shard")
    urls = dict(zip(cluster.names, cluster.document["s3"]["endpoints"], strict=True))
    other = next(name for name in cluster.names if name != leader)
    acknowledged: list[float] = []
    failed: list[str] = []
    enough = threading.Event()

    with bucket(cluster, "graceful") as name:

        def write() -> None:
            s3 = client_at(cluster.document["s3"], urls[other])
            while not enough.is_set():
                try:
                    s3.put_object(Bucket=name, Key=f"k{len(acknowledged)}", Body=b"x")
                except Exception as error:  # noqa: BLE001 - told by the test, whatever it was
                    failed.append(repr(error))
                else:
                    acknowledged.append(clock.monotonic())

        writer = threading.Thread(target=write, daemon=True)
        writer.start()
        try:
            until("objects are written", lambda: len(acknowledged) >= BEFORE)
            began = clock.monotonic()
            cluster.act("stop", leader)
            stopped = clock.monotonic()
            count = len(acknowledged)
            until("writes go on without the leader", lambda: len(acknowledged) >= count + AFTER)
        finally:
            enough.set()
            writer.join(timeout=30)
            cluster.act("start", leader)
        gap = max(after - before for before, after in itertools.pairwise(acknowledged))
        print(f"longest pause between writes {gap:.2f} s, stopping took {stopped - began:.2f} s")  # noqa: T201 - a figure
        assert gap < GAP_SECONDS_MAX
        assert failed == []


@pytest.mark.campaign
def test_no_request_fails_behind_a_balancer_when_every_node_is_restarted(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    cluster = make_cluster(3)
    nodes = {name: cluster.node(name) for name in cluster.names}
    with bucket(cluster, "restarts") as name, balancing(tmp_path, "cluster", nodes) as balancer:
        with Writers(cluster.document["s3"], balancer.url, name) as writers:
            for node in cluster.names:
                writers.await_more(30)
                cluster.act("stop", node)
                writers.await_more(10)
                cluster.act("start", node)
                balancer.await_up(node)
        assert writers.failed == []
        verify(cluster, name, writers.written)


@pytest.mark.campaign
@pytest.mark.parametrize("workers", [0, 1])
def test_node_is_unready_and_leads_nothing_while_it_waits_for_an_upload(
    make_cluster: Callable[..., Cluster], monkeypatch: pytest.MonkeyPatch, workers: int
) -> None:
    monkeypatch.setenv("DWD_STOP_NOTICE_SECONDS", "10")
    monkeypatch.setenv("DWD_STOP_DRAIN_SECONDS", "120")
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", str(workers))
    cluster = make_cluster(3)
    leader = cluster.leader("shard")
    node, body = cluster.node(leader), content("slow", 300_000)
    s3 = client_at(cluster.document["s3"], f"http://{node['s3']}", signature="s3v4")
    s3.create_bucket(Bucket="draining")
    url = urlsplit(s3.generate_presigned_url("put_object", {"Bucket": "draining", "Key": "slow"}))
    with closing(http.client.HTTPConnection(node["s3"], timeout=120)) as upload:
        upload.request("PUT", f"{url.path}?{url.query}", body[:9], {"Content-Length": str(len(body))})
        os.kill(int((cluster.root / leader / "dwd.pid").read_text()), signal.SIGTERM)
        until("it is not ready", lambda: fetch_http_status(node["admin"], "/health/ready") == 503)
        assert fetch_http_status(node["s3"], "/") in {200, 403}, "it serves whom the balancer still sends"
        until("its port is closed", lambda: not fetch_http_status(node["s3"], "/"))
        assert leader not in {cluster.leader("shard"), cluster.leader("control")}
        assert fetch_http_status(node["admin"], "/health/live") == 200
        upload.send(body[9:])
        assert upload.getresponse().status == 200
    until("it has ended", lambda: '"event":"stopped"' in cluster.log(leader))
    verify(cluster, "draining", {"slow": len(body)})
    for other in set(cluster.names) - {leader}:
        os.kill(int((cluster.root / other / "dwd.pid").read_text()), signal.SIGKILL)  # spares their notice
