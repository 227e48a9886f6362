"""Injects faults into development clusters: `python -m dwd.testing.daemon run --faults FILE`.

Fault injection is refused unless the node listens only on loopback addresses.

FILE is JSON and is read again whenever it changes. All nodes of a cluster may share it. Every key is optional:

    {"cut":      [[SOURCE, TARGET], ...]            blocks all traffic from node SOURCE to node TARGET
     "delay_ms": [[SOURCE, TARGET, MILLISECONDS]]   delays the traffic from SOURCE to TARGET
     "clock_ms": {NODE: MILLISECONDS}               moves the node's wall clock ahead, or back if negative
     "full":     [NODE, ...]                        keeps the node's files and databases from growing
     "sync_ms":  {NODE: MILLISECONDS}               delays each sync of the node's files
     "slow_ms":  {NODE: MILLISECONDS}}              delays each answer of the node's devices

Nodes are named by their IDs in hex. Replace the file by renaming, so that no node reads it half written.
"""

import asyncio
import json
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import field, replace
from functools import partial
from pathlib import Path

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, NodeId, parse_hex_id
from dwd.blocks.devices.fragments import Fetched, Purpose, PutFragment
from dwd.blocks.devices.service import LocalFragments
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.net.rpc.channels import Directory
from dwd.node.config.settings import Settings
from dwd.node.ports import Disk, Ports
from dwd.runtime.tasks import Tasks
from dwd.testing.fault_proxy import FaultProxy, Link
from dwd.testing.faulty_files import FaultyFiles
from dwd.testing.full_vfs import FULL_VFS, FullVfs

POLL_SECONDS = 0.02
_log = structlog.get_logger("dwd.node")


@frozen
class Rules:
    """The parsed contents of the fault rules file."""

    cut: frozenset[Link] = frozenset()
    delay_ms: Mapping[Link, float] = field(default_factory=dict)
    clock_ms: Mapping[NodeId, int] = field(default_factory=dict)
    full: frozenset[NodeId] = frozenset()
    sync_ms: Mapping[NodeId, float] = field(default_factory=dict)
    slow_ms: Mapping[NodeId, float] = field(default_factory=dict)


class SlowFragments(LocalFragments):
    """A `LocalFragments` that delays reads and writes on this node's devices. The delay may change at any time."""

    def __init__(self, clock: Clock, delay_seconds: Callable[[], float]) -> None:
        super().__init__(clock)
        self._delay_seconds = delay_seconds

    async def put(self, fragment: PutFragment, *, deadline: float) -> None:
        await self._wait()
        await super().put(fragment, deadline=deadline)

    async def put_many(self, fragments: Sequence[PutFragment], *, deadline: float) -> list[DwError | None]:
        await self._wait()
        return await super().put_many(fragments, deadline=deadline)

    async def get(
        self,
        device: DeviceId,
        key: FragmentKey,
        *,
        offset: int,
        length: int,
        deadline: float,
        purpose: Purpose = Purpose.CLIENT,
    ) -> Fetched:
        await self._wait()
        return await super().get(device, key, offset=offset, length=length, deadline=deadline, purpose=purpose)

    def cached(self, device: DeviceId, key: FragmentKey, offset: int, length: int) -> Fetched | None:
        """Reads a fragment from the cache, but reports a miss while a delay is set."""
        return None if self._delay_seconds() > 0 else super().cached(device, key, offset, length)

    async def _wait(self) -> None:
        seconds = self._delay_seconds()
        if seconds > 0:
            await asyncio.sleep(seconds)


class SkewedClock:
    """A clock that adds `offset_ms`, which may change at any time, to wall time. Monotonic time is unchanged."""

    def __init__(self, inner: Clock) -> None:
        self._inner = inner
        self.offset_ms = 0

    def monotonic(self) -> float:
        return self._inner.monotonic()

    def unix_ms(self) -> int:
        return self._inner.unix_ms() + self.offset_ms


