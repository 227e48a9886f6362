"""SLOs on real daemons: counted at the gateways, exact over outages, bound to admission, and reported by themselves."""

import base64
import json
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from dwd.base.units import KIB
from dwd.runtime.clock import SystemClock
from tests.integration.faulty import Faulty
from tests.support.daemons.clients import bucket, catch_up, client_at, content
from tests.support.daemons.harness import Cluster, running, until
from tests.support.daemons.install import Node
from tests.support.daemons.slos import DOCUMENT, apply, standing
from tests.support.fakes.vendors import Hook

INSTANT = DOCUMENT % (
    "instant",
    "{thresholdMetric: {metricSource: {type: dwd, spec: {indicator: latency, class: small, bucket: timed}}}}",
    "{op: lte, value: 0.001, target: 0.9}",
)
"""No replicated write meets it."""
NEVER_EXPOSED = DOCUMENT % (
    "exposure",
    "{ratioMetric: {raw: {metricSource: {type: dwd, spec: {indicator: exposure}}}}}",
    "{target: 0.9999999}",
)
"""One bad second spends its budget."""


def explain(cluster: Cluster, name: str) -> Any:
    return cluster.dwctl("slo", "explain", name).good().json


def s3_at(cluster: Cluster, node: str) -> Any:
    return client_at(cluster.document["s3"], f"http://{cluster.node(node)['s3']}", read_seconds=60)


@pytest.mark.slow
def test_requests_count_against_the_objective_of_their_bucket(cluster: Cluster, tmp_path: Path) -> None:
    with bucket(cluster, "timed") as name:
        catch_up(cluster)
        s3 = s3_at(cluster, "n2")
        apply(cluster, INSTANT, tmp_path)
        try:

            def blamed() -> Any:
                s3.put_object(Bucket=name, Key="k", Body=content("k", 64 * KIB))
                return (found := explain(cluster, "instant"))["nodes"] and found

            found = until("a slow request is counted", blamed)
        finally:
            apply(cluster, "", tmp_path)
    assert [found[kind][0]["name"] for kind in ("nodes", "buckets", "codes")] == ["n2", name, "PutObject"]
    assert found["standing"]["minutes_left"] < found["standing"]["budget_minutes"]


@pytest.mark.campaign
@pytest.mark.parametrize("workers", ["0", "1"])
def test_counts_are_exact_over_a_lost_quorum_and_a_crash(
    make_cluster: Callable[..., Cluster], monkeypatch: pytest.MonkeyPatch, workers: str
) -> None:
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", workers)
    cluster = make_cluster(3)
    cluster.wait_healthy()
    cluster.dwctl("bucket", "create", "photos").good()
    s3, statuses = s3_at(cluster, "n1"), list[int]()
    s3.meta.events.register(
        "response-received", lambda response_dict, **_: statuses.append(response_dict["status_code"])
    )
    for number in range(20):
        until("it is stored", lambda: s3.put_object(Bucket="photos", Key=f"k{number}", Body=b"x"))  # noqa: B023
    whole = until("exposure has data", lambda: standing(cluster, "exposure")["minutes_left"])

    cluster.act("kill", "n3")
    until("the budget falls", lambda: standing(cluster, "exposure")["minutes_left"] < whole)
    cluster.act("kill", "n2")
    with pytest.raises(ClientError):
        s3.put_object(Bucket="photos", Key="lost", Body=b"x")
    until(
        "status says what it lacks",
        lambda: "no control group leader" in str(cluster.dwctl("slo", "status").good().json),
    )
    failed = sum(status >= 500 for status in statuses)
    until(
        "the failures are on the disk",
        lambda: spooled_failures(cluster) >= failed - standing(cluster, "availability")["bad"],
    )
    cluster.act("kill", "n1")
    cluster.start_all(cluster.names)

    until("all counts arrive", lambda: standing(cluster, "availability")["bad"] >= failed)
    cluster.wait_healthy()
    found = standing(cluster, "availability")
    assert (found["total"], found["bad"]) == (len(statuses), failed)
    exposure = explain(cluster, "exposure")
    assert exposure["nodes"][0]["name"] == "n3"
    assert exposure["episodes"][0]["event"]


def spooled_failures(cluster: Cluster) -> int:
    batches = (json.loads(path.read_bytes())["batch"] for path in (cluster.data("n1") / "slo").glob("*[0-9]"))
    return sum(
        cell["bad"] for batch in batches for cell in batch["cells"] if cell["series"].startswith("availability:")
    )


