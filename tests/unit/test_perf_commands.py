"""`make perf` reaches every benchmark, and the commands of earlier releases still run."""

from __future__ import annotations

import runpy
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from perf import suite
from perf.former_names import MOVED


def commands(monkeypatch: pytest.MonkeyPatch, *arguments: str) -> list[str]:
    """Return what the suite would run with `python -m`."""
    started = []

    def record(command: list[str], **_: object) -> subprocess.CompletedProcess[str]:
        started.append(" ".join(command[2:]))
        return subprocess.CompletedProcess(command, 0)

    monkeypatch.setattr(subprocess, "run", record)
    monkeypatch.setattr(sys, "argv", ["suite", *arguments])
    with pytest.raises(SystemExit):
        suite.main()
    return started


def test_every_benchmark_runs_when_none_is_selected(monkeypatch: pytest.MonkeyPatch) -> None:
    assert len(commands(monkeypatch)) == len(list(suite.ROOT.glob("perf/**/bench_*.py")))
    assert {*suite.QUICK, *suite.FULL} <= suite.BENCHMARKS.keys()


def test_only_takes_subjects_names_and_former_names(monkeypatch: pytest.MonkeyPatch) -> None:
    assert commands(monkeypatch, "--quick", "--only", "history", "net", "store", "metric_history") == [
        "perf.features.bench_metric_history --quick",
        "perf.net.bench_exchange --count 500",
        "perf.api.bench_store --quick",
    ]


def test_nothing_runs_when_a_name_is_unknown(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert commands(monkeypatch, "--only", "raft", "harness") == []
    assert "make perf-list" in capsys.readouterr().err


def test_every_former_name_leads_to_a_file() -> None:
    for name in (*MOVED, "bench_store", "tour.sql", "consensus.dwd_client"):
        assert Path(find_spec(f"perf.{name}").origin).is_file(), name
    assert find_spec("perf.bench_nothing") is None


@pytest.mark.parametrize(("name", "option"), [("bench_placement", "--largest"), ("tour", "--objects")])
def test_a_former_command_runs(
    name: str, option: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "argv", [name, "--help"])
    with pytest.raises(SystemExit, match="0"):
        runpy.run_module(f"perf.{name}", run_name="__main__")
    assert option in capsys.readouterr().out
