"""One run of a strong bucket in virtual time: faults, old disks, the loss of a region, and the end of its pact.

Odd seeds have two holders and a witness, even ones three holders. `python -m tests.sim.strong.run 1 100` runs those.
"""

import asyncio
import logging
import sys
import tempfile
from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import permutations, product
from pathlib import Path
from unittest.mock import patch

import structlog

from dwd.base.regions import FederationConfig
from dwd.base.replication import Replication
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.objects.core.chunker import Chunker
from dwd.regions.strong.reconciler import DRAFT_MS_MAX, StrongReconciler
from tests.history.record import History, Outcome, Verb
from tests.history.verdict import judge
from tests.sim.regions import checkers, reshaping
from tests.sim.regions.clients import pick
from tests.sim.regions.links import LATE_SECONDS_MAX, Wan, Weather
from tests.sim.regions.nemesis import Nemesis, leap
from tests.sim.regions.report import Report
from tests.sim.regions.settle import collect_garbage
from tests.sim.regions.site import BLOCK_BYTES, Site
from tests.sim.regions.world import MEMORY, NumberedTask, all_regions
from tests.sim.strong.clients import KEYS, Clients
from tests.support.fakes.regions import BUCKET, USER
from tests.support.fakes.virtual_time import SeededRng, run_mortally

SECONDS = 30.0
PATIENCE_SECONDS = 120.0


def run(seed: int, *, seconds: float = SECONDS) -> tuple[Report, History]:
    """Runs `seconds` of faults. Blocks, pages and the memory of verdicts are small, so that their limits are met."""
    report, rng = Report(tell=None), SeededRng(seed)
    clients = Clients(rng)
    with (
        tempfile.TemporaryDirectory(prefix="dwd-strong-", dir=MEMORY if MEMORY.is_dir() else None) as root,
        patch("dwd.objects.upload.Chunker", partial(Chunker, BLOCK_BYTES)),
        patch("dwd.objects.upload.WHOLE_BYTES_MAX", BLOCK_BYTES),
        patch("dwd.regions.strong.core.decrees.VERDICTS_MAX", 4),
        patch("dwd.regions.strong.reader.NEWS_MAX", 2),
        patch("dwd.regions.strong.voter.NEWS_MAX", 2),
        patch("dwd.meta.core.shard.strong.commands.NEWS_MAX", 2),
        patch("dwd.regions.strong.voter.VOTES_MAX", 5),
        patch("dwd.meta.core.shard.strong.commands.VOTES_MAX", 5),
    ):
        run_mortally(_live(Wan(rng, report), clients, Path(root), "ap" if seed % 2 else "witness", seconds, seed))
    return report, clients.history


async def _live(wan: Wan, clients: Clients, root: Path, absent: str, seconds: float, seed: int) -> None:
    asyncio.get_running_loop().set_task_factory(partial(NumberedTask, []))
    cuts = {"us": (b"", b"bkt\0k/b"), "witness": (b"", b"bkt\0k/c")}
    sites = [Site(one, cuts.get(one.name, (b"",)), root / one.name, wan) for one in all_regions() if one.name != absent]
    world = _World(wan, clients, sites, seed)
    try:
        for phase in (
            world.begin,
            partial(world.duel, int(seconds / 2)),
            world.forget,
            partial(world.suffer, seconds * 2 / 3, restarts=True),
            world.recover,
            partial(world.suffer, seconds / 3, restarts=False),
            world.lose_a_region,
            world.end,
        ):
            if not wan.report.checker:
                await phase()
            if not (verdict := judge(clients.history)).good:
                wan.report.fail("linearizable", str(verdict))
    finally:
        for site in sites:
            site.crash()


