"""Prometheus accepts the rules, and one of each kind of condition fires there when it does in the cluster."""

import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

RULES = Path(__file__).parents[5] / "deploy" / "prometheus" / "rules.yaml"
FIRING = 'alertstate="firing"'
N1, N2 = 'node="n1"', 'node="n2"'

pytestmark = pytest.mark.skipif(shutil.which("promtool") is None, reason="promtool is not installed")


def promtool(*words: str) -> None:
    ran = subprocess.run(["promtool", *words], capture_output=True, text=True, check=False)
    assert ran.returncode == 0, ran.stdout + ran.stderr


def story(alert: str, series: dict[str, str], firing: dict[str, str | None], interval: str = "1m") -> dict[str, Any]:
    """`firing` gives for each time the labels of the one alert that fires then, or None where none does."""

    def check(at: str, labels: str | None) -> dict[str, Any]:
        expected = [] if labels is None else [{"labels": f"{{{labels}}}", "value": 1}]
        expr = f'sum without (alertname, alertstate, severity, cluster) (ALERTS{{alertname="{alert}", {FIRING}}})'
        return {"expr": expr, "eval_time": at, "exp_samples": expected}

    return {
        "name": alert,
        "interval": interval,
        "input_series": [
            {"series": name.replace("{", '{cluster="c", '), "values": values} for name, values in series.items()
        ],
        "promql_expr_test": [check(at, labels) for at, labels in firing.items()],
    }


def play(tmp_path: Path, evaluation: str, *stories: dict[str, Any], recorded: str = "none") -> None:
    """Only the stories' own rules are loaded, for days of all the others would take long."""
    names = {one["name"] for one in stories}
    every = [rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]]
    own = [rule for rule in every if rule.get("alert") in names or rule.get("record", "-").startswith(recorded)]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump({"groups": [{"name": "own", "rules": own}]}))
    tests = {"rule_files": ["rules.yaml"], "evaluation_interval": evaluation, "tests": list(stories)}
    (tmp_path / "tests.yaml").write_text(yaml.safe_dump(tests))
    promtool("test", "rules", str(tmp_path / "tests.yaml"))


def test_promtool_accepts_the_rules() -> None:
    promtool("check", "rules", "--lint-fatal", str(RULES))


@pytest.mark.slow
def test_thresholds_rates_ratios_and_absences_fire_and_end(tmp_path: Path) -> None:
    down, up = f'dwd_cluster_member_down{{{N1}, member="n2"}}', f"dwd_process_uptime_seconds{{{N2}}}"
    away = f'dwd_cluster_member_maintenance{{{N1}, member="n2"}}'
    state = f"dwd_raft_leaderless{{{N2}}}"
    requests = f"dwd_gateway_requests_total{{{N2}, status="
    rot = f'dwd_meta_rot_total{{{N2}, group="1"}}'
    play(
        tmp_path,
        "1m",
        story("NodeDown", {down: "0 0 1x9 0x9", away: "0x20"}, {"1m": None, "4m": N2, "15m": None}),
        story("NodeDown", {down: "1x9", away: "1x9"}, {"5m": None}),
        story("MetricsMissing", {down: "0x30", state: "0 0 stale _x15 0x11"}, {"1m": None, "9m": N2, "25m": None}),
        story(
            "RequestsFailing",
            {requests + '"200"}': "0+90x40", requests + '"503"}': "0+10x19 190x20"},
            {"3m": None, "15m": N2, "35m": None},
        ),
        story("NodeRestarting", {up: "0+60x30"}, {"1m": None, "20m": None}),
        story("NodeRestarting", {up: "900 9 69 9 69 9 69 9+60x30"}, {"6m": None, "8m": N2, "25m": None}),
        story("MetadataRot", {up: "0+60x200", rot: "_x70 1x130"}, {"65m": None, "75m": f'{N2}, group="1"', "3h": None}),
        story("MetadataRot", {up: "9999+60x30", rot: "5x30"}, {"10m": None}),  # it was counted before Prometheus began
    )


def test_forecast_fires_after_a_day_of_samples_when_the_end_is_near(tmp_path: Path) -> None:
    left = f'dwd_devices_available_bytes{{{N2}, device="d"}}'
    play(
        tmp_path,
        "30m",
        story("DeviceFullSoon", {left: "1000-2x60"}, {"20h": None, "26h": f'{N2}, device="d"'}, "30m"),
        story("DeviceFullSoon", {left: "9000-2x60"}, {"26h": None}, "30m"),
    )


@pytest.mark.campaign
def test_anomaly_fires_when_a_day_differs_from_the_days_before(tmp_path: Path) -> None:
    """A commit takes 10 ms for five days, and then 100 ms."""
    name, calm = "dwd_raft_commit_duration_seconds", 5 * 24 * 12
    series = {f"{name}_count{{{N1}}}": f"0+100x{calm + 24}", f"{name}_sum{{{N1}}}": f"0+1x{calm} {calm + 10}+10x23"}
    play(
        tmp_path,
        "5m",
        story("CommitsUnusuallySlow", series, {"119h": None, "121h30m": ""}, "5m"),
        recorded="dwd:commits",
    )
