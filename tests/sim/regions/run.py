"""Runs simulated federations, one for each seed: `make sim-regions`. The same seed is the same run."""

import argparse
import json
import logging
import secrets
import sys
import time
from collections import Counter
from collections.abc import Callable
from itertools import count, islice

import structlog

from tests.sim.regions.report import Report
from tests.sim.regions.world import SECONDS, run

BUDGET_SECONDS = 300.0


def main(simulate: Callable[..., Report] = run, module: str = "tests.sim.regions.run") -> int:
    arguments = _arguments()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    first = arguments.seed or (1 if arguments.common else secrets.randbelow(10**9) + 1)
    seeds = arguments.seeds or (1 if arguments.seed else None)
    found: dict[str, object] = {"checker": "", "message": ""}
    counts: Counter[str] = Counter()
    done = failed = 0
    for seed in islice(count(first), seeds):
        report = simulate(seed, seconds=arguments.seconds, tell=print if arguments.verbose else None)
        counts += report.counts
        done += 1
        if report.checker:
            failed += 1
            found = {"checker": report.checker, "message": report.message, "seed": seed, "sim_seconds": report.seconds}
            again = f"python -m {module} --seed {seed} --seconds {arguments.seconds:g} --verbose"
            print(f"{report.checker}: {report.message}\n  again: {again}", flush=True)
        if (failed and arguments.stop) or (seeds is None and time.process_time() > arguments.budget):
            break
    if arguments.json:
        print(json.dumps({**found, "seeds": done}))
    else:
        print(*(f"{times:>9} {what}" for what, times in sorted(counts.items())), sep="\n")
        print(f"{done} seeds from {first} on, {failed} failed")
    return 1 if failed else 0


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, help="this one, or with --seeds the first")
    parser.add_argument("--seeds", type=int, help="so many, however long they take")
    parser.add_argument("--common", action="store_true", help="1, 2, 3, ... instead of fresh ones")
    parser.add_argument("--budget", type=float, default=BUDGET_SECONDS, help="seconds of one core")
    parser.add_argument("--seconds", type=float, default=SECONDS, help="simulated seconds of faults in each run")
    parser.add_argument("--stop", action="store_true", help="at the first seed that fails")
    parser.add_argument("--json", action="store_true", help="what was found, as the last line")
    parser.add_argument("--verbose", action="store_true", help="every command and fault")
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(main())
