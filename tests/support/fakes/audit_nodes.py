"""The real trail on nodes in one process. Only the log and the network are twins."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import apsw

from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, GroupId, NodeId
from dwd.features.audit.recording.bootstrap import Bootstrapper
from dwd.features.audit.recording.context import AuditContext
from dwd.features.audit.recording.keys import Keys
from dwd.features.audit.recording.recorder import Recorder
from dwd.features.audit.recording.replicas import Replicas
from dwd.features.audit.recording.spool import Spool
from dwd.meta.core.control.state import Part
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.meta.local import LocalGroups
from dwd.net.keys.keyring import Keyring, new_keyring
from dwd.raft.core.types import Configuration
from dwd.runtime.os_files import OsFiles
from tests.support.fakes.manual_clock import EPOCH_MS
from tests.support.fakes.meta_nodes import CLOCK, Node, configuration, running, soon
from tests.support.fakes.waiting import until


def act(number: int = 0, **fields: Any) -> AuditEvent:
    usual: dict[str, Any] = {"at_ms": EPOCH_MS + number, "kind": Kind.WRITE, "outcome": Outcome.OK}
    return AuditEvent(**{**usual, "action": "s3:PutObject", "target": f"key-{number}", **fields})


class SetClock:
    """Real durations, and a time of day that a test can move."""

    ahead_ms = 0

    def monotonic(self) -> float:
        return CLOCK.monotonic()

    def unix_ms(self) -> int:
        return CLOCK.unix_ms() + self.ahead_ms


class AuditNode:
    """The group is founded on all its `holders` at once, where a real cluster lets it grow."""

    def __init__(self, node: Node, holders: list[Node], ring: Keyring, root: Path) -> None:
        self.node, self._holders, self.clock = node, holders, SetClock()
        self.suspected: set[NodeId] = set()
        meta, local = node.client, LocalGroups(node.host, node.databases)
        spool = Spool(OsFiles(), root / f"spool-{node.id}")
        self.recorder = Recorder(node=node.id, meta=meta, spool=spool, clock=CLOCK)
        self.founder = Bootstrapper(node=node.id, meta=meta, host=self, ring=ring, clock=CLOCK)
        replicas = Replicas(node=node.id, meta=meta, local=local, peers=node.peers, suspect=self._suspect, clock=CLOCK)
        self.keys = Keys(meta=meta, ring=ring, clock=CLOCK)
        parts = AuditContext.build(self.recorder, self.founder, self.keys, replicas, meta, self.clock)
        self.reader, self.root_signer = parts.reader, parts.root_signer

    async def bootstrap(self, group: GroupId, _configuration: Configuration, /) -> None:
        for holder in self._holders:
            await holder.host.bootstrap(group, configuration(len(self._holders)))

    def sql(self, statement: str, *bindings: Any) -> list[tuple[Any, ...]]:
        """Runs a statement on this node's replica, behind the back of the daemon."""
        connection = apsw.Connection(str(self.node.databases._machine(AUDIT_GROUP).live.path))
        connection.set_busy_timeout(10_000)
        try:
            return list(connection.execute(statement, bindings))
        finally:
            connection.close()

    async def _suspect(self, node: NodeId, _why: str) -> None:
        self.suspected.add(node)


@asynccontextmanager
async def audit_nodes(
    root: Path, count: int, *, holders: int = 0, founded: bool = True
) -> AsyncIterator[list[AuditNode]]:
    """The first `holders` of the nodes have replicas; all of them unless it is said."""
    async with running(root, count) as nodes, AsyncExitStack() as stack:
        ring, holding = new_keyring(), list(nodes.values())[: holders or count]
        made = [AuditNode(node, holding, ring, root) for node in nodes.values()]
        for one in made:
            stack.callback(one.node.client.view.watch(one.recorder.wake, frozenset({Part.TOPOLOGY, Part.RECORDS})))
            await stack.enter_async_context(one.recorder.running(_raise))
        if founded:
            await raise_control(made)
            while not all(one.node.client.has_trail() for one in made):
                for one in made:
                    await one.founder.work()
            await until(lambda: any(one.reader.leads() for one in made), "a leader of the trail")
        yield made


async def raise_control(nodes: list[AuditNode], to: int = NEWEST) -> None:
    client = nodes[0].node.client
    for version in range(max(OLDEST, client.version(CONTROL_GROUP)) + 1, to + 1):
        await client.set_version(CONTROL_GROUP, version, deadline=soon())
    await until(lambda: all(one.node.client.version(CONTROL_GROUP) == to for one in nodes))


async def settled(nodes: list[AuditNode]) -> None:
    """Returns once every replica has applied all that was noted."""
    for one in nodes:
        await one.recorder.flush(30.0)
    for one in nodes:
        await one.reader.head(fresh=True)


def _raise(error: BaseException) -> None:
    raise error
