"""The simulated cluster of `tests.sim.world`, with shards that are split, merged and moved by the daemon's own jobs.

All its faults and checkers stay, and apply to the new groups too. Once all is healed no job and no resharding may be
left, and nothing of a replaced shard on any disk.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex, NodeId
from dwd.base.notifications import encode_rules
from dwd.meta.client import MetaClient
from dwd.meta.core import membership, pins
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.shard.commands import GetCursor
from dwd.meta.core.shard.cursors import NO_BUCKET
from dwd.meta.core.shard.outbox.commands import SetSubscription
from dwd.meta.core.shard.queries import GetCounts
from dwd.meta.core.shard.resharding.commands import GetShardStanding
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.meta.store.databases import get_group_directory
from dwd.meta.store.generations import MIRROR
from dwd.raft.core.types import Configuration, MemberRole
from dwd.raft.host.host import Host
from dwd.raft.ports import StateHash, StateMachine
from tests.sim import settle
from tests.sim.clients import BUCKET
from tests.sim.shards.checkers import Births, OnceInAllShards
from tests.sim.shards.chronicle import Chronicle, Moment
from tests.sim.shards.ledger import QUEUED_RULE, WEBHOOK, Ledger
from tests.sim.shards.nemesis import ShardNemesis
from tests.sim.shards.node import ShardNode
from tests.sim.shards.operators import Operators
from tests.sim.shards.plan import Layout, ShardPlan
from tests.sim.world import World
from tests.support.fakes.meta_group import SHARD
from tests.support.fakes.virtual_time import SeededRng, VirtualLoop

PATIENCE_SECONDS = 90.0
"""Longer than a worker rests after many failures."""
LOOK_SECONDS = 0.2
CALM_SECONDS = 1.0
"""A job whose operator got no answer may still begin."""


class ShardWorld(World):
    node_kind = ShardNode
    voters = 3
    plan: ShardPlan
    nodes: list[ShardNode]  # type: ignore[assignment]
    nemesis: ShardNemesis

    def __init__(self, plan: ShardPlan, loop: VirtualLoop, root: Path) -> None:
        super().__init__(plan, loop, root)
        self.births, self._once = Births(self.watch), OnceInAllShards(self.watch)
        self.chronicle, self.ledger, self.operators = Chronicle(self), Ledger(self), Operators(self)
        self.nemesis = ShardNemesis(self, SeededRng(self.rng.bits(60)))
        self.watch.use([*self.watch.checkers, self.births, self._once, self.chronicle])
        self._script: asyncio.Future[None] | None = None
        self._unsettled_at = 0.0

    def shards(self) -> tuple[GroupId, ...]:
        return tuple(one.group for one in self.chronicle.topology.shard_map.ranges)

    def groups(self) -> tuple[GroupId, ...]:
        return (CONTROL_GROUP, *self.shards())

    def any_shard(self) -> GroupId:
        return self.shards()[self.rng.below(len(self.shards()))]

    def any_node(self) -> ShardNode:
        return self.nodes[self.rng.below(len(self.nodes))]

    def soon(self, work: Callable[..., None], *arguments: Any) -> None:
        """Runs `work` outside the life of any node."""
        self.loop.call_soon(work, *arguments, context=self._context)

    def acknowledged(self, key: str, index: LogIndex, value: str) -> None:
        del key
        self.watch.acknowledged(self._once.group_of(value), index, value)

    def astray(self, group: GroupId, present: Configuration) -> str | None:
        todo = membership.list_pending_changes(
            membership.compute_target_members(self.chronicle.topology, group, present), present
        )
        return f"in group {group} {todo}" if todo else None

    def unsettled(self) -> str | None:
        why = self._unfinished() or super().unsettled() or self._left_over()
        if why is not None:
            self._unsettled_at = self.loop.time()
        return "it has just come to rest" if not why and self.loop.time() < self._unsettled_at + CALM_SECONDS else why

    async def wait_for(self, what: str, holds: Callable[[], object], seconds: float = PATIENCE_SECONDS) -> None:
        """Raises AssertionError when it does not come about in time."""
        until = self.loop.time() + seconds
        while not holds():
            assert not self.watch.violations
            assert self.loop.time() < until, f"waited in vain for {what}; {self.unsettled()}"
            await asyncio.sleep(LOOK_SECONDS)

    async def run(self) -> None:
        await super().run()
        for look in (self._look_at_the_rows, self._look_at_the_hashes, self._look_at_the_webhook):
            if not self.watch.violations:
                await look()
        self.counts["shard maps published"] = sum(
            Moment.PUBLISHED in job.moments for job in self.chronicle.jobs.values()
        )
        self.counts["shards answered for their parents"] = self._once.inherited

    def _goes_on(self) -> bool:
        if self.plan.script is None:
            return super()._goes_on()
        self._script = self._script or self.loop.create_task(self.plan.script(self))
        if self._script.done():
            self._script.result()
        return not self._script.done()

    def _load(self) -> list[Any]:
        return [*super()._load(), self.ledger.run()]

    async def _begin(self) -> None:
        await super()._begin()
        await self.nodes[0].run(self._prepare)
        await self.wait_for("the first members", lambda: not settle.unsettled(self))

    async def _prepare(self, client: MetaClient) -> None:
        deadline = self.loop.time() + PATIENCE_SECONDS
        for version in range(OLDEST + 1, NEWEST + 1):
            for group in (CONTROL_GROUP, SHARD):
                await client.set_version(group, version, deadline=deadline)
        three = pins.Pin(group=SHARD, roles={NodeId(node): MemberRole.VOTER for node in (1, 2, 3)})
        choices = {
            Layout.THREE: SetSetting(name=pins.pin_setting_name(SHARD), value=pins.encode_pin(three)),
            Layout.WITNESSES: SetSetting(name=pins.voters_setting(SHARD), value=membership.THREE_AND_TWO),
        }
        if self.plan.layout in choices:
            await client.control(choices[self.plan.layout], deadline=deadline)
        rules = SetSubscription(bucket=BUCKET, revision=1, owner="", rules=encode_rules([QUEUED_RULE]))
        await client.shard(SHARD, rules, deadline=deadline)
        cursor = GetCursor(bucket=NO_BUCKET, name=WEBHOOK.name)
        while not (await client.read_group(SHARD, cursor, deadline=deadline)).value:  # noqa: ASYNC110 - another node
            await asyncio.sleep(LOOK_SECONDS)

    def _unfinished(self) -> str | None:
        topology = self.chronicle.topology
        if any(node.endpoint is not None and node.endpoint.life.paused is not None for node in self.nodes):
            return "a node stands still"
        if under_way := topology.shard_map.reshardings:
            return f"{under_way} has not ended"
        if live := [job for job in self.chronicle.jobs.values() if job.end is None]:
            return f"{live} has not ended"
        return next(
            (f"node {row.node} counts as down" for row in topology.nodes if row.liveness is not Liveness.UP), None
        )

    def _left_over(self) -> str | None:
        shard_map = self.chronicle.topology.shard_map
        replaced = [group for group in map(GroupId, range(shard_map.last_group + 1)) if shard_map.has_replaced(group)]
        for node in self.nodes:
            root = node.disk.root / "groups"
            if node.host is not None and (held := set(replaced).intersection(node.host.groups())):
                return f"node {node.id} still has replicas of {held}"
            files = [
                path for group in replaced for path in get_group_directory(root, group).rglob("*") if path.is_file()
            ]
            if files := files or list(root.glob(f"*/{MIRROR}*")):
                return f"node {node.id} still has {sorted(str(path.relative_to(root)) for path in files)}"
        return None

    async def _look_at_the_rows(self) -> None:
        """The shards end their trims, and count what a listing shows."""

        async def count(client: MetaClient) -> int:
            deadline, counted = self.loop.time() + PATIENCE_SECONDS, 0
            for shard in self.shards():
                while (await client.read_group(shard, GetShardStanding(), deadline=deadline)).trimming:
                    assert self.loop.time() < deadline, f"shard {shard} does not end its trim"
                    await asyncio.sleep(LOOK_SECONDS)
                counted += (await client.read_group(shard, GetCounts(), deadline=deadline)).objects
            return counted

        async def look(client: MetaClient) -> None:
            counted, listed = await count(client), len(await self.ledger.listing(client))
            while (again := await count(client)) != counted:  # the last write of a client was still under way
                counted, listed = again, len(await self.ledger.listing(client))
            if counted != listed:
                self.watch.report("listings", f"the shards count {counted} objects, and list {listed}")

        await self.nodes[0].run(look)

    async def _look_at_the_hashes(self) -> None:
        """The state hash that a replica has kept up is that of its rows, and that of all other replicas."""
        for shard in self.shards():
            deadline = self.loop.time() + PATIENCE_SECONDS
            made = await self.nodes[0].run(partial(_checkpoint, shard, deadline))
            found = set()
            for node in settle.members_of(self, shard):
                if node.host is not None and node.host.serves(shard):
                    with suppress(DwError):
                        found.add(await node.run(partial(_hash_of, node.host, shard, made, deadline)))
            if len(found) != 1 or any(kept is None or wrong for kept, wrong in found):
                self.watch.report("state machines", f"the state hashes of shard {shard} are {found}")

    async def _look_at_the_webhook(self) -> None:
        with suppress(AssertionError):
            await self.wait_for("the webhook", lambda: not self.ledger.unheard())
        if missed := self.ledger.unheard():
            self.watch.report("change feed", f"the webhook never heard of {sorted(missed)}")


async def _checkpoint(shard: GroupId, deadline: float, client: MetaClient) -> LogIndex:
    return (await client.checkpoint(shard, deadline=deadline)).index


async def _hash_of(
    host: Host, shard: GroupId, index: LogIndex, deadline: float, _client: MetaClient
) -> tuple[StateHash | None, str | None]:
    def look(machine: StateMachine) -> tuple[StateHash | None, str | None]:
        while not (scan := machine.scan(10_000)).finished:
            continue
        return machine.state_hash(index), scan.found

    await host.read_index(shard, deadline=deadline)
    return await host.examine(shard, look)
