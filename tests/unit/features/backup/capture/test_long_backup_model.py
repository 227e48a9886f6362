"""A backup equals the store at its cut, whatever happens between its steps."""

import asyncio
import random  # noqa: TID251 - seeded, in a test
from collections import Counter

import pytest

from dwd.base.errors import Unavailable
from dwd.base.versions import Versioning
from dwd.features.backup.capture import holds, prune_turns, tree_builder
from dwd.features.backup.capture.copier import Copier
from dwd.features.backup.capture.holds import Hold
from dwd.features.backup.capture.run_job import RunKind
from dwd.features.backup.capture.sweeper import HoldSweeper
from dwd.features.backup.capture.tree_builder import TreeBuilder
from dwd.features.backup.repository.writer import Writer
from dwd.meta.core.control.job_rows import JobState, JobWish
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import OWNER
from tests.support.features.long_backups import VERSIONED, open_store
from tests.support.features.restore_among_splits import reshard

KEYS = "abcdefnopqrs"
STEPS = (
    (Copier, "saved"),
    (Hold, "send"),
    (Hold, "read_changes"),
    (TreeBuilder, "_checkpoint"),
    (Writer, "join"),
    (Writer, "commit"),
    (tree_builder, "save_checkpoint"),
)
EVENTS = {"write": 30, "bucket": 3, "kill": 6, "reshard": 2, "prune": 1, "node": 2}
"""How often each event happens in one backup, at most."""
EVENT_SHARE = 0.4


class Chaos:
    """Lets random events happen before and after each step of a backup. `states` holds the model at each watermark."""

    def __init__(self, store, seed, monkeypatch):
        self.store, self.rng, self.states = store, random.Random(seed), {}
        self.left, self.prunes, self.bases = Counter(), [], 0
        self._lock, self._has_brief_bucket = asyncio.Lock(), False
        for owner, name in STEPS:
            monkeypatch.setattr(owner, name, self._disturb_around(getattr(owner, name)))
        take_watermark, start_base = Hold.take_watermark, RunKind._start_base

        async def record_state(hold):
            async with self._lock:
                stamp = await take_watermark(hold)
                self.states[stamp] = dict(store.model)
            return stamp

        async def count_base(*arguments):
            cursor = await start_base(*arguments)
            self.bases = max(self.bases, cursor.bases)
            return cursor

        monkeypatch.setattr(Hold, "take_watermark", record_state)
        monkeypatch.setattr(RunKind, "_start_base", count_base)

    def _disturb_around(self, step):
        async def run(*arguments, **options):
            await self._disturb()
            result = await step(*arguments, **options)
            await self._disturb()
            return result

        return run

    async def _disturb(self):
        if self._lock.locked() or not self.left.total() or self.rng.random() > EVENT_SHARE:
            return
        event = self.rng.choice(sorted(self.left.elements()))
        self.left[event] -= 1
        if event == "kill":
            raise Unavailable("test.killed", "the runner died")
        await self._lock.acquire()
        await asyncio.shield(self._cause(event))  # the model must learn of a write even if its caller is canceled

    async def _cause(self, event):
        store = self.store
        try:
            if event == "write":
                await self.write()
            elif event == "bucket":
                await self._toggle_bucket()
            elif event == "reshard":
                await reshard(store, *store.meta.shards())
            elif event == "prune":
                self.prunes.append(await store.node.start("backup.prune", repo="vault"))
            else:
                store.peers.down ^= {self.rng.choice(sorted(store.peers.servers))}
        finally:
            self._lock.release()

    async def write(self):
        size = self.rng.choice((None, None, 0, 100, 100, 20_000))
        bucket = self.rng.choice(("photos", "photos", "photos", VERSIONED))
        await self.store.write(self.rng.choice(KEYS), None if size is None else self.rng.randbytes(size), bucket)

    async def _toggle_bucket(self):
        """Creates a bucket with an object, before or after the other buckets, or deletes it again."""
        objects, name = self.store.objects, self._has_brief_bucket
        if name:
            await self.store.write("k", None, name)
            await objects.delete_bucket(OWNER, name, deadline=soon())
            self._has_brief_bucket = False
        else:
            self._has_brief_bucket = name = f"{self.rng.choice('az')}-{self.rng.randrange(1 << 30)}"
            await objects.create_bucket(OWNER, name, deadline=soon())
            await self.store.write("k", self.rng.randbytes(100), name)

    async def back_up(self, *, cancel=False):
        store, self.left = self.store, Counter(EVENTS)
        job = await store.node.start("backup.run", policy="all")
        while cancel and not (row := await store.parts.jobs.get(job, deadline=soon())).is_finished:
            if b'"reached":0' not in row.cursor and row.cursor:
                await store.parts.jobs.ask(job, JobWish.CANCEL, deadline=soon())
                break
            await asyncio.sleep(0.005)
        row = await store.node.ended(job)
        self.left.clear()
        async with self._lock:
            assert cancel or row.state is JobState.DONE, row.error
        await HoldSweeper(store.parts).work()
        self.prunes.append(await store.node.start("backup.prune", repo="vault"))
        while self.prunes:
            assert (await store.node.ended(self.prunes.pop())).state is JobState.DONE


@pytest.mark.parametrize(
    "seed",
    [pytest.param(seed, marks=pytest.mark.slow if seed < 2 else pytest.mark.campaign) for seed in range(12)],
)
async def test_backup_equals_the_store_at_its_cut(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(tree_builder, "FILL_MAX", 1e-12)
    monkeypatch.setattr(tree_builder, "CHANGES_BYTES", 6_000)
    monkeypatch.setattr(holds, "CHANGES_A_PAGE", 3)
    monkeypatch.setattr(prune_turns, "CLAIM_SECONDS", 0)
    monkeypatch.setattr(prune_turns, "LOOK_SECONDS", 0.01)
    async with open_store(tmp_path, monkeypatch, nodes=3 if seed % 2 else 1) as store:
        await store.objects.create_bucket(OWNER, VERSIONED, deadline=soon())
        await store.objects.set_versioning(OWNER, VERSIONED, Versioning.ENABLED, deadline=soon())
        chaos = Chaos(store, seed, monkeypatch)
        for is_incremental in (False, True):
            for _ in range(30):
                await chaos.write()
            if is_incremental:
                await chaos.back_up(cancel=True)
            await chaos.back_up()
            cut, contents = await store.read_backup()
            assert contents == chaos.states[cut]
        assert chaos.bases == 1
        assert bool(store.peers.requests) == bool(seed % 2)
