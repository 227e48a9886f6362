"""Runs a fuzz target for a while, seed after seed. The first that fails ends the run, with its seed."""

import argparse
import sys
from collections.abc import Callable

from dwd.runtime.clock import SystemClock

CLOCK = SystemClock()
REPORT_SECONDS = 60.0


def say(what: str) -> None:
    _ = sys.stdout.write(f"{what}\n")
    sys.stdout.flush()


def run(module: str, about: str | None, seed_alone: Callable[[int], None], seed_of_many: Callable[[int], None]) -> None:
    """The command line of a target called `module`. `seed_alone` tells a seed in all ways (`--only`), `seed_of_many`
    in those that are its turn.
    """
    parser = argparse.ArgumentParser(description=about, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=10.0)
    parser.add_argument("--seed", type=int, default=CLOCK.unix_ms() % 1_000_000_000, help="the first; chance if absent")
    parser.add_argument("--only", type=int, help="this seed, all ways")
    options = parser.parse_args()
    if options.only is not None:
        seed_alone(options.only)
        say(f"seed {options.only} is fine")
        return
    began = told = CLOCK.monotonic()
    seed = options.seed
    while (now := CLOCK.monotonic()) - began < options.minutes * 60:
        if now - told > REPORT_SECONDS:
            told = now
            say(f"{seed - options.seed} seeds in {(now - began) / 60:.0f} min")
        try:
            seed_of_many(seed)
        except BaseException:
            say(f"seed {seed} failed: python -m {module} --only {seed}")
            raise
        seed += 1
    say(f"{seed - options.seed} seeds from {options.seed} on, nothing found")
