"""`make perf` reaches every benchmark."""

import subprocess
import sys

import pytest

from perf import suite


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


def test_only_takes_subjects_and_names(monkeypatch: pytest.MonkeyPatch) -> None:
    assert commands(monkeypatch, "--quick", "--only", "metric_history", "net", "store", "metric_history") == [
        "perf.features.bench_metric_history --quick",
        "perf.net.bench_exchange --count 500",
        "perf.api.bench_store --quick",
    ]


def test_nothing_runs_when_a_name_is_unknown(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert commands(monkeypatch, "--only", "raft", "harness") == []
    assert "make perf-list" in capsys.readouterr().err
