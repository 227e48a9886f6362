"""One simulated region: a node with the real databases, object service and workers. Only Raft and devices are twins.

Consensus inside a region has its own simulator, so here a command commits after a short while and is never lost.
"""

import asyncio
import contextvars
import shutil
from collections.abc import Callable, Coroutine
from concurrent.futures import Executor
from dataclasses import replace
from operator import itemgetter
from pathlib import Path
from typing import Any, cast

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.errors import DeadlineExceeded
from dwd.base.ids import CONTROL_GROUP, BlockId, ClusterId, GroupId, LogIndex, NodeId, Stamp, Term, stamp_from_unix_ms
from dwd.base.policy import Policy
from dwd.base.regions import Region
from dwd.blocks.devices.fragments import Purpose
from dwd.meta.client import MetaClient
from dwd.meta.codec import decode_envelope, encode_envelope
from dwd.meta.core.apply import Command, Envelope, RegisterSession
from dwd.meta.core.control.commands import CreateUser, InitialiseCluster
from dwd.meta.core.control.rows import ShardRange
from dwd.meta.core.control.shard_map import Resharding
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.tx import Reader
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.meta.store.databases import Databases
from dwd.net.keys.keyring import new_keyring
from dwd.node.regions import NodeRegions
from dwd.objects.access_rules import Rules
from dwd.objects.at_rest import ObjectKeys
from dwd.objects.context import Context
from dwd.objects.memory_budgets import MemoryBudgets
from dwd.objects.quotas import Quotas
from dwd.objects.service import ObjectService
from dwd.raft.core.types import Entry, EntryKind
from dwd.raft.ports import Applied
from dwd.runtime.files import Buffer
from dwd.runtime.os_files import OsFiles
from dwd.runtime.tasks import Tasks
from dwd.runtime.workers import WorkerRunner
from tests.sim.regions.links import SimLinks, Wan
from tests.support.fakes.block_store import FakeBlockStore
from tests.support.fakes.meta_nodes import add_node
from tests.support.fakes.virtual_time import LIFE, Life, VirtualClock

NODE = NodeId(1)
INLINE_BYTES, BLOCK_BYTES = 64, 256
"""Tiny, so that objects of many blocks cost nothing."""
COMMIT_SECONDS_MAX = 0.02
KEYED = ("objects", "versions", "displaced", "drafts", "entries", "debts", "blocks")


class SkewedClock(VirtualClock):
    """A wall clock that is off by `skew_ms`. `leapt_ms` is time that passed while nothing happened."""

    skew_ms = 0
    leapt_ms = 0

    def unix_ms(self) -> int:
        return super().unix_ms() + self.skew_ms + self.leapt_ms


class Shelf(FakeBlockStore):
    """Names its blocks by the region's clock."""

    def __init__(self, clock: SkewedClock) -> None:
        super().__init__()
        self._clock = clock

    async def write(
        self, data: Buffer, *, policy: Policy, owner: Owner, deadline: float, purpose: Purpose = Purpose.CLIENT
    ) -> StoredBlock:
        stored = await super().write(data, policy=policy, owner=owner, deadline=deadline, purpose=purpose)
        block = BlockId(stamp_from_unix_ms(self._clock.unix_ms()).to_bytes(8) + stored.block[8:])
        self.held[block] = self.held.pop(stored.block)
        return replace(stored, block=block)