@pytest.mark.campaign
def test_risky_job_and_rebalancing_wait_for_a_budget_whose_alert_fires(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    cluster = make_cluster(3)
    cluster.wait_healthy()
    cluster.dwctl("bucket", "create", "photos").good()
    s3 = s3_at(cluster, "n1")
    for number in range(30):  # one at a time, so that each has a block of its own
        until("it is stored", lambda: s3.put_object(Bucket="photos", Key=f"k{number}", Body=content("k", 64 * KIB)))  # noqa: B023
    cluster.dwctl("settings", "set", "slo.hold_risky_work", "on", "--yes").good()
    cluster.dwctl("alert", "rules", "set", "ErrorBudgetExhausted", "--for", "0s").good()
    apply(cluster, NEVER_EXPOSED, tmp_path)
    cluster.act("kill", "n3")
    until("the budget is spent", lambda: standing(cluster, "exposure")["state"] == "exhausted")
    cluster.act("start", "n3")
    cluster.wait_healthy()
    until("its alert fires", lambda: "dwctl slo explain exposure" in cluster.dwctl("alert", "list").good().out)
    assert "risky jobs are waiting" in str(cluster.dwctl("slo", "status").good().json["notes"])

    fourth = Node(tmp_path / "n4", "n4", extra="[blocks]\nlayout_settle_seconds = 0.5\n")
    fourth.dwd("join", "-", stdin=cluster.dwctl("node", "join-token").good().json["token"] + "\n").good()

    def fewest_fragments() -> int:
        return int(min(device["fragments"] for device in cluster.status()["devices"]))

    with fourth.daemon():
        until("moves wait", lambda: (heal := cluster.dwctl("heal", "status").json)["todo_bytes"] and heal["moves_held"])
        cluster.dwctl("bucket", "create", "empty").good()
        cluster.dwctl("bucket", "set-profile", "empty", "rs-2-1", "--yes", "--no-wait").good()
        until(
            "the job names its blocker", lambda: "error budget of exposure" in cluster.dwctl("job", "list").good().out
        )
        assert "rs-2-1" not in cluster.dwctl("bucket", "list").good().out
        assert fewest_fragments() == 0
        apply(cluster, "", tmp_path)
        until("the new node gets fragments", fewest_fragments)
        until("the job has run", lambda: "rs-2-1" in cluster.dwctl("bucket", "list").good().out)


@pytest.fixture
def lone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Faulty]:
    """One node, with an operator certificate that outlasts any month. The default lifetime is 30 days."""
    monkeypatch.setenv("DWD_IDENTITY_OPERATOR_CERTIFICATE_MINUTES", str(timedelta(days=60) // timedelta(minutes=1)))
    running.append(made := Faulty(tmp_path / "lone", 1))
    try:
        made.up().dwctl("operator", "renew").good()
        yield made
    finally:
        made.down()
        running.remove(made)


@pytest.mark.campaign
def test_report_is_sent_by_itself_after_the_months_end(lone: Faulty, tmp_path: Path) -> None:
    lone.wait_healthy()
    with Hook() as hook:
        lone.dwctl(
            "alert", "channels", "add", "books", *hook.arguments(tmp_path), "--severity", "none", "--reports"
        ).good()
        until("time is counted", lambda: standing(lone, "exposure")["total"])
        lone.dwctl("alert", "silence", "add", "--maintenance", "--for", "1h", "--comment", "new <b>switches").good()
        until("the window is told", lambda: lone.dwctl("slo", "status").good().json["maintenance"])

        now = datetime.fromtimestamp(SystemClock().unix_ms() / 1000, UTC)
        later = (now.replace(day=28) + timedelta(days=4)).replace(day=1, hour=3)
        lone.obey(clock_ms={lone.status()["nodes"][0]["id"]: int((later - now).total_seconds() * 1000)})

        def reported() -> Any:
            for flag in ("--pause", "--resume"):  # it then looks at once, and not in five minutes
                lone.dwctl("worker", "set", "slo.report", flag).good()
            return hook.taken

        until("the report arrives", reported)
        message = hook.taken[0]
    assert message["title"].startswith(f"Service levels for {now:%Y-%m}")
    assert base64.b64decode(message["attachments"][0]["base64"]).startswith(b"%PDF")
    assert lone.dwctl("slo", "report", "--list").good().json["months"] == [f"{now:%Y-%m}"]
    assert r"new \<b\>switches" in lone.dwctl("slo", "report", "--month", "last").good().json["markdown"]
