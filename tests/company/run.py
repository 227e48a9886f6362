"""Plays the years of companies on two real regions and slapd, and compares all access with a model: `make company`.

It needs slapd, ldap-utils and `make ldap`. The logs of a failed run are kept.
"""

import argparse
import shutil
import signal
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from perf.upgrade.wheels import export_commit, tagged_commit
from tests.company.checks import compare_links, compare_requests, compare_reviews, compare_trash
from tests.company.client import report, reuse_connections
from tests.company.company import Company
from tests.company.world import World
from tests.support.daemons.harness import clock

AGREES, DIFFERS, BROKEN = "agrees", "DIFFERS", "NO RESULT"
SETTLE_SECONDS = 5.0
"""How long the manual allows a change to take in its region."""
REPLICATION_SECONDS = 30.0
RETRY_SECONDS = 0.5


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=30, help="how many seeds to run")
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--steps", type=int, default=6, help="the events of each of a year's six seasons")
    parser.add_argument("--jobs", type=int, default=10, help="how many seeds share the regions, and run at once")
    parser.add_argument("--commit", help="run all year on this commit, which is of release 1.5")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the daemons must be ended
    root, results = Path(tempfile.mkdtemp(prefix="company-")), []
    (former := root / "source").mkdir()
    export_commit(options.commit or tagged_commit("1.5.0"), former)
    seeds = range(options.seed, options.seed + options.seeds)
    for start in range(0, len(seeds), options.jobs):
        with reuse_connections(), ExitStack() as stack:
            world = World(stack, root / f"from-{seeds[start]}", former, stays=bool(options.commit))
            years = [Year(seed, world) for seed in seeds[start : start + options.jobs]]
            pool = ThreadPoolExecutor(options.jobs)
            stack.callback(pool.shutdown, cancel_futures=True)
            play_years(world, years, pool, options.steps)
            results += [year.finish() for year in years]
    report(f"{len(results)} seeds: {results.count(DIFFERS)} differ, {results.count(BROKEN)} without a result")
    if set(results) == {AGREES}:
        shutil.rmtree(root)
        return 0
    report(f"The logs and each seed's events are in {root}. Repeat a seed with: make company SEEDS=1 SEED=NUMBER")
    return 1


def play_years(world, years, pool, steps):
    """Plays the seasons. Between two of them, all companies wait while the world changes."""

    def for_each(step):
        return list(pool.map(lambda year: year.attempt(step), years))

    def play(season, **options):
        report(f"{time.strftime('%H:%M:%S')} {season}")
        for_each(partial(Year.play, season=season, steps=steps, **options))
        for year in years:
            year.close()

    for_each(lambda year: year.history.append(year.company.set_up()))
    play("on release 1.5", compares=False)
    plan = world.upgrade()
    for_each(lambda year: year.faults.extend(year.company.upgrade(plan)))
    play("after the upgrade")
    if all(year.faults for year in years):
        return
    world.invite()
    merged = list(filter(None, for_each(lambda year: year.company.open_branch())))
    if refusal := world.join(merged):
        for_each(lambda year: year.company.remove_strangers(refusal))
        if refusal := world.join([*merged, *(name for year in years for name in year.list_abandoned())]):
            raise AssertionError(refusal)
    for season in ("after the join", "in two regions"):
        world.replicate()
        play(season)
    world.replicate()
    world.fail_over()
    play("after the failover")
    world.fail_back()
    world.replicate()
    play("after the failback")


class Year:
    """One seed. It ends at its first difference from the model."""

    def __init__(self, seed, world):
        self.company, self.history, self.faults = Company(seed, world), [], []
        self._seed, self._world, self._is_broken, self._events = seed, world, False, 0

    def attempt(self, step):
        """Returns the result of a step, unless the year has ended. If the step ends it, that is reported at once."""
        if self.faults:
            return None
        try:
            result = step(self)
        except Exception:  # noqa: BLE001 - one broken seed must not hide the others
            result, self.faults, self._is_broken = None, [traceback.format_exc()], True
        if self.faults:
            report("\n  ".join([f"seed {self._seed} ends after:", *self.history[-1:], *self.faults[:3]]))
        return result

    def play(self, *, season, steps, compares=True):
        company = self.company
        company.client = company.clients[company.random.choice(self._world.serving)]
        self.history.append(f"{season}, {company.client.region.name} takes the changes")
        for remaining in range(steps, -1, -1):
            self.faults = self._find_differences() if compares else []
            if self.faults or not remaining:
                return
            while not (event := company.random.choice(company.list_events())()):
                pass
            self.history.append(event)
            self._events += 1

    def list_abandoned(self):
        """Returns a pattern for the users of a seed that has ended, so that they hold up no join."""
        return [f"*-{self._seed}"] if self.faults else []

    def close(self):
        for client in self.company.clients.values():
            client.close()

    def finish(self):
        """Reports and returns the result."""
        result = BROKEN if self._is_broken else DIFFERS if self.faults else AGREES
        (self._world.root / f"{self._seed}.txt").write_text("\n".join([*self.history, *self.faults, ""]))
        requests = sum(client.requests for client in self.company.clients.values())
        counts = f"{self._events} events, {len(self.company.model.credentials)} credentials, {requests} requests"
        report(f"seed {self._seed}: {result} ({counts})")
        return result

    def _find_differences(self):
        """Returns the differences that last, first in the region that has taken the change."""
        company, choose = self.company, self.company.random.choice
        kind, folder = choose(["list", "write", "delete", "administer"]), choose(company.folders)
        user = choose([user for user in company.model.users if user.exists or user.login])
        key = company.choose_console_key()

        def compare(client):
            faults = [*compare_requests(company, client, kind, folder), *compare_links(company, client)]
            if not (faults or self._world.stays) and client is company.client:
                faults += compare_reviews(company, client.region, user, through_dwctl=kind == "list")
            if key and not faults and client is company.client:
                faults += compare_trash(company, client, key)
            client.close()
            return faults

        others = [company.clients[region] for region in self._world.serving if region is not company.client.region]
        seconds = REPLICATION_SECONDS if self._world.is_joined else SETTLE_SECONDS
        for client in (company.client, *others):
            if faults := await_agreement(partial(compare, client), seconds):
                return faults
        return []


def await_agreement(compare, seconds):
    """Returns the differences that outlast `seconds`."""
    deadline, pause = clock.monotonic() + seconds, RETRY_SECONDS
    while True:
        is_last = clock.monotonic() > deadline
        if not (faults := compare()) or is_last:
            return faults
        time.sleep(pause)
        pause = min(2 * pause, SETTLE_SECONDS)


if __name__ == "__main__":
    sys.exit(main())
