"""Tracks this node's recovery epoch, which counts and identifies the cluster's recoveries from quorum loss.

Every Raft message between nodes carries the sender's epoch. A message with an older epoch is refused. A newer epoch
means that the cluster was recovered without this node. The node is then *fenced*: it stops, and refuses to start again.
There are two exceptions. A new or wiped node with no replicas adopts the newer epoch. A node that has stored the
recovery instructions (`RecoveryOrder`) for that epoch executes them.

The state is kept in this file:

    data_dir/recovery.json   {"format": 1, "epoch": N, "fenced_by": N, "order": {...} or null, "done": {...} or null}

`dwd rejoin` sets the replicas of a fenced node aside, and allows it to start again (`dwd.node.set_aside`). A node
that was fenced by a restore does so by itself (`dwd.node.metadata_copy.late_mirror`).

Invariant: the epoch never decreases, and is durable before any message carries it.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable
from enum import Enum
from pathlib import Path
from typing import Any

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, Corrupt, SafetyRefused, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, hex_id
from dwd.raft.quorum_loss.plan import EPOCH_CHANCE_BITS, RESTORE_DISTANCE_MAX, RecoveryOrder, decode_order, encode_order
from dwd.runtime.files import Files
from dwd.runtime.observability.metrics import Audience, counter

FORMAT = 1
TELL_SECONDS = 60.0
"""The minimum interval between log lines about the same peer."""
PEERS_MAX = 10_000
REFUSED = counter(
    "dwd.raft.epoch_refused",
    "Frames and calls rejected because of a recovery epoch mismatch",
    "{frame}",
    labels=("peer",),
    needed_by=Audience.ON_CALL,
)
_log = structlog.get_logger("dwd.raft")


class EpochAction(Enum):
    """What to do with a message, given its recovery epoch."""

    ACCEPT = "accept"
    REFUSE_OLD = "refuse_old"
    """The sender's epoch is outdated, and it must be told so."""
    REFUSE = "refuse"


@frozen
class Record:
    """The contents of recovery.json."""

    epoch: int = 0
    fenced_by: int = 0
    """The epoch of the recovery that excluded this node, or 0 if it is not fenced."""
    order: RecoveryOrder | None = None
    """The recovery instructions that are stored but not yet executed."""
    done: RecoveryOrder | None = None
    """The last recovery instructions that this node executed."""


class Epochs:
    """Stores a node's recovery epoch, and checks peers against it."""

    def __init__(self, files: Files, path: Path, clock: Clock) -> None:
        """Loads the record at `path`. Raises Corrupt or VersionRefused."""
        self._files = files
        self._path = path
        self._clock = clock
        self._record = _load(files, path)
        self._lock = asyncio.Lock()
        self._logged_at: dict[NodeId, float] = {}
        self._has_replicas: Callable[[], bool] = lambda: True
        self._execute_order: Callable[[], Awaitable[None]] = _skip_order
        self._on_fenced: Callable[[BaseException], None] = _ignore_fence

    def set_callbacks(
        self,
        *,
        holds: Callable[[], bool],
        obey: Callable[[], Awaitable[None]],
        on_fenced: Callable[[BaseException], None],
    ) -> None:
        """Sets the callbacks. Call it before this node starts its Raft groups.

        `holds` returns whether this node has replicas, and `obey` executes the stored recovery instructions.
        `on_fenced` is called once if the node must stop.
        """
        self._has_replicas, self._execute_order, self._on_fenced = holds, obey, on_fenced

    @property
    def current(self) -> int:
        return self._record.epoch

    @property
    def pending_order(self) -> RecoveryOrder | None:
        return self._record.order

    @property
    def last_executed_order(self) -> RecoveryOrder | None:
        return self._record.done

    @property
    def fenced_by(self) -> int:
        """The epoch of the recovery that excluded this node, or 0 if it is not fenced."""
        return self._record.fenced_by

    @property
    def is_fenced_by_restore(self) -> bool:
        """Whether a node that was restored without this one has fenced it, rather than a recovery from quorum loss."""
        return 0 < self._record.fenced_by - self._record.epoch <= RESTORE_DISTANCE_MAX

    async def lift_fence(self) -> None:
        """Adopts the epoch that fenced this node. Call it only once the node has no replicas in use."""
        await self._save(Record(epoch=max(self._record.epoch, self._record.fenced_by)))

    def require_unfenced(self) -> None:
        """Raises SafetyRefused if this node is fenced."""
        if self._record.fenced_by:
            raise make_fenced_error(self._record.epoch, self._record.fenced_by, self._path)

    async def check_peer_epoch(self, peer: NodeId, epoch: int) -> EpochAction:
        """Decides what to do with a message from `peer` that carries `epoch`. A later epoch may fence this node."""
        if epoch == self._record.epoch:
            return EpochAction.ACCEPT
        return await self._handle_mismatch(peer, epoch)

    async def _handle_mismatch(self, peer: NodeId, epoch: int) -> EpochAction:
        async with self._lock:
            record = self._record
            if epoch == record.epoch:
                return EpochAction.ACCEPT
            if epoch < record.epoch:
                advice = "run `dwd rejoin` on it" if record.epoch - epoch > RESTORE_DISTANCE_MAX else "it will rejoin"
                self._log_refusal(peer, epoch, f"rejected a node from an older recovery epoch: {advice}")
                return EpochAction.REFUSE_OLD
            if record.order is None or record.order.epoch != epoch:
                if self._has_replicas():
                    await self._fence(peer, epoch)
                    return EpochAction.REFUSE
                await self._save(Record(epoch=epoch))
                _log.info("recovery epoch adopted", epoch=epoch_name(epoch), peer=hex_id(peer))
                return EpochAction.ACCEPT
        await self._execute_order()
        return EpochAction.ACCEPT if epoch == self._record.epoch else EpochAction.REFUSE

    async def store_order(self, order: RecoveryOrder) -> None:
        """Stores recovery instructions durably. Raises Conflict if their plan starts from a different epoch."""
        async with self._lock:
            record = self._record
            if record.epoch == order.epoch:
                return
            if record.epoch != order.plan.epoch:
                raise Conflict(
                    "recover.epoch_changed",
                    (
                        f"this node is at recovery epoch {epoch_name(record.epoch)}, but the plan expects "
                        f"{epoch_name(order.plan.epoch)}"
                    ),
                    hint="run `dwctl cluster recover plan` to create a new plan",
                )
            await self._save(Record(epoch=record.epoch, order=order, done=record.done))

    async def commit(self, order: RecoveryOrder) -> None:
        """Records that the recovery instructions were executed, and adopts their epoch."""
        async with self._lock:
            if self._record.epoch < order.epoch:
                await self._save(Record(epoch=order.epoch, done=order))

    async def _fence(self, peer: NodeId, epoch: int) -> None:
        self._log_refusal(peer, epoch, "the cluster was recovered without this node")
        if not self._record.fenced_by:
            record = self._record
            await self._save(Record(epoch=record.epoch, fenced_by=epoch, order=record.order, done=record.done))
            error = make_fenced_error(record.epoch, epoch, self._path)
            if not self.is_fenced_by_restore:
                _log.critical("this node is fenced", error=error.message, hint=error.hint)
            self._on_fenced(error)

    async def _save(self, record: Record) -> None:
        content = json.dumps(_encode_record(record), indent=1).encode() + b"\n"
        await asyncio.to_thread(self._files.write_durably, self._path, content)
        self._record = record

    def _log_refusal(self, peer: NodeId, epoch: int, message: str) -> None:
        """Counts a refusal, and logs it at most once a minute per peer."""
        REFUSED.add(1, peer=hex_id(peer))
        now = self._clock.monotonic()
        if now - self._logged_at.get(peer, float("-inf")) >= TELL_SECONDS:
            if len(self._logged_at) >= PEERS_MAX:
                self._logged_at.clear()
            self._logged_at[peer] = now
            own = epoch_name(self._record.epoch)
            _log.warning(
                message,
                peer=hex_id(peer),
                its_epoch=epoch_name(epoch),
                epoch=own,
                hint="see `dwctl cluster recover history`",
            )


