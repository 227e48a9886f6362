"""Runs the installed wheel on each set of dependencies, file system and processor (docs/plan.md#the-matrix).

Prints a table. Exits with 1 if a row failed or none could run, and with 2 for a wrong argument.
"""

import argparse
import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack, chdir
from dataclasses import dataclass, field
from pathlib import Path

from rich import box
from rich.console import Console
from rich.table import Table

from tools.matrix.emulation import PROCESSORS
from tools.matrix.environments import KEPT, RESOLUTIONS, Environments
from tools.matrix.exchange import Exchange
from tools.matrix.file_systems import PACKAGES, mounted
from tools.matrix.outcomes import NotRun, run
from tools.matrix.scenario import Scenario

PASSED, FAILED, NOT_RUN, PREPARED = "passed", "FAILED", "not run", "prepared"
REASON_CHARACTERS_MAX = 600
STEPS = ("imports", "demo", "clients", "doctor", "sql", "backup", "restore", "logs")
FILE_SYSTEM_STEPS = ("demo", "clients", "doctor", "logs")
EXCHANGE_STEPS = ("quickstart", "encode", "decode", "logs")
PROCESSOR_STEPS = {"arm64": ("imports", *EXCHANGE_STEPS), "noavx": EXCHANGE_STEPS}
"""DuckDB's wheel cannot be imported without AVX."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    dependencies: str = "newest"
    file_system: str = ""
    """It is empty for that of the temporary directory."""
    processor: str = ""
    """It is empty unless one is emulated."""

    @property
    def name(self) -> str:
        return self.processor or self.file_system or self.dependencies


@dataclass(slots=True, kw_only=True)
class Result:
    row: Row
    state: str = FAILED
    version: str = ""
    steps: list[str] = field(default_factory=list)
    """The steps that passed."""
    fallbacks: list[str] = field(default_factory=list)
    reason: str = ""
    seconds: float = 0.0


ROWS = (
    *(Row(dependencies=dependencies) for dependencies in RESOLUTIONS),
    *(Row(file_system=kind) for kind in PACKAGES),
    *(Row(processor=name) for name in PROCESSORS),
)


def chosen(words: Sequence[str]) -> list[Row]:
    """Returns the rows that the words name, or all rows if there are no words. Raises ValueError."""
    if unknown := set(words) - {row.name for row in ROWS}:
        raise ValueError(f"there is no row {min(unknown)}; the rows are {' '.join(row.name for row in ROWS)}")
    return [row for row in ROWS if not words or row.name in words]


def run_row(row: Row, environments: Environments, logs: Path, *, only_prepare: bool = False) -> Result:
    result, began = Result(row=row), time.monotonic()
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    with (logs / "row.log").open("w") as log:
        try:
            emulated = environments.emulated_python(row.processor) if row.processor else None
            python = environments.python(row.dependencies)
            result.version = run(emulated or python, "--version").removeprefix("Python ")
            if not only_prepare:
                _run_steps(result, python, emulated, logs, Console(file=log, width=120))
            result.state = PREPARED if only_prepare else PASSED
        except NotRun as error:
            result.state, result.reason = NOT_RUN, str(error)
        except (Exception, SystemExit) as error:  # noqa: BLE001 - the demo exits when dwctl fails; other rows still run
            traceback.print_exc(file=log)
            result.reason = f"{str(error)[:REASON_CHARACTERS_MAX] or type(error).__name__} (see {logs})"
    result.seconds = time.monotonic() - began
    return result


def _run_steps(result: Result, python: Path, emulated: Path | None, logs: Path, console: Console) -> None:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dwd-matrix-")))
        stack.enter_context(chdir(folder))
        if kind := result.row.file_system:
            stack.enter_context(mounted(kind, folder := folder / kind))
        scenario = Exchange(emulated, folder, console, native=python) if emulated else Scenario(python, folder, console)
        result.fallbacks = scenario.fallbacks
        with scenario.stopping(logs):
            for name in PROCESSOR_STEPS.get(result.row.processor, FILE_SYSTEM_STEPS if kind else STEPS):
                getattr(scenario, name)()
                result.steps.append(name)
                console.log(f"{name} passed")


def report(results: Sequence[Result], console: Console, *, every_row: bool = False) -> int:
    """Prints the table, and returns the exit code. With `every_row`, one that was not run is a failure."""
    table = Table("row", "Python", "result", "steps passed", "fast paths off", "seconds", box=box.SIMPLE_HEAD)
    for one in results:
        off = ", ".join(one.fallbacks)
        table.add_row(one.row.name, one.version, one.state, " ".join(one.steps), off, f"{one.seconds:.0f}")
    console.print(table)
    for one in results:
        if one.reason:
            console.print(f"{one.row.name}: {one.state}: {one.reason}", markup=False, soft_wrap=True)
    counts = Counter(one.state for one in results)
    console.print(f"{counts[PASSED]} passed, {counts[FAILED]} failed, {counts[NOT_RUN]} not run")
    return 1 if counts[FAILED] or counts[NOT_RUN] >= (1 if every_row else len(results)) else 0


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m tools.matrix", description=__doc__)
    parser.add_argument("--only", nargs="+", default=[], metavar="ROW", help="like lowest, xfs or arm64")
    phases = parser.add_mutually_exclusive_group()
    phases.add_argument("--prepare", action="store_true", help="install the environments, and run nothing")
    phases.add_argument("--offline", action="store_true", help="use the environments as they are, with a new wheel")
    options = parser.parse_args(arguments)
    try:
        rows = chosen(options.only)
    except ValueError as error:
        parser.error(str(error))
    # The first two would lead a daemon to other code than the wheel's, and the third would slow every start.
    for variable in ("PYTHONPATH", "PYTHONHOME", "PYTHONDONTWRITEBYTECODE"):
        os.environ.pop(variable, None)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # daemons are stopped and file systems unmounted
    console = Console(highlight=False, width=None if sys.stdout.isatty() else 160)
    environments, results = Environments(offline=options.offline), []
    for row in rows:
        results.append(run_row(row, environments, KEPT / "logs" / row.name, only_prepare=options.prepare))
        console.print(f"{row.name}: {results[-1].state}")
    return report(results, console, every_row=bool(os.environ.get("CI")))


if __name__ == "__main__":
    sys.exit(main())