class Site:
    """What survives a crash is made here, and the rest in `start`. `cuts` are where its shards begin."""

    def __init__(self, region: Region, cuts: tuple[bytes, ...], root: Path, wan: Wan) -> None:
        self.region, self.name = region, region.name
        self.wan, self.report = wan, wan.report
        self.clock, self.ring = SkewedClock(), new_keyring()
        self.shelf = Shelf(self.clock)
        self.shards = {GroupId(number): start for number, start in enumerate(cuts, start=1)}
        self.groups = [CONTROL_GROUP, *self.shards]
        """Also those that were split or merged."""
        self.stamp = 0
        self.on_applied: Callable[[Site, Any], None] = lambda _site, _command: None
        self.log: list[tuple[GroupId, Entry]] | None = None
        """Gathers the entries that are applied, for `replay`."""
        self._root = root
        self.start()

    @property
    def up(self) -> bool:
        return not self._life.over

    def start(self) -> None:
        """Begins a new life on the databases of the last."""
        self._life, self._context = Life(self.name), contextvars.Context()
        self._context.run(LIFE.set, self._life)
        self._context.run(self._build)

    def crash(self) -> None:
        """Ends all that the region does, wherever it stands."""
        if self.up:
            self._life.over = True
            del self.wan.ends[self.name]
            self._databases.close()
            for machine in self._host.machines.values():
                machine.close()

    def back_up(self) -> Callable[[], None]:
        """Restarts the region to copy its disks. Returns what starts it on that copy, however often."""
        self.crash()
        blocks, files = dict(self.shelf.held), {one: one.read_bytes() for one in self._root.rglob("*") if one.is_file()}
        shards, groups = dict(self.shards), list(self.groups)
        self.start()

        def restore() -> None:
            self.crash()
            shutil.rmtree(self._root)
            for path, content in files.items():
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(content)
            self.shelf.held, self.shards, self.groups = dict(blocks), dict(shards), list(groups)
            self.start()

        return restore

    async def replay(self, log: list[tuple[GroupId, Entry]], *, shards_after_seconds: float) -> None:
        """Applies entries that the databases lost with the power. Until then the shards answer nothing."""
        self._host.recovering = set(self.shards)
        self._host.machines[CONTROL_GROUP].apply([entry for group, entry in log if group == CONTROL_GROUP])
        await asyncio.sleep(shards_after_seconds)
        for group, entry in log:
            if group != CONTROL_GROUP:
                self._host.machines[group].apply([entry])
        self._host.recovering.clear()

    def spawn(self, work: Coroutine[Any, Any, Any]) -> None:
        """Runs the work as part of the region's present life."""
        _ = self._tasks.spawn(work, name="work")

    def soon(self) -> float:
        return self.clock.monotonic() + 20

    def rows(
        self, statement: str, *bindings: Any, control: bool = False, group: GroupId | None = None
    ) -> list[tuple[Any, ...]]:
        """Returns rows of all its shards, of one, or of control. What a shard has yet to trim is left out."""

        def read(reader: Reader) -> list[tuple[Any, ...]]:
            if control or bounds.read_trim_bounds(reader) is None:
                return list(reader.rows(statement, bindings))
            own = ", ".join(f"{one} AS (SELECT * FROM main.{one} WHERE {bounds.own_rows_sql(reader)})" for one in KEYED)
            return list(reader.rows(f"WITH {own} {statement}", bindings))

        groups = [CONTROL_GROUP] if control else self.shards if group is None else [group]
        return [row for one in groups for row in self._databases.readers(one).run_in_transaction(read)]

    def apply(self, group: GroupId, command: Command) -> None:
        """Carries a command out at once, under a session of its own."""
        session = self.stamp
        for one in (RegisterSession(), command):
            known = self._host.applied(group)
            envelope = Envelope(session=session, sequence=known, lowest=known, version=NEWEST, command=one)
            if one is command:
                envelope = replace(envelope, sequence=0, lowest=0)
            assert isinstance(outcome := self._host.apply(group, encode_envelope(envelope)).result, Receipt), outcome

    def found(self, resharding: Resharding) -> None:
        """Makes the children of parents that are closed."""
        for child in resharding.children:
            copies = [self._host.machines[parent].mirrors.finish(child.group) for parent in resharding.parents]
            self.stamp = max(self.stamp, self._databases.make_child(copies, resharding, child.group).stamp)
            self._host.machines[child.group] = self._databases.open(child.group)
            self.groups.append(child.group)
        kept = [(group, start) for group, start in self.shards.items() if group not in resharding.parents]
        self.shards = dict(sorted([*kept, *((one.group, one.start) for one in resharding.children)], key=itemgetter(1)))

    async def initialise(self) -> None:
        """Makes it a cluster of the newest version, with the user `u`."""
        first = InitialiseCluster(
            cluster=ClusterId(self.region.cluster),
            name=self.name,
            authority_certificate=self.region.authorities.encode(),
            sealed_authority_key=b"",
            keyring_version=1,
            shards=tuple(ShardRange(start=start, group=group) for group, start in self.shards.items()),
        )
        for command in (first, add_node(NODE), CreateUser(name="u")):
            await self.meta.control(command, deadline=self.soon())
        for group in self._host.machines:
            for version in range(OLDEST + 1, NEWEST + 1):
                await self.meta.set_version(group, version, deadline=self.soon())

    def _build(self) -> None:
        clock, rng, cluster = self.clock, self.wan.rng, ClusterId(self.region.cluster)
        self._databases = Databases(self._root, cluster=cluster, files=OsFiles(), started_unix_ms=clock.unix_ms())
        self._host = _SoloHost(self, self._databases)
        self._tasks = _MortalTasks(self)
        host = cast("Any", self._host)
        self.meta = meta = MetaClient(node=NODE, host=host, databases=self._databases, peers=host, clock=clock, rng=rng)
        self.context = Context(
            meta=meta,
            blocks=self.shelf,
            keys=ObjectKeys(self.ring, meta.view),
            clock=clock,
            hashing=Executor(),
            tasks=self._tasks,
            inline_bytes_max=INLINE_BYTES,
            budgets=MemoryBudgets(clock),
            rules=Rules(meta),
            quotas=Quotas(meta, clock),
        )
        self.objects = ObjectService(self.context)
        self.workers = WorkerRunner(self._tasks, clock, rng)
        regions = NodeRegions(
            cluster=cluster,
            links=SimLinks(self.wan, self.name, meta.view, self.spawn),
            objects=self.context,
            ring=self.ring,
            rng=rng,
            tasks=self._tasks,
            workers=self.workers,
        )
        regions.start()
        self.regions, self.parts = regions, regions.context