class _World:
    """The phases of a run."""

    def __init__(self, wan: Wan, clients: Clients, sites: list[Site], seed: int) -> None:
        self._seed = seed
        self._wan, self._rng, self._report = wan, wan.rng, wan.report
        self._clients, self._sites = clients, sites
        self._holders = [site for site in sites if not site.region.witness]
        self._forgetful = pick(self._rng, sites)
        """The one region that gets old disks. Two at a time could lose a write."""
        self._backups: list[Callable[[], None]] = []
        self._shown: set[str] = set()
        """Every etag that a shard has had among its objects."""

    async def begin(self) -> None:
        """The bucket has objects before the other regions hear of it. One then gets disks from before the pact."""
        first, regions = self._sites[0], tuple(site.region for site in self._sites)
        charter = encode_charter(FederationConfig(identity=first.region.cluster, revision=1, regions=regions))
        for site in self._sites:
            await site.initialise()
            site.on_applied = self._look
        await first.objects.create_bucket(USER, BUCKET, deadline=first.soon())
        for key in KEYS[1:]:
            await self._clients.act(first, Verb.PUT, key)
        for site in self._sites:
            await site.parts.paxos.learn(charter, deadline=site.soon())
        restore = self._forgetful.back_up()
        await first.parts.strong.turn_on(BUCKET, Replication(), deadline=first.soon())
        await self._finish()
        await self._clients.act(first, Verb.PUT, KEYS[1])
        await self._miss_first_vote()
        restore()
        for _ in range(int(PATIENCE_SECONDS)):
            if self._forgetful.meta.view.get_strong_config(BUCKET) is None:
                await asyncio.sleep(1)
        for site, key in product(self._holders, KEYS):
            await self._clients.act(site, Verb.GET, key)
        await self._relearned()

    async def duel(self, rounds: int) -> None:
        """All holders race for one key over links of very different lengths, while each of them keeps reading it."""
        rng, key = self._rng, KEYS[0]

        async def act(site: Site, verb: Verb) -> None:
            await asyncio.sleep(rng.uniform(0, 1.5 if verb is Verb.GET else 0.5))
            await self._clients.act(site, verb, key, plain=True)

        for _ in range(rounds):
            for one, other in permutations(self._sites, 2):
                self._wan.weather[one.name, other.name] = Weather(delay_seconds_max=pick(rng, (0.02, 0.5, 0.9)))
            await self._clients.act(self._sites[0], Verb.DELETE, key)
            verbs = (Verb.PUT_IF_NONE, Verb.GET, Verb.GET)
            await asyncio.gather(*(act(site, verb) for site in self._holders for verb in verbs))

    async def forget(self) -> None:
        """Two regions vote alone. One of them comes back with old disks, and finds only the third. Then all restart."""
        self._backups.append(self._forgetful.back_up())
        await self.recover()
        writer = pick(self._rng, [site for site in self._holders if site is not self._forgetful])
        (third,) = (site for site in self._sites if site not in {writer, self._forgetful})
        self._isolate(third)
        for key in KEYS:
            await self._clients.act(writer, pick(self._rng, (Verb.PUT, Verb.DELETE)), key)
        self._backups[0]()
        self._isolate(writer)
        for site, verb in product(self._holders, (Verb.GET, Verb.LIST, Verb.PUT_IF_NONE)):
            await self._clients.act(site, verb, pick(self._rng, KEYS), plain=True)
        for site in self._sites:
            site.crash()
        await self._relearned()
        self._isolate(writer)
        for site, key in product(self._holders, KEYS):
            await self._clients.act(site, Verb.GET, key)
        await self.recover()
        self._backups[0]()  # by now the others have cleared their news for it
        for site in self._holders:
            await self._clients.act(site, Verb.LIST, KEYS[0])

    async def recover(self) -> None:
        """Once all regions are back and requests under way have ended, each votes and has all bytes."""
        await self._relearned()
        for site in self._holders:
            reshaping.trim(site)  # the purge of old disks waits for that
        for _ in range(int(PATIENCE_SECONDS)):
            if any(site.regions.why_not_ready() for site in self._holders):
                await asyncio.sleep(1)
        await asyncio.sleep(2 * LATE_SECONDS_MAX)
        await self._must(self._holders, Verb.GET)

    async def suffer(self, seconds: float, *, restarts: bool) -> None:
        with reshaping.reshaped(self._sites, self._seed):
            await self._suffer(seconds, restarts=restarts)

    async def _suffer(self, seconds: float, *, restarts: bool) -> None:
        loop, nemesis, rng = asyncio.get_running_loop(), Nemesis(self._wan, self._sites), self._rng
        faults = [nemesis.cut, nemesis.one_way, nemesis.isolate, nemesis.storm, nemesis.skew, self._leap]
        if restarts:
            faults += [self._crash, self._back_up, self._roll_back, self._roll_back]
        end = loop.time() + seconds
        while loop.time() < end and not self._report.checker:
            if not rng.below(8):
                one = pick(rng, self._sites)
                if rng.below(4):
                    self._heal()
                pick(rng, faults)(one, pick(rng, [site for site in self._sites if site is not one]))
            key = pick(rng, KEYS)
            for site in self._holders:
                if site.up and rng.below(2):
                    site.spawn(self._clients.act(site, pick(rng, (*Verb, Verb.GET)), key))
            await asyncio.sleep(rng.uniform(0, 0.6))

    async def lose_a_region(self) -> None:
        """It goes before the links heal, so it hands nothing over. The others must serve every key."""
        self._heal()
        pick(self._rng, self._sites).crash()
        await asyncio.sleep(LATE_SECONDS_MAX)
        left = [site for site in self._holders if site.up]
        await self._must(left, Verb.GET, Verb.LIST)
        await self._must(left[:1], Verb.PUT if len(left) > 1 else Verb.DELETE)

    async def end(self) -> None:
        """After the pact every region shows the last writes by itself, and nothing is left over."""
        self._heal()
        for site in self._sites:
            reshaping.trim(site)
        first = self._sites[0]
        pact = first.meta.view.get_strong_config(BUCKET)
        assert pact is not None
        await first.parts.strong.turn_off(pact, deadline=first.soon())
        await self._finish()
        await self._must(self._holders, Verb.GET)
        for _ in range(
            int(PATIENCE_SECONDS / StrongReconciler.idle_seconds)
        ):  # a worker that has failed rests for longer
            if any(site.rows("SELECT 1 FROM pacts") for site in self._sites):
                await asyncio.sleep(StrongReconciler.idle_seconds)
        findings = list(checkers.convergence(self._holders))
        for site in self._sites:
            await collect_garbage(site)
            findings += [*checkers.counters(site), *await reshaping.references(site)]
            tables = ("drafts", "votes", "news", "pacts", "displaced")
            findings += [("tidy", f"{site.name} has {one}") for one in tables if site.rows(f"SELECT 1 FROM {one}")]
        for one in self._clients.history.operations:
            if one.outcome in {Outcome.FAILED, Outcome.REFUSED} and one.value in self._shown:
                findings.append(("unchosen", f"a shard has shown {one}"))
        for finding in findings:
            self._report.fail(*finding)

    async def _miss_first_vote(self) -> None:
        """A holder that has no row of a key must not judge a condition by its own object."""
        first, last, key = self._holders[0], self._holders[-1], KEYS[2]
        self._isolate(last)
        await self._clients.act(first, Verb.DELETE, key)
        await asyncio.sleep(1)
        self._heal()
        await self._clients.act(last, Verb.PUT_IF_NONE, key, plain=True)

    async def _must(self, sites: list[Site], *verbs: Verb) -> None:
        for site, verb, key in ((site, verb, key) for site in sites for verb in verbs for key in KEYS):
            if (one := await self._clients.act(site, verb, key)).outcome is not Outcome.OK:
                self._report.fail("serving", str(one))

    async def _finish(self) -> None:
        first = self._sites[0]
        deadline = first.soon() + PATIENCE_SECONDS
        if left := await first.parts.strong.finish_transition(
            BUCKET, patience_seconds=PATIENCE_SECONDS, deadline=deadline
        ):
            self._report.fail("progress", left)

    async def _relearned(self) -> None:
        self._heal()
        first, absent = self._sites[0], ""
        pact = first.meta.view.get_strong_config(BUCKET)
        assert pact is not None
        for _ in range(int(PATIENCE_SECONDS)):
            if not (absent := await first.parts.strong.describe_absent_voters(pact)):
                return
            await asyncio.sleep(1)
        self._report.fail("progress", absent)

    def _isolate(self, site: Site) -> None:
        self._heal()
        Nemesis(self._wan, self._sites).isolate(site, site)

    def _back_up(self, _one: Site, _other: Site) -> None:
        self._backups.append(self._forgetful.back_up())

    def _roll_back(self, _one: Site, _other: Site) -> None:
        pick(self._rng, self._backups)()

    def _look(self, site: Site, _command: object) -> None:
        self._shown.update(etag for key, etag in site.rows("SELECT key, etag FROM objects") if key.decode() in KEYS)

    def _heal(self) -> None:
        self._wan.weather.clear()
        for site in self._sites:
            site.clock.skew_ms = 0
            if not site.up:
                site.start()

    def _crash(self, one: Site, _other: Site) -> None:
        one.crash()

    def _leap(self, one: Site, _other: Site) -> None:
        """Makes drafts under way look abandoned, and leaves one clock a minute behind."""
        leap(self._sites, DRAFT_MS_MAX)
        one.clock.skew_ms = -60_000


def main(first: int, last: int) -> int:
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    counts: Counter[str] = Counter()
    for seed in range(first, last + 1):
        report, history = run(seed)
        counts.update(one.outcome.value for one in history.operations)
        if report.checker:
            counts["seeds with findings"] += 1
            print(f"seed {seed}, {report.checker}: {report.message}", flush=True)
    print(dict(counts))
    return bool(counts["seeds with findings"])


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]), int(sys.argv[-1])))
