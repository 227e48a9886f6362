"""One run: bursts of small puts, copies, deletions and transitions in one region, beside two workers that rewrite.

Devices are slow or fail, commands come late or lose their answers, puts are cancelled, the node crashes, and the
collector takes a block the moment it may. Every read, and after every burst every object and every count, is checked.
"""

import asyncio
import hashlib
import tempfile
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

from dwd.base.errors import Conflict, Corrupt, DwError, NotFound, OutcomeUnknown, Unavailable
from dwd.base.ids import BlockId, GroupId
from dwd.base.versions import NULL_VERSION
from dwd.blocks.healing.bundle_worker import BundleWorker
from dwd.meta.core.shard.commands import AckGc, Moved, MoveVersions, ReplaceBlock
from dwd.meta.core.shard.queries import GetObject
from dwd.meta.core.shard.trash.commands import DropTrash
from dwd.objects.bodies import GivenBody
from dwd.objects.core.ranges import RangeRequest
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.put_batcher import PutBatcher
from dwd.objects.service import ObjectService
from dwd.objects.values import NO_CONDITION, CopySource, ObjectHeaders, Precondition
from dwd.runtime.tasks import Tasks
from tests.sim.regions import reshaping
from tests.sim.regions.clients import pick
from tests.sim.regions.links import Wan
from tests.sim.regions.report import Report
from tests.sim.regions.site import INLINE_BYTES, Site
from tests.sim.regions.world import MEMORY, NumberedTask, all_regions
from tests.support.fakes.regions import USER
from tests.support.fakes.virtual_time import SeededRng, run_mortally

BUCKET, KEYS, CUTS = "bkt", "abcdefghijklmnop", (b"", b"bkt\0m")
BYTES_MAX = 2_000
BURST_SECONDS = 2.0
"""Longer than any request takes."""
_NOTHING = ""


def run(seed: int, *, seconds: float, tell: Callable[[str], None] | None = None) -> Report:
    """Runs `seconds` of bursts."""
    report = Report(tell=tell)

    async def live(root: Path) -> None:
        asyncio.get_running_loop().set_task_factory(partial(NumberedTask, []))
        site = Site(all_regions()[0], CUTS, root, Wan(SeededRng(seed), report))
        try:
            await _World(site, seed).live(seconds)
        except DwError:
            if not report.checker:  # after a finding, such as a failed merge, any request may fail
                raise
        finally:
            site.crash()

    with (
        tempfile.TemporaryDirectory(prefix="dwd-bundles-", dir=MEMORY if MEMORY.is_dir() else None) as root,
        patch("tests.sim.regions.site.NodeRegions"),
    ):
        run_mortally(live(Path(root)))
    return report