class _MortalTasks(Tasks):
    """Tasks that die with the life in which this was made, whoever spawns them."""

    def __init__(self, site: Site) -> None:
        super().__init__(site.name, lambda name, error: site.report.fail("no-crash", f"{name}: {error!r}"))
        self._context = contextvars.copy_context()

    def spawn(self, coro: Coroutine[Any, Any, Any], *, name: str) -> asyncio.Task[Any]:
        return self._context.copy().run(super().spawn, coro, name=name)


class _SoloHost:
    """As much of `Consensus` as a node needs that leads every group."""

    def __init__(self, site: Site, databases: Databases) -> None:
        self._site = site
        self.machines = {group: databases.open(group) for group in site.groups}
        self.recovering: set[GroupId] = set()

    async def propose(self, group: GroupId, payload: bytes, *, deadline: float) -> Applied:
        await self.read_index(group, deadline=deadline)
        applied = self.apply(group, payload)
        await asyncio.sleep(self._site.wan.rng.uniform(0, COMMIT_SECONDS_MAX))
        return applied

    def apply(self, group: GroupId, payload: bytes) -> Applied:
        site = self._site
        site.stamp = max(site.stamp + 1, stamp_from_unix_ms(site.clock.unix_ms()))
        index = LogIndex(self.applied(group) + 1)
        entry = Entry(index=index, term=Term(1), kind=EntryKind.COMMAND, stamp=Stamp(site.stamp), payload=payload)
        command = decode_envelope(payload).command
        if site.log is not None:
            site.log.append((group, entry))
        try:
            (result,) = self.machines[group].apply([entry])
            site.report.note(site.name, type(command).__name__, getattr(result, "code", ""), detail=command)
            if isinstance(result, Receipt):
                site.on_applied(site, command)
        except Exception as error:
            site.report.fail("no-crash", f"{error!r} in {site.name} at {command}")
            raise
        return Applied(index=index, term=Term(1), result=result)

    async def read_index(self, group: GroupId, *, deadline: float) -> LogIndex:
        await asyncio.sleep(self._site.wan.rng.uniform(0, COMMIT_SECONDS_MAX))
        if deadline < self._site.clock.monotonic() or group in self.recovering:
            raise DeadlineExceeded("sim.late", "the deadline has passed")
        return self.applied(group)

    def applied(self, group: GroupId) -> LogIndex:
        return self.machines[group].position().index

    def serves(self, group: GroupId) -> bool:
        return group in self.machines

    leads = serves

    def leader_node(self, _group: GroupId) -> NodeId:
        return NODE

    def watch(self, _group: GroupId, _callback: object) -> Callable[[], None]:
        return lambda: None
