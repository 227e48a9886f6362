"""Applies batches of decoded commands to one Raft group's database.

Invariants:
* The effect of a log entry depends only on the entry and the database, never on how the entries were batched.
* A command is fully validated before its first write. A refusal after a write is an InvariantViolation, which stops the
  replica. A command meant for another kind of group is an InvariantViolation too.
* A command's behavior never depends on the binary, only on the group's active version. That is the schema version that
  the group's log has activated (dwd.meta.core.versions). A command from a later version is refused before it can touch
  a missing table (dwd.meta.core.command_versions).
* A repeated command is never executed again. It gets the result stored in its client session (dwd.meta.core.sessions).
* The error messages of refused commands must never change. Sessions store them, so replicas with different wording
  would have different state hashes. dwd.meta.core.stored_texts rewords them for display.
* A shard that was closed by a split or merge changes no row, not even in its session table. The shards that replaced it
  have inherited its sessions, and answer repeated commands. Only ReopenShard is exempt, and it uses no session.
"""

from collections.abc import Callable
from typing import Protocol

from dwd.base.errors import Conflict, DwError, InvariantViolation
from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.notifications import RequestOrigin
from dwd.meta.core import idempotency as answers
from dwd.meta.core import versioning
from dwd.meta.core.audit import apply as trail_apply
from dwd.meta.core.audit.commands import TrailCommand
from dwd.meta.core.command_versions import needed_version, version_needed_error
from dwd.meta.core.control import apply as control_apply
from dwd.meta.core.control import jobs
from dwd.meta.core.control.commands import ControlCommand
from dwd.meta.core.control.state import Control, Part
from dwd.meta.core.fencing import Fence
from dwd.meta.core.idempotency import Once
from dwd.meta.core.migrations.commands import LowerVersion, MigrateRows, MigrationCommand, SetVersion
from dwd.meta.core.outcome import FATAL, Outcome, decode_outcome, encode_outcome
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.sessions import Sessions
from dwd.meta.core.shard import apply as shard_apply
from dwd.meta.core.shard import fences
from dwd.meta.core.shard.commands import ExpireVersions, ShardCommand
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.resharding.commands import ReopenShard
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.trash.drop import thin_crowded_keys
from dwd.meta.core.tx import At, Tx
from dwd.meta.core.versions import KNOWN, Versions

_VERSION_COMMANDS = (SetVersion, LowerVersion, MigrateRows)


@frozen
class RegisterSession:
    """Registers a client session with a group. It must be the session's first command.

    Its envelope's `sequence` and `lowest` are not sequence numbers. They hold a log index that had been applied when
    the session ID was chosen, or 0.
    """


@frozen
class Checkpoint:
    """Makes every replica hash its state as of the preceding entry. `definition` selects how it is hashed."""

    definition: int


Command = ControlCommand | ShardCommand | TrailCommand | RegisterSession | Checkpoint | SetVersion | MigrationCommand
Upgraded = Callable[[int], None]
"""A callback that receives the new active version after the tables have been migrated."""
Record = Callable[[int], None]
"""A callback that hashes the state for a checkpoint, after all rows have been flushed.

It receives `Checkpoint.definition`, which selects how the state is hashed.
"""


@fast_dataclass
class Envelope:
    """A command with the session that sent it.

    `lowest` is the session's lowest unanswered sequence number. `version` is the minimum group version that fully
    supports the command. In a group below that version, every binary refuses the command. That includes an older binary
    that would otherwise ignore the parts that it does not know.
    """

    session: int
    sequence: int
    lowest: int
    version: int
    command: Command
    fence: Fence | None = None
    """The fencing token (job ID and lease epoch) of the background job that sent the command, if any."""
    once: Once | None = None
    """The idempotency key, if the client may repeat the request as a new command."""
    origin: RequestOrigin | None = None
    """The client request that caused the change. It is set for buckets that have notification rules."""
    trash: int = 0
    """The creation timestamp of the command's bucket, if the versions that it removes go to the trash."""