class Faults:
    """Injects faults into the daemon of `node`, as a rules file specifies.

    The file is reloaded on every change while the context manager `ways()` or `following()` is active.
    """

    def __init__(self, path: Path, settings: Settings, node: NodeId, clock: Clock) -> None:
        """Raises InvalidArgument if the node listens beyond loopback, or if the rules file is invalid."""
        listeners = (settings.listen.grpc, settings.listen.s3, settings.listen.admin, settings.advertise)
        if not all(address.is_loopback for address in listeners):
            raise InvalidArgument(
                "node.faults_refused",
                "faults are for development clusters: this node listens beyond loopback",
                hint="leave --faults out, or listen on 127.0.0.1",
            )
        self.clock = SkewedClock(clock)
        self._path = path
        self._node = node
        self._files: FaultyFiles | None = None
        self._vfs: FullVfs | None = None
        self._seen = _read_file_version(path)
        self._rules = load_rules(path)
        self._relay: FaultProxy
        self._apply_rules()

    def ports(self, disk: Disk) -> Ports:
        """Returns the node's disk, clock, network and device interfaces with fault injection added."""
        return Ports(
            disk=self.on(disk),
            clock=self.clock,
            ways=self.ways,
            detour=self._get_proxy_address,
            fragments=lambda _clock: self.fragments(),
        )

    def on(self, disk: Disk) -> Disk:
        """Wraps the disk so that the rules can simulate a full disk and slow file syncs."""
        self._files = FaultyFiles(disk.files)
        self._vfs = FullVfs(lambda: self._node in self._rules.full, base=disk.vfs)
        self._apply_rules()
        return replace(disk, files=self._files, vfs=FULL_VFS, holder=(disk.holder, self._vfs))

    @asynccontextmanager
    async def ways(self, own: NodeId, directory: Directory) -> AsyncIterator[Directory]:
        """Yields a directory whose node addresses go through a fault proxy, and watches the rules file meanwhile."""
        _log.warning(
            "faults are injected here: this is a test", rules=str(self._path), hint="never use this node for real data"
        )
        relay = self._relay = self.relay(own, directory)
        async with self.following():
            try:
                yield relay
            finally:
                await relay.close()

    @asynccontextmanager
    async def following(self) -> AsyncIterator[None]:
        """Reloads the rules file whenever it changes, until the block exits."""
        async with Tasks("faults", _log_failure) as tasks:
            _ = tasks.spawn(self.run(), name="rules")
            yield

    def _get_proxy_address(self, node: NodeId, port: int) -> tuple[str, int]:
        return self._relay.detour(node, port)

    def relay(self, own: NodeId, directory: Directory) -> FaultProxy:
        """Creates a proxy that cuts and delays this node's connections according to the current rules."""
        return FaultProxy(
            own,
            directory,
            is_cut=lambda source, target: (source, target) in self._rules.cut,
            delay_seconds=lambda source, target: self._rules.delay_ms.get((source, target), 0.0) / 1000,
        )

    def fragments(self) -> LocalFragments:
        """Returns access to the node's devices, with the configured delay."""
        return SlowFragments(self.clock, lambda: self._rules.slow_ms.get(self._node, 0.0) / 1000)

    async def run(self) -> None:
        """Reloads the rules file whenever it changes, until cancelled."""
        while True:
            await asyncio.sleep(POLL_SECONDS)
            version = _read_file_version(self._path)
            if version == self._seen:
                continue
            self._seen = version
            try:
                self._rules = load_rules(self._path)
            except InvalidArgument as error:
                _log.error("the fault rules stay as they were", error=error.message)
            else:
                self._apply_rules()

    def _apply_rules(self) -> None:
        """Copies the clock offset, disk space and sync delay from the rules to the clock and the file system.

        The other rules are looked up on each operation.
        """
        self.clock.offset_ms = self._rules.clock_ms.get(self._node, 0)
        if self._files is not None:
            self._files.space_bytes = 0 if self._node in self._rules.full else None
            delay_ms = self._rules.sync_ms.get(self._node)
            self._files.before_sync = partial(time.sleep, delay_ms / 1000) if delay_ms else None


def load_rules(path: Path) -> Rules:
    """Reads the rules file. A missing file means no faults. Raises InvalidArgument."""
    try:
        document = json.loads(path.read_bytes())
        return Rules(
            cut=frozenset(
                (_parse_node_id(source), _parse_node_id(target)) for source, target in document.pop("cut", ())
            ),
            delay_ms={(_parse_node_id(a), _parse_node_id(b)): float(ms) for a, b, ms in document.pop("delay_ms", ())},
            clock_ms={_parse_node_id(node): int(ms) for node, ms in document.pop("clock_ms", {}).items()},
            full=frozenset(_parse_node_id(node) for node in document.pop("full", ())),
            sync_ms={_parse_node_id(node): float(ms) for node, ms in document.pop("sync_ms", {}).items()},
            slow_ms={_parse_node_id(node): float(ms) for node, ms in document.pop("slow_ms", {}).items()},
            **document,
        )
    except FileNotFoundError:
        return Rules()
    except (OSError, ValueError, TypeError, AttributeError, InvalidArgument) as error:
        raise InvalidArgument("node.faults_malformed", f"{path} holds no fault rules: {error}") from error


def _log_failure(name: str, error: BaseException) -> None:
    _log.error("following the fault rules failed", task=name, exc_info=error)


def _parse_node_id(text: str) -> NodeId:
    return NodeId(parse_hex_id(text))


def _read_file_version(path: Path) -> tuple[int, int, int]:
    try:
        stat = path.stat()
    except OSError:
        return (0, 0, 0)
    return (stat.st_ino, stat.st_mtime_ns, stat.st_size)