class _World:
    """Each key has one writer in a burst. `_allowed` are the etags that it may have afterwards."""

    def __init__(self, site: Site, seed: int) -> None:
        self._seed = seed
        self._site, self._rng, self._report = site, site.wan.rng, site.report
        self._bodies: dict[str, bytes] = {}
        self._allowed: defaultdict[str, set[str]] = defaultdict(lambda: {_NOTHING})

    async def live(self, seconds: float) -> None:
        site = self._site
        await site.initialise()
        await site.objects.create_bucket(USER, BUCKET, deadline=site.soon())
        off = Encryption(mode=EncryptionMode.NONE)
        await site.objects.set_bucket_at_rest(USER, BUCKET, compression=1, encryption=off, deadline=site.soon())
        self._hamper(site.shelf, "write", Unavailable("sim.device", "a device does not answer"))
        self._hamper(site.shelf, "read", None)
        self._start()
        with reshaping.reshaped([site], self._seed):
            await self._bursts(seconds)
        reshaping.trim(site)
        for _ in range(2):  # members whose claims end make bundles due
            for finding in await reshaping.references(site):
                self._report.fail(*finding)
            await asyncio.sleep(5 * BURST_SECONDS)
        if site.rows("SELECT 1 FROM bundles WHERE 2 * live < length UNION SELECT 1 FROM members WHERE class NOT NULL"):
            self._report.fail("progress", "a bundle is still due long after the last request")

    async def _bursts(self, seconds: float) -> None:
        site, rng = self._site, self._rng
        while self._report.seconds < seconds and not self._report.checker:
            for key in KEYS:
                site.spawn(self._act(key))
                site.spawn(self._read_meanwhile(key))
            await asyncio.sleep(rng.uniform(0, 0.5))
            if not rng.below(6):
                site.crash()
                site.start()
                self._start()
            await asyncio.sleep(BURST_SECONDS)
            await self._judge()

    def _start(self) -> None:
        site = self._site
        batcher = PutBatcher(site.shelf, site.context.tasks, BYTES_MAX)
        reading = Tasks("reading", lambda _name, _error: None)  # the reader hears of it, and judges
        site.objects = ObjectService(replace(site.context, batcher=batcher, tasks=reading))
        for name in ("keyed", "shard"):
            self._hamper(site.meta, name, OutcomeUnknown("sim.lost", "the answer was lost"))
        workers = [BundleWorker(meta=site.meta, store=site.shelf, clock=site.clock, young_ms=0) for _ in range(2)]
        for work in (*(worker.work for worker in workers), self._collect):
            site.spawn(self._repeat(work))

    def _hamper(self, part: object, name: str, error: DwError | None) -> None:
        """Has a method begin late, and now and then fail after it has done its work."""
        method, rng = getattr(part, name), self._rng

        async def hampered(*arguments: Any, **options: Any) -> Any:
            await asyncio.sleep(rng.uniform(0, pick(rng, [0.01, 0.01, 0.05, 0.3])))
            result = await method(*arguments, **options)
            if error is not None and not rng.below(20):
                raise type(error)(error.code, error.message)
            return result

        setattr(part, name, hampered)

    async def _repeat(self, work: Callable[[], Awaitable[object]]) -> None:
        while True:
            with suppress(Corrupt, OutcomeUnknown, Unavailable):
                await work()
            await asyncio.sleep(self._rng.uniform(0, 0.1))

    async def _collect(self) -> None:
        site = self._site
        for group in list(site.shards):
            if site.rows("SELECT 1 FROM trash", group=group):
                site.apply(group, DropTrash())
        if gone := tuple(row[0] for row in site.rows("SELECT block FROM gc")):
            for block in gone:
                site.shelf.held.pop(block, None)
            for group in list(site.shards):
                await site.meta.shard(group, AckGc(blocks=gone), deadline=site.soon())

    async def _act(self, key: str) -> None:
        put, delete = self._put, self._delete
        plans = [[put], [put], [put, delete], [put, delete], [delete], [self._copy], [self._age], [self._recode], []]
        with suppress(Conflict, NotFound, OutcomeUnknown, Unavailable, TimeoutError):
            async with asyncio.timeout(pick(self._rng, [1.0] * 5 + [self._rng.uniform(0, 0.1)])):
                for verb in pick(self._rng, plans):
                    await verb(key)

    async def _put(self, key: str) -> None:
        site, rng = self._site, self._rng
        body = rng.token_bytes(INLINE_BYTES + 1 + rng.below(400)) * pick(rng, [1, 4])
        etag = hashlib.md5(body).hexdigest()
        self._bodies[etag] = body
        self._allowed[key].add(etag)
        try:
            await site.objects.put(
                USER,
                BUCKET,
                key,
                GivenBody(body),
                headers=ObjectHeaders(),
                precondition=pick(rng, [NO_CONDITION, NO_CONDITION, Precondition(if_none_match=("*",))]),
                encryption=pick(rng, [None, None, Encryption(mode=EncryptionMode.CLUSTER)]),
                idempotency_key=pick(rng, ["", etag]),
                deadline=site.soon(),
            )
        except Conflict as error:
            self._allowed[key].remove(etag)
            if error.code != "objects.precondition_failed":
                self._report.fail("neighbours", f"the put of {key} was refused: {error.code}")
        else:
            self._allowed[key] = {etag}

    async def _delete(self, key: str) -> None:
        self._allowed[key].add(_NOTHING)
        await self._site.objects.delete(USER, BUCKET, key, deadline=self._site.soon())
        self._allowed[key] = {_NOTHING}

    async def _copy(self, key: str) -> None:
        other = pick(self._rng, KEYS.replace(key, ""))
        if etag := max(self._allowed[other]):
            self._allowed[key].add(etag)
            source = CopySource(bucket=BUCKET, key=other, precondition=Precondition(if_match=(etag,)))
            with suppress(Corrupt):  # the source was replaced and collected
                await self._site.objects.copy(USER, source, BUCKET, key, deadline=self._site.soon())
                self._allowed[key] = {etag}

    async def _age(self, key: str) -> None:
        site = self._site
        found = (await site.meta.read(GetObject(bucket=BUCKET, key=key), deadline=site.soon())).object
        if found and (row := site.meta.view.bucket(BUCKET)):
            moved = Moved(key=key, version=NULL_VERSION, seen=found.changed, headers=found.headers)
            command = MoveVersions(bucket=BUCKET, bucket_epoch=row.epoch, storage_class="GLACIER", versions=(moved,))
            await site.meta.shard(self._group(key), command, deadline=site.soon())

    async def _recode(self, key: str) -> None:
        """Stores the object's block anew under another id, as a change of profile does."""
        site, shelf = self._site, self._site.shelf
        for placed in (await site.meta.read(GetObject(bucket=BUCKET, key=key), deadline=site.soon())).blocks:
            old = placed.owned.stored
            if data := shelf.held.get(old.block):
                new = replace(old, block=BlockId(old.block[:8] + self._rng.token_bytes(8)))
                shelf.held[new.block] = data
                await site.meta.shard(self._group(key), ReplaceBlock(old=old, new=new), deadline=site.soon())

    def _group(self, key: str) -> GroupId:
        return self._site.meta.view.group_of(BUCKET, key)

    async def _read_meanwhile(self, key: str) -> None:
        await asyncio.sleep(self._rng.uniform(0, 0.5))
        await self._read(key, self._rng.below(INLINE_BYTES))

    async def _read(self, key: str, first: int) -> str:
        """Returns the etag. A read may only fail where its object was replaced."""
        site = self._site
        try:
            opened = await site.objects.open(USER, BUCKET, key, wanted=RangeRequest(first=first), deadline=site.soon())
        except NotFound as error:
            if error.code != "objects.no_such_key":
                self._report.fail("contents", f"{key} has lost its block: {error.code}")
            return _NOTHING
        try:
            if b"".join([piece async for piece in opened.chunks()]) != self._bodies[opened.info.etag][first:]:
                self._report.fail("contents", f"{key} has other bytes from {first} on")
        except Corrupt as error:
            if site.rows("SELECT 1 FROM objects WHERE key = ? AND changed = ?", key.encode(), opened.changed_index):
                self._report.fail("contents", f"{key} cannot be read: {error.code}")
        return opened.info.etag

    async def _judge(self) -> None:
        for key, etag in zip(KEYS, await asyncio.gather(*(self._read(key, 0) for key in KEYS)), strict=True):
            if etag not in self._allowed[key]:
                self._report.fail("no-lost-write", f"{key} is {etag!r} and none of {sorted(self._allowed[key])}")
            self._allowed[key] = {etag}
        for message in () if reshaping.is_reshaped(self._seed) else _miscounted(self._site):
            self._report.fail("references", message)


def _miscounted(site: Site) -> Iterator[str]:
    """Yields where references, live bytes or usage are not the sums of the rows."""
    own = "blocks WHERE coalesce(name, block) NOT IN (SELECT bundle FROM bundles)"
    plain = "bucket, iif(packing, plain, length)"
    laws = {
        "references": (
            "blocks, 1 FROM objects",
            "blocks, 1 FROM trash",
            "bundle, 1 FROM bundles",
            "name, -refs FROM members",
            "coalesce(name, block), -refs FROM blocks",
        ),
        "live bytes": ("bundle, live FROM bundles", "bundle, -length FROM members"),
        "plain bytes": ("bucket, -packed FROM buckets", f"{plain} FROM members", f"{plain} FROM {own}"),
        "stored bytes": ("bucket, -stored FROM buckets", "bucket, length FROM members", f"bucket, length FROM {own}"),
    }
    for what, terms in laws.items():
        off: Counter[object] = Counter()
        for term in terms:
            for name, amount in site.rows(f"SELECT {term}"):
                off[name] += amount
        yield from (f"the {what} of {name!r} are off by {by}" for name, by in off.items() if by)