class Commands(Protocol):
    """Applies the commands of one kind of group."""

    def apply(self, command: Command, at: At) -> Receipt:
        """Applies the command, or raises DwError to reject it."""
        ...

    def is_closed(self) -> bool:
        """Returns whether the group has handed its rows over to other groups, after which no row may change."""
        ...

    def check_fence(self, fence: Fence) -> None:
        """Raises Conflict job.fenced if the job lease is outdated."""
        ...

    def keep_fence(self, fence: Fence) -> None:
        """Records a lease that passed `check_fence`, after its command was applied or rejected."""
        ...

    def flush(self) -> None:
        """Writes the accumulated changes at the end of a batch."""
        ...

    def reload(self) -> None:
        """Discards cached state after a migration has changed the tables. `flush` was called before."""
        ...


class ControlCommands:
    def __init__(self, tx: Tx) -> None:
        self.control = Control(tx)
        self._fence: Fence | None = None
        """The current command's job lease, from `check_fence` until `keep_fence`. Events are attributed to its job."""

    def apply(self, command: Command, at: At) -> Receipt:
        if not isinstance(command, ControlCommand):
            raise InvariantViolation(f"{type(command).__name__} is not a control group command")
        return control_apply.apply(self.control, command, at, self._fence)

    def is_closed(self) -> bool:
        return False

    def check_fence(self, fence: Fence) -> None:
        jobs.check_fence(self.control, fence)
        self._fence = fence

    def keep_fence(self, fence: Fence) -> None:  # noqa: ARG002 - the job's own row says it already
        """Clears the current lease. There is nothing to store, because the job's row holds its epoch."""
        self._fence = None

    def flush(self) -> None:
        self.control.flush()

    def reload(self) -> None:
        """Marks every part of the control group as changed, so that readers drop their caches."""
        self.control.touched.update(Part)


class ShardCommands:
    def __init__(self, tx: Tx) -> None:
        self.shard = Shard(tx)

    def apply(self, command: Command, at: At) -> Receipt:
        if not isinstance(command, ShardCommand):
            raise InvariantViolation(f"{type(command).__name__} is not a shard command")
        trash = self.shard.trash
        trash.command, trash.created = command, at.trash
        receipt = shard_apply.apply(self.shard, command, at)
        if trash.crowded:
            thin_crowded_keys(self.shard, at)
        if self.shard.history.touched:
            self.shard.history.record(at)
        if self.shard.outbox.changes:
            self.shard.outbox.record(at, by_lifecycle=isinstance(command, ExpireVersions))
        return receipt

    def is_closed(self) -> bool:
        return self.shard.is_closed()

    def check_fence(self, fence: Fence) -> None:
        fences.check(self.shard, fence)

    def keep_fence(self, fence: Fence) -> None:
        """Stores the job's lease epoch, so that the shard rejects commands sent under the job's earlier leases."""
        fences.store_fence(self.shard, fence)

    def flush(self) -> None:
        self.shard.flush()

    def reload(self) -> None:
        """Discards the shard's cached state after a migration."""
        self.shard = Shard(self.shard.tx)


class AuditCommands:
    """Applies the audit log's commands.

    No job sends them, so there is no job lease to check. Each command writes its changes immediately, so there is
    nothing to flush.
    """

    def __init__(self, tx: Tx) -> None:
        self._tx = tx

    def apply(self, command: Command, at: At) -> Receipt:
        if not isinstance(command, TrailCommand):
            raise InvariantViolation(f"{type(command).__name__} is not an audit log command")
        return trail_apply.apply(self._tx, command, at)

    def is_closed(self) -> bool:
        return False

    def check_fence(self, fence: Fence) -> None: ...

    def keep_fence(self, fence: Fence) -> None: ...

    def flush(self) -> None: ...

    def reload(self) -> None: ...


