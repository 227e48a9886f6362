"""A replicated key-value store on `dwd.raft` alone: three nodes in one process, each with a log of its own on disk.

    python -m examples.key_value DIR put KEY VALUE
    python -m examples.key_value DIR get KEY

What `put` confirmed is on the disks of two nodes at least, so it outlives a restart and the death of any one node. The
network between the nodes is this process; everything else is what the daemon runs on.
"""

import asyncio
import json
import sys
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from pathlib import Path
from types import TracebackType
from typing import Self

from dwd.base.errors import Corrupt, DeadlineExceeded, DwError, Unavailable
from dwd.base.exits import exit_code, report
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId, Stamp, Term
from dwd.raft.core.configuration_codec import decode_configuration, encode_configuration
from dwd.raft.core.types import EMPTY_SNAPSHOT, Configuration, Entry, EntryKind, Member, MemberRole, SnapshotMeta
from dwd.raft.host.host import Host
from dwd.raft.log.store import RaftLog
from dwd.raft.options import HostOptions
from dwd.raft.ports import Scan, StateHash
from dwd.raft.transport import Parcel, SnapshotItem, SnapshotRequest, TransportHandler
from dwd.runtime.clock import SystemClock, SystemRng
from dwd.runtime.observability import logs
from dwd.runtime.os_files import OsFiles
from dwd.runtime.serial import ThreadLanes

GROUP = GroupId(1)
NODES = tuple(NodeId(number) for number in (1, 2, 3))
SECONDS = 20.0
RETRY_SECONDS = 0.05
VOTERS = Configuration(
    members=tuple(Member(node=node, replica=ReplicaId(100 + node), role=MemberRole.VOTER) for node in NODES)
)


class Machine:
    """The state of one replica: a dict, written whole to one file at each checkpoint. Implements `StateMachine`."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._broken: str | None = None
        self._state: tuple[dict[str, str], SnapshotMeta] = ({}, EMPTY_SNAPSHOT)
        """Replaced whole, so that other threads see values and position that belong together."""
        if path.exists():
            self._state = decoded(path.read_bytes())

    @property
    def values(self) -> dict[str, str]:
        return self._state[0]

    def position(self) -> SnapshotMeta:
        return self._state[1]

    def apply(self, entries: Sequence[Entry]) -> Sequence[object]:
        """Put what the commands say. The result of each is the value that was there before."""
        results: list[object] = []
        values, configuration = dict(self.values), self.position().configuration
        for entry in entries:
            before = None
            if entry.kind is EntryKind.CONFIGURATION:
                configuration = decode_configuration(entry.payload)
            elif entry.kind is EntryKind.COMMAND:
                key, value = json.loads(entry.payload)
                before = values.get(key)
                values[key] = value
            results.append(before)
        last = entries[-1]
        at = SnapshotMeta(index=last.index, term=last.term, stamp=last.stamp, configuration=configuration)
        self._state = values, at
        return results

    def checkpoint(self) -> LogIndex | None:
        state = self._state
        OsFiles().write_durably(self._path, encoded(*state))
        return state[1].index

    def copy_snapshot(self, target: Path) -> SnapshotMeta:
        state = self._state
        _ = target.write_bytes(encoded(*state))
        return state[1]

    def install_snapshot(self, source: Path, expected: SnapshotMeta) -> None:
        found = decoded(source.read_bytes())
        if found[1] != expected:
            raise Corrupt("example.snapshot", "this is not the snapshot that was announced", hint="send it again")
        self._state = found
        _ = self.checkpoint()
        self._broken = None
        source.unlink()

    def state_hash(self, index: LogIndex | None = None) -> StateHash | None:
        """Replicas of this example are not compared."""
        del index
        return None

    def scan(self, rows_max: int) -> Scan:
        return Scan(finished=True, rows=min(rows_max, len(self.values)))

    def quarantine(self, reason: str) -> None:
        self._broken = reason

    def quarantined(self) -> str | None:
        return self._broken

    def version(self) -> int:
        return 1

    def rest(self) -> None: ...

    def close(self) -> None: ...


def encoded(values: dict[str, str], at: SnapshotMeta) -> bytes:
    """The content of a checkpoint and of a snapshot."""
    members = encode_configuration(at.configuration).hex()
    return json.dumps([values, at.index, at.term, at.stamp, members]).encode()


def decoded(content: bytes) -> tuple[dict[str, str], SnapshotMeta]:
    """The reverse of `encoded`."""
    values, index, term, stamp, members = json.loads(content)
    configuration = decode_configuration(bytes.fromhex(members))
    return values, SnapshotMeta(index=LogIndex(index), term=Term(term), stamp=Stamp(stamp), configuration=configuration)


class Way:
    """One node's way to the others of this process. Implements `Transport`."""

    def __init__(self, node: NodeId, handlers: dict[NodeId, TransportHandler]) -> None:
        self._node, self._handlers = node, handlers

    async def start(self, handler: TransportHandler) -> None:
        self._handlers[self._node] = handler

    def send(self, node: NodeId, group: GroupId, parcels: Sequence[Parcel]) -> None:
        if (handler := self._handlers.get(node)) is not None and self._node in self._handlers:
            asyncio.get_running_loop().call_soon(handler.received, self._node, group, parcels)

    async def fetch_snapshot(self, node: NodeId, request: SnapshotRequest) -> AsyncGenerator[SnapshotItem]:
        if (handler := self._handlers.get(node)) is None:
            raise Unavailable("example.node_down", f"node {node} is down", hint="start it")
        async for item in handler.serve_snapshot(self._node, request):
            yield item

    async def close(self) -> None:
        _ = self._handlers.pop(self._node, None)


