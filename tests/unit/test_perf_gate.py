"""`make perf-gate` fails on a loss beyond its noise and on nothing else, and the benchmarks beside it keep running."""

import json
import math
import os
import subprocess
import sys
from collections.abc import Callable
from itertools import cycle
from pathlib import Path
from random import Random  # noqa: TID251 - seeded, in a test

import pytest

from perf.blocks import bench_coding, bench_nodes
from perf.gate import __main__ as gate
from perf.gate import machine
from perf.gate.verdict import compared
from tests.support.fakes.virtual_time import run_virtually

Gate = Callable[..., int]
SLOWER_CODING = """
from dwd.blocks import codec
encode = codec.encode
codec.encode = lambda *arguments: [encode(*arguments) for _ in range(4)][0]
"""


def share_lost(loss: float, spread: float) -> float:
    draw = Random(1)

    def rounds(ratio: float) -> list[float]:
        return [draw.lognormvariate(math.log(ratio), spread) for _ in range(7)]

    return sum(compared(rounds(1), rounds(1 - loss)).lost for _ in range(400)) / 400


def test_noise_is_rarely_called_a_loss_and_a_loss_is_found() -> None:
    assert max(share_lost(0, 0.03), share_lost(0, 0.2)) < 0.01
    assert share_lost(0.15, 0.03) > 0.95


def test_one_disturbed_round_neither_makes_a_loss_nor_hides_one() -> None:
    kept = [1.0, 1.01, 0.99, 1.0, 1.02, 0.98, 1.0]
    assert compared(kept, [*kept[1:], 0.1]).word == "same"
    assert compared(kept, [*(0.8 * one for one in kept[1:]), 10.0]).word == "LOST"
    assert compared(kept, [0.2, 0.4, 1.0, 2.5, 5.0]).word == "too noisy"


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Gate:
    """Runs the gate on a quiet machine, with rounds that give the ratios it is told."""
    monkeypatch.setattr(os, "getloadavg", lambda: (0.1, 0.1, 0.1))
    monkeypatch.setattr(machine, "busy_now", lambda: "")

    def with_ratios(*words: str, **ratios: float) -> int:
        noise = cycle((0.99, 1.0, 1.01))
        monkeypatch.setattr(gate, "_round", lambda _: {"s3": {name: one * next(noise) for name, one in ratios.items()}})
        try:
            return gate.main(["--kept", str(tmp_path / "kept.json"), *words])
        except SystemExit as ended:
            assert isinstance(ended.code, int)  # noqa: PT017
            return ended.code

    return with_ratios


def test_gate_compares_with_the_run_that_was_kept(run: Gate) -> None:
    assert run(put=1.0) == gate.NOT_JUDGED
    assert run("--keep", put=1.0) == 0
    assert [run(put=0.97), run(put=2.0, get=1.0), run(put=0.8), run(get=1.0)] == [0, 0, gate.LOST, gate.LOST]
    assert [run("--keep", put=0.8), run(put=0.8)] == [0, 0]


def test_gate_refuses_a_machine_that_is_or_becomes_busy(
    run: Gate, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    answers = iter(["", "", "other work"])
    monkeypatch.setattr(machine, "busy_now", lambda: next(answers, ""))
    assert run("--keep", put=1.0) == gate.NOT_JUDGED
    monkeypatch.setattr(os, "getloadavg", lambda: (0.6, 0.1, 0.1))
    assert run("--keep", put=1.0) == gate.NOT_JUDGED
    assert run("--keep", "--even-if-busy", "--kept", str(gate.KEPT), put=1.0) == 2
    assert not (tmp_path / "kept.json").exists()


def test_simulated_nodes_add_throughput_and_never_exceed_their_disks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bench_nodes, "OPERATIONS_MIN", 100)
    one, ten = (run_virtually(bench_nodes.simulated(nodes)) for nodes in (1, 10))
    assert [cell.of_disks for cell in one] == pytest.approx([1, 1])
    assert all(5 * few.mb_s < many.mb_s < 10.5 * few.mb_s for few, many in zip(one, ten, strict=True))


async def test_profile_is_written_read_and_read_degraded(tmp_path: Path) -> None:
    assert list(await bench_coding.stored(tmp_path, "rs-2-1", 1)) == ["write", "read", "degraded"]


@pytest.mark.campaign
def test_planted_slowdown_fails_the_gate(tmp_path: Path) -> None:
    kept = tmp_path / "kept.json"
    command = [sys.executable, "-m", "perf.gate", "--only", "coding", "--even-if-busy", "--kept", str(kept)]
    subprocess.run([*command, "--keep"], cwd=gate.ROOT, check=True)
    assert json.loads(kept.read_text())["rounds"]["coding"]
    (tmp_path / "sitecustomize.py").write_text(SLOWER_CODING)
    planted = {**os.environ, "PYTHONPATH": str(tmp_path)}
    slower = subprocess.run(command, cwd=gate.ROOT, env=planted, capture_output=True, text=True, check=False)
    assert (slower.returncode, "Lost: encode" in slower.stdout) == (gate.LOST, True), slower.stdout + slower.stderr