class Engine:
    """One group's state machine, independent of its database file."""

    def __init__(
        self, tx: Tx, commands: Commands, record: Record, upgraded: Upgraded, *, versions: Versions = KNOWN
    ) -> None:
        self._tx = tx
        self._commands = commands
        self._record = record
        self._upgraded = upgraded
        self._versions = versions
        self.version: int = (tx.row("SELECT version FROM position") or (versions.oldest,))[0]
        """The group's active version. Version-dependent behavior must branch only on this."""
        self._sessions = Sessions()
        self._sessions.load(tx)

    def apply(self, envelope: Envelope, at: At) -> Outcome:
        """Applies a command at most once, and returns its receipt or error. Only FATAL errors are raised."""
        if isinstance(envelope.command, ReopenShard):
            return self._check_version(envelope) or self._run_command(envelope.command, at)
        refusal = bounds.make_closed_error() if self._commands.is_closed() else self._check_version(envelope)
        return self._apply_in_session(envelope, at) if refusal is None else refusal

    def _apply_in_session(self, envelope: Envelope, at: At) -> Outcome:
        if isinstance(envelope.command, RegisterSession):
            try:
                self._sessions.register(envelope.session, at.index, known=envelope.lowest)
            except DwError as error:
                return error
            return Receipt(index=at.index, stamp=at.stamp)
        try:
            remembered = self._sessions.find_outcome(envelope.session, envelope.sequence, envelope.lowest, at.index)
        except DwError as error:
            return error
        if remembered is not None:
            return decode_outcome(remembered)
        outcome = self._execute_idempotently(envelope, at)
        self._sessions.store_outcome(envelope.session, envelope.sequence, encode_outcome(outcome))
        return outcome

    def flush(self) -> None:
        """Writes the accumulated changes and sessions at the end of a batch."""
        self._commands.flush()
        self._sessions.flush(self._tx)

    def _check_version(self, envelope: Envelope) -> Conflict | None:
        """Returns an error if the command needs a later group version.

        This error is not stored in the session, so its wording may change between releases.
        """
        needed = max(envelope.version, needed_version(envelope.command))
        if envelope.version > 0 and needed <= self.version:
            return None
        return version_needed_error(type(envelope.command).__name__, needed)

    def _execute_idempotently(self, envelope: Envelope, at: At) -> Outcome:
        once = envelope.once
        if once is None or self.version < answers.VERSION:
            return self._execute(envelope, at)
        answered = answers.find_outcome(self._tx, once, at)
        if answered is not None:
            return answered
        outcome = self._execute(envelope, at)
        answers.store_outcome(self._tx, once, outcome, at)
        return outcome

    def _execute(self, envelope: Envelope, at: At) -> Outcome:
        if envelope.fence is None:
            return self._run_command(envelope.command, at)
        try:
            self._commands.check_fence(envelope.fence)
        except FATAL:
            raise
        except DwError as error:
            return error
        outcome = self._run_command(envelope.command, at)
        self._commands.keep_fence(envelope.fence)
        return outcome

    def _run_command(self, command: Command, at: At) -> Outcome:
        if isinstance(command, Checkpoint):
            self.flush()
            self._record(command.definition)
            return Receipt(index=at.index, stamp=at.stamp)
        if isinstance(command, _VERSION_COMMANDS):
            return self._migrate(command, at)
        before = self._tx.changes()
        try:
            return self._commands.apply(command, at)
        except FATAL:
            raise
        except DwError as error:
            if self._tx.changes() != before:
                raise InvariantViolation(f"{type(command).__name__} was refused after its first write") from error
            return error

    def _migrate(self, command: SetVersion | MigrationCommand, at: At) -> Outcome:
        """Applies a version or migration command. It changes tables directly, so caches are flushed and reloaded."""
        self.flush()
        try:
            receipt, version = versioning.apply(self._tx, self._versions, self.version, command, at)
        except FATAL:
            raise
        except DwError as error:
            return error
        self._commands.reload()
        if version != self.version:
            self.version = version
            self._upgraded(version)
        return receipt
