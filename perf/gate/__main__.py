"""Compares this tree's speed with the last kept run: `make perf-gate`. It takes at most four minutes.

Every figure is a ratio to a limit that is measured beside it, so the machine's speed mostly cancels out.
The exit status is 0 where nothing was lost, 1 for a loss beyond its noise, and 2 where nothing could be judged.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import NoReturn

from rich import box
from rich.console import Console
from rich.table import Table

from perf.gate import machine
from perf.gate.figures import PARTS
from perf.gate.verdict import ROUNDS_MIN, centre, compared

ROOT = Path(__file__).resolve().parents[2]
KEPT = Path(__file__).with_name("kept.json")
ROUNDS_MAX = 9
SECONDS_MAX = 230.0
"""No round is begun that would end later, once there are enough of them."""
LOST, NOT_JUDGED = 1, 2

Rounds = dict[str, dict[str, list[float]]]
"""The ratio of each round, by part and figure."""


def measured(parts: Sequence[str], busy: Callable[[], str]) -> Rounds:
    rounds: Rounds = {part: {} for part in parts}
    began, longest = time.monotonic(), 0.0
    for number in range(ROUNDS_MAX):
        started = time.monotonic()
        if number >= ROUNDS_MIN and started + longest > began + SECONDS_MAX:
            break
        print(f"{started - began:4.0f} s: round {number + 1}", file=sys.stderr, flush=True)
        for part, figures in _round(parts).items():
            for name, ratio in figures.items():
                rounds[part].setdefault(name, []).append(float(f"{ratio:.4g}"))
        if why := busy():
            refuse(f"the machine became busy: {why}")
        longest = max(longest, time.monotonic() - started)
    return rounds


def _round(parts: Sequence[str]) -> dict[str, dict[str, float]]:
    with tempfile.NamedTemporaryFile("r") as result:
        if subprocess.run(
            [sys.executable, "-m", "perf.gate.figures", result.name, *parts], cwd=ROOT, check=False
        ).returncode:
            refuse("a round failed")
        found: dict[str, dict[str, float]] = json.load(result)
        return found


def judged(kept: Mapping[str, Mapping[str, Sequence[float]]], now: Rounds) -> tuple[Table, list[str]]:
    """Return the table, and the figures that were lost. A kept figure that is not measured any more is one of them."""
    table, lost = Table("ours / limit", box=box.SIMPLE_HEAD), []
    for head in ("kept", "now", "change", "noise", ""):
        table.add_column(head, justify="right")
    for part, figures in now.items():
        before = kept.get(part, {})
        for name in {**before, **figures}:
            if name not in before:
                table.add_row(name, "", f"{centre(figures[name]):.3g}", "", "", "new")
            elif name not in figures:
                table.add_row(name, f"{centre(before[name]):.3g}", "", "", "", "GONE")
                lost.append(name)
            else:
                one = compared(before[name], figures[name])
                table.add_row(
                    name, f"{one.kept:.3g}", f"{one.now:.3g}", f"{one.change:+.0%}", f"{one.noise:.0%}", one.word
                )
                lost += [name] * one.lost
    return table, lost


def refuse(why: str) -> NoReturn:
    print(f"nothing was judged: {why}", file=sys.stderr)
    sys.exit(NOT_JUDGED)


def _options(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keep", action="store_true", help="keep this run, also if it lost")
    parser.add_argument("--kept", type=Path, default=KEPT, help="the file of the kept run")
    parser.add_argument("--wait", type=float, default=0.0, help="seconds to wait for the machine to become quiet")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS), help="only these parts")
    parser.add_argument("--even-if-busy", action="store_true", help="for trying the gate out")
    options = parser.parse_args(arguments)
    if options.keep and options.kept.resolve() == KEPT and (options.even_if_busy or set(options.only) != set(PARTS)):
        parser.error("the project keeps only a whole run of a quiet machine: name another file with --kept")
    return options


def main(arguments: Sequence[str] | None = None) -> int:
    options = _options(arguments)
    if not options.keep and not options.kept.exists():
        refuse(f"no run is kept in {options.kept}: `make perf-gate KEEP=1` keeps one")
    kept = json.loads(options.kept.read_text()) if options.kept.exists() else None
    patience = time.monotonic() + options.wait
    while why := "" if options.even_if_busy else machine.busy_at_start():
        if time.monotonic() >= patience:
            refuse(f"the machine is busy: {why}. WAIT=300 waits five minutes for it")
        time.sleep(5)
    here, began = machine.description(), time.monotonic()
    run = f"{datetime.now(UTC):%Y-%m-%d}, load average {os.getloadavg()[0]:.2f}"
    rounds = measured(options.only, (lambda: "") if options.even_if_busy else machine.busy_now)
    table, lost = judged(kept["rounds"] if kept else {}, rounds)
    console = Console(width=120, highlight=False, markup=False)
    console.print(table, f"This run: {run}, {here}, {time.monotonic() - began:.0f} s.")
    if kept:
        console.print(f"The kept run: {kept['run']}, {kept['machine']}.")
    if kept and kept["machine"] != here:
        console.print("Ratios differ somewhat between machines: keep a run of this one, with KEEP=1 KEPT=FILE.")
    console.print(f"Lost: {'; '.join(lost)}." if lost else "Nothing was lost beyond its noise." * bool(kept))
    if options.keep:
        options.kept.parent.mkdir(parents=True, exist_ok=True)
        options.kept.write_text(json.dumps({"run": run, "machine": here, "rounds": rounds}, indent=1) + "\n")
        console.print(f"This run is kept in {options.kept}.")
    return LOST if lost and not options.keep else 0


if __name__ == "__main__":
    sys.exit(main())
