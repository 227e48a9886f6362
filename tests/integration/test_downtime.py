"""Downtime on real daemons: a total outage consumes the error budget, and a rolling restart does not."""

import re
import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from dwctl.dev import processes
from dwctl.dev.layout import DevFolder
from dwd.base.json_form import from_json
from dwd.base.units import format_duration, format_instant
from dwd.features.slo.core.outages import CONFIRM_SECONDS
from dwd.features.slo.core.uptime import SAMPLE_SECONDS, Uptime
from dwd.runtime.clock import SystemClock
from tests.console.visitor import Visitor
from tests.integration.faulty import Faulty
from tests.support import child_processes
from tests.support.daemons.harness import Cluster, running, until
from tests.support.daemons.slos import DOCUMENT, apply, standing

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
CLOCK = SystemClock()
OUTAGE_SECONDS = 20
EARLY_SECONDS, LATE_SECONDS = 32, 12
"""A killed node may have saved its history that long ago. A node without a quorum stays ready for some seconds."""
STRICT = DOCUMENT % (
    "availability",
    "{ratioMetric: {raw: {metricSource: {type: dwd, spec: {indicator: availability}}}}}",
    "{target: 0.999999}",
)
"""Its budget is 2.6 seconds."""


@pytest.fixture(autouse=True)
def _child_processes(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in child_processes.daemon_environment().items():
        monkeypatch.setenv(name, value)


@pytest.fixture
def lone(tmp_path: Path) -> Iterator[Faulty]:
    running.append(made := Faulty(tmp_path / "lone", 1))
    try:
        yield await_measuring(made.up())
    finally:
        made.down()
        running.remove(made)


def await_measuring(cluster: Any) -> Any:
    cluster.wait_healthy()
    until("downtime is measured", lambda: standing(cluster, "availability").get("uptime") == 1)
    return cluster


def let_pass(seconds: float) -> None:
    """The length of a fault is the test's input."""
    end = CLOCK.monotonic() + seconds
    until("the time has passed", lambda: CLOCK.monotonic() >= end, seconds=seconds + 5)


def await_saved_history(cluster: Cluster, name: str) -> None:
    """A killed node forgets that it served since its last save, and so cannot cover the previous node's restart."""
    file, wanted = cluster.root / name / "data" / "uptime.json", CLOCK.unix_ms() // 1000 + SAMPLE_SECONDS
    until(
        "its history is saved",
        lambda: file.exists() and from_json(Uptime, file.read_bytes()).last.unix_seconds >= wanted,
    )


def cause_outage(cluster: Cluster, number: signal.Signals, names: list[str], cure: Callable[[], None]) -> float:
    """Returns how long it took until the cluster was healthy again."""
    let_pass(3 * SAMPLE_SECONDS)  # service that no sample sees would not separate two outages
    began = CLOCK.monotonic()
    for name in names:
        processes.signal_node(DevFolder(root=cluster.root), name, number)
    let_pass(OUTAGE_SECONDS)
    cure()
    cluster.wait_healthy()
    return CLOCK.monotonic() - began


def await_outage(cluster: Cluster, count: int, longest: float) -> None:
    """Waits for the length too: a node that has just returned may yet remove an outage in which it served."""

    def check_outages() -> bool:
        outages = cluster.dwctl("slo", "status").good().json["outages"]
        assert len(outages) == count, outages
        seconds = (int(outages[-1]["to_unix_ms"]) - int(outages[-1]["from_unix_ms"])) / 1000
        assert OUTAGE_SECONDS - LATE_SECONDS <= seconds <= longest + EARLY_SECONDS, outages
        return True

    until("the outage is reported", check_outages)


def check_availability(cluster: Cluster) -> Any:
    checks = cluster.dwctl("compliance", "test", "soc2").json["checks"]
    return next(check for check in checks if check["check"] == "continuity.availability")


def require_shown_everywhere(cluster: Cluster, seconds: float) -> None:
    query = "select downtime_seconds from slo where name = 'availability'"
    assert cluster.dwctl("sql", query).good().json["rows"] == [[seconds]]
    token = cluster.dwctl("token", "create", "console", "--role", "auditor").good().json
    visitor = Visitor(f"http://{cluster.node('n1')['admin']}").sign_in(user=token["name"], key=token["secret"])
    for page in ("/ui/slos", "/ui/slos/availability"):
        assert "No node served during these times" in visitor.get(page).text
    assert f"Downtime {format_duration(seconds)}" in visitor.get("/ui/slos/availability").text
    gauge = re.compile(rf"^dwd_slo_downtime_seconds{{.*}} {seconds:.0f}\b".encode(), re.MULTILINE)
    until("the gauge has it", lambda: gauge.search(visitor.get("/metrics").body))


def test_only_total_outages_of_three_nodes_count(make_cluster: Callable[..., Cluster], tmp_path: Path) -> None:
    cluster = await_measuring(make_cluster(3))
    apply(cluster, STRICT, tmp_path)
    for name in cluster.names:
        if name != "n1":
            await_saved_history(cluster, name)
        cluster.act("stop" if name == "n1" else "kill", name)
        cluster.act("start", name)
        cluster.wait_healthy()
    leader = cluster.leader("control")
    cause_outage(cluster, signal.SIGSTOP, [leader], lambda: cluster.act("resume", leader))
    let_pass(CONFIRM_SECONDS + 5)
    assert standing(cluster, "availability")["downtime_seconds"] == 0

    everybody, majority = cluster.names, cluster.names[1:]
    await_outage(cluster, 1, cause_outage(cluster, signal.SIGKILL, everybody, lambda: cluster.start_all(everybody)))
    assert standing(cluster, "availability")["state"] == "exhausted"
    report = cluster.dwctl("slo", "report", "--month", "this").good().json["markdown"]
    assert "No node served for" in report
    assert "exceeded the error budget: availability" in report
    cluster.dwctl("alert", "rules", "set", "SloFastBurn", "--for", "0s").good()
    until("the burn alert fires", lambda: "availability is burning fast" in cluster.dwctl("alert", "list").good().out)

    await_outage(cluster, 2, cause_outage(cluster, signal.SIGKILL, majority, lambda: cluster.start_all(majority)))

    cluster.dwctl("compliance", "enable", "soc2", "--yes").good()
    check = check_availability(cluster)
    assert (check["state"], "there was downtime" in check["why"]) == ("violated", True)


def test_single_node_counts_freezes_and_stops_but_not_maintenance_or_clock_jumps(lone: Faulty) -> None:
    await_outage(lone, 1, cause_outage(lone, signal.SIGSTOP, ["n1"], lambda: lone.act("resume", "n1")))
    await_outage(lone, 2, cause_outage(lone, signal.SIGTERM, ["n1"], lambda: lone.begin("n1")))
    charged = standing(lone, "availability")["downtime_seconds"]
    require_shown_everywhere(lone, charged)

    yesterday = CLOCK.unix_ms() - 86_400_000
    lone.dwctl("alert", "silence", "add", "--maintenance", "--from", format_instant(yesterday), "--for", "48h").good()
    lone.act("stop", "n1")
    let_pass(OUTAGE_SECONDS)
    lone.begin("n1")
    lone.wait_healthy()
    until("it is excluded", lambda: standing(lone, "availability")["excluded_downtime_seconds"] >= OUTAGE_SECONDS)
    assert standing(lone, "availability")["downtime_seconds"] == pytest.approx(charged, abs=3)

    lone.obey(clock_ms={lone.status()["nodes"][0]["id"]: 72 * 3_600_000})
    until("the jump is noted", lambda: "clock jumped forward" in str(lone.dwctl("slo", "status").good().json["notes"]))
    assert standing(lone, "availability")["downtime_seconds"] == pytest.approx(charged, abs=3)
