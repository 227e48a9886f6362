"""The matrix chooses its rows, and never counts a row as passed that failed or could not run."""

import io
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
from rich.console import Console

from tools.matrix import __main__ as matrix
from tools.matrix.environments import Environments
from tools.matrix.outcomes import Failed
from tools.matrix.scenario import Scenario

THIS_PYTHON = SimpleNamespace(python=lambda *_: Path(sys.executable))


def test_rows_are_chosen_by_name() -> None:
    assert len(matrix.chosen([])) == 7
    assert [row.name for row in matrix.chosen(["xfs", "lowest"])] == ["lowest", "xfs"]
    with pytest.raises(ValueError, match="there is no row low;"):
        matrix.chosen(["low"])


def test_row_is_not_run_when_micromamba_is_missing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "qemu-aarch64").touch(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("platform.machine", lambda: "x86_64")
    monkeypatch.setattr("tools.matrix.environments.KEPT", tmp_path)
    result = matrix.run_row(*matrix.chosen(["arm64"]), Environments(offline=False), tmp_path / "logs")
    assert (result.state, "micromamba is missing" in result.reason) == (matrix.NOT_RUN, True)


def test_row_is_not_run_when_its_file_system_cannot_be_made(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    result = matrix.run_row(*matrix.chosen(["xfs"]), THIS_PYTHON, tmp_path / "logs")
    assert (result.state, result.steps) == (matrix.NOT_RUN, [])
    assert "root" in result.reason or "xfsprogs" in result.reason


def test_row_is_not_run_when_its_emulator_is_missing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("platform.machine", lambda: "x86_64")
    result = matrix.run_row(*matrix.chosen(["arm64"]), Environments(offline=True), tmp_path / "logs")
    assert (result.state, result.reason) == (matrix.NOT_RUN, "qemu-aarch64 is missing; install qemu-user")


def test_row_fails_when_the_code_is_not_the_installed_wheel(tmp_path: Path) -> None:
    result = matrix.run_row(*matrix.chosen(["newest"]), THIS_PYTHON, tmp_path / "logs")
    assert (result.state, result.steps) == (matrix.FAILED, [])
    assert "is not the installed wheel" in result.reason


def test_exception_in_a_log_is_found(tmp_path: Path) -> None:
    (log := tmp_path / "cluster/n2/dwd.log").parent.mkdir(parents=True)
    log.write_text('{"event":"serving"}\n{"level":"error","exception":[{"exc_type":"AttributeError"}]}\n')
    with pytest.raises(Failed, match=r"n2/dwd\.log .*AttributeError"):
        Scenario(Path(sys.executable), tmp_path, Console()).logs()


@pytest.mark.parametrize(
    ("states", "code", "summary"),
    [
        ([matrix.PASSED, matrix.NOT_RUN], 0, "1 passed, 0 failed, 1 not run"),
        ([matrix.PASSED, matrix.FAILED], 1, "1 passed, 1 failed, 0 not run"),
        ([matrix.NOT_RUN], 1, "0 passed, 0 failed, 1 not run"),
    ],
)
def test_exit_code_follows_the_rows(states: list[str], code: int, summary: str) -> None:
    results = [matrix.Result(row=row, state=state) for row, state in zip(matrix.ROWS, states, strict=False)]
    assert matrix.report(results, Console(file=(out := io.StringIO()))) == code
    assert out.getvalue().splitlines()[-1] == summary


def test_a_row_that_was_not_run_fails_the_nightly_run() -> None:
    row = next(iter(matrix.ROWS))
    results = [matrix.Result(row=row, state=state) for state in (matrix.PASSED, matrix.NOT_RUN)]
    assert matrix.report(results, Console(quiet=True), every_row=True) == 1