class Store:
    """The nodes. `async with` starts all of them; what they had on disk is there again."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._clock = SystemClock()
        self._handlers: dict[NodeId, TransportHandler] = {}
        self._machines: dict[NodeId, Machine] = {}
        self._running: dict[NodeId, tuple[Host, RaftLog, ThreadLanes]] = {}

    async def __aenter__(self) -> Self:
        for node in NODES:
            await self.start(node)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for node in tuple(self._running):
            await self.stop(node)

    async def start(self, node: NodeId) -> None:
        """Open the node's log and let it take part; the first time, make its replica."""
        folder = self._root / f"node-{node}"
        (folder / "log").mkdir(parents=True, exist_ok=True)
        log = await RaftLog.open(files=OsFiles(), directory=folder / "log", rng=SystemRng(), on_fatal=say)
        lanes = ThreadLanes(threads=2, name=f"node-{node}")
        new = GROUP not in log.recovered()
        host = Host(
            node=node,
            log=log,
            transport=Way(node, self._handlers),
            machines=lambda _group: self._machines.setdefault(node, Machine(folder / "state.json")),
            discard_machine=lambda _group: (folder / "state.json").unlink(missing_ok=True),
            snapshots=folder / "snapshots",
            lanes=lanes,
            clock=self._clock,
            rng=SystemRng(),
            options=HostOptions(tick_ms=20),
            on_fatal=say,
        )
        await host.start()
        self._running[node] = (host, log, lanes)
        if new:
            await host.bootstrap(GROUP, VOTERS)

    async def stop(self, node: NodeId) -> None:
        """Take the node out at once, without handing over what it leads; its memory is gone, its disk stays."""
        host, log, lanes = self._running.pop(node)
        _ = self._handlers.pop(node, None)
        await host.stop(hand_over=False)
        await log.close()
        await lanes.close()
        del self._machines[node]

    async def put(self, key: str, value: str) -> object:
        """Store the value on a majority. Returns the one before. Raises DeadlineExceeded: it may be stored or not."""
        command = json.dumps([key, value]).encode()
        return (await self._ask(lambda host, deadline: host.propose(GROUP, command, deadline=deadline))).result

    async def get(self, key: str) -> str | None:
        """Return the newest value that any `put` confirmed."""

        async def read(host: Host, deadline: float) -> str | None:
            _ = await host.read_index(GROUP, deadline=deadline)
            return next(self._machines[n].values.get(key) for n, (h, _, _) in self._running.items() if h is host)

        return await self._ask(read)

    def leader(self) -> NodeId | None:
        """The node that leads, as far as the nodes that run know."""
        found = (host.leader_node(GROUP) for host, _, _ in self._running.values())
        return next((node for node in found if node in self._running), None)

    async def _ask[T](self, question: Callable[[Host, float], Awaitable[T]]) -> T:
        """Ask the leader, whoever it is by then. Raises DeadlineExceeded."""
        deadline = self._clock.monotonic() + SECONDS
        while self._clock.monotonic() < deadline:
            leader = self.leader()
            try:
                if leader is not None:
                    return await question(self._running[leader][0], deadline)
            except DwError as error:
                if not error.retryable:
                    raise
            await asyncio.sleep(RETRY_SECONDS)
        raise DeadlineExceeded("example.no_leader", "no majority answers", hint="start a second node")


def say(error: BaseException) -> None:
    """Tell that a node cannot go on."""
    _ = sys.stderr.write(f"a node must stop: {error}\n")


async def run(root: Path, arguments: Sequence[str]) -> int:
    """Start the nodes, do one thing, stop them. Returns the exit code."""
    async with Store(root) as store:
        match arguments:
            case ["put", key, value]:
                _ = await store.put(key, value)
            case ["get", key]:
                _ = sys.stdout.write(f"{await store.get(key)}\n")
            case _:
                _ = sys.stderr.write(__doc__ or "")
                return 2
    return 0


def main(arguments: Sequence[str]) -> int:
    """Do what the arguments say. Returns the exit code."""
    logs.configure(level=logs.Level.ERROR, node="example", as_json=None)
    try:
        return asyncio.run(run(Path(arguments[0] if arguments else "."), arguments[1:]))
    except DwError as error:
        _ = sys.stderr.write(report(error))
        return exit_code(error)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