def epoch_name(epoch: int) -> str:
    """Formats an epoch as its recovery count and its random part in hex."""
    return f"{epoch >> EPOCH_CHANCE_BITS}.{epoch & ((1 << EPOCH_CHANCE_BITS) - 1):08x}" if epoch else "0"


def make_fenced_error(own: int, by: int, path: Path) -> SafetyRefused:
    return SafetyRefused(
        "node.fenced",
        (
            "the cluster lost quorum and was recovered without this node (cluster recovery epoch "
            f"{epoch_name(by)}, local epoch {epoch_name(own)}); local data may have diverged from the cluster"
        ),
        hint=(
            f"run `dwd rejoin`, then start dwd. That sets the replicas in {path.parent} aside and keeps the fragments. "
            "Do not empty the directory: it may have the last copy of a shard"
        ),
    )


async def _skip_order() -> None:
    """Does nothing. It is the `obey` callback until `Epochs.set_callbacks` is called.

    Until then, this node has not started its Raft groups, so no recovery can run.
    """


def _ignore_fence(error: BaseException) -> None:
    """Does nothing. It is the `on_fenced` callback until `Epochs.set_callbacks` is called.

    A node that is fenced during that time still refuses to restart, because recovery.json records the fencing.
    """
    del error


def _encode_record(record: Record) -> dict[str, Any]:
    def to_json(order: RecoveryOrder | None) -> Any:
        return None if order is None else json.loads(encode_order(order))

    return {
        "format": FORMAT,
        "epoch": record.epoch,
        "fenced_by": record.fenced_by,
        "order": to_json(record.order),
        "done": to_json(record.done),
    }


def _load(files: Files, path: Path) -> Record:
    if not files.exists(path):
        return Record()
    try:
        document = json.loads(files.read(path))
        form = document["format"]
        if form != FORMAT:
            raise VersionRefused("raft.recovery_format", f"{path} has format {form}, but this dwd supports {FORMAT}")
        orders = {
            name: decode_order(json.dumps(document[name]).encode()) if document[name] is not None else None
            for name in ("order", "done")
        }
        return Record(epoch=int(document["epoch"]), fenced_by=int(document["fenced_by"]), **orders)
    except (ValueError, KeyError, TypeError) as error:
        raise Corrupt("raft.recovery_record", f"{path} cannot be read", hint="restore it from a copy") from error
