"""Defines dwd's exception hierarchy. A class exists only if some caller handles it differently.

Every error has a stable dotted `code`, such as "raft.not_leader". Scripts and code match on it, never on the message.
The message says what happened, and `hint` says what to do next. Neither ever holds a secret. Payment card numbers are
masked, because a message may quote an object key or a tag that contains one.

`dwd.api.s3.errors` maps errors to S3 and HTTP errors, `dwd.net.rpc.errors` to gRPC statuses, and `dwd.base.exits` to
the exit codes of dwctl.
"""

from collections.abc import Awaitable, Callable
from typing import ClassVar

from dwd.base.card_numbers import mask_card_numbers

FieldValue = str | int | float | bool


class DwError(Exception):
    """The base class of all errors that dwd raises on purpose.

    `fields` holds machine-readable details, such as IDs and limits. They are sent over gRPC together with the code.
    """

    retryable: ClassVar[bool] = False
    recheck: Callable[[], Awaitable[None]] | None = None
    """A cheap call that raises while the cause lasts. A job tries it before repeating costly work. It is not sent."""

    def __init__(self, code: str, message: str, *, hint: str = "", **fields: FieldValue) -> None:
        self.code = code
        self.message = mask_card_numbers(message)
        self.hint = mask_card_numbers(hint)
        self.fields: dict[str, FieldValue] = fields
        if isinstance(key := fields.get("key"), str):
            fields["key"] = mask_card_numbers(key)
        super().__init__(self.message)

    def __str__(self) -> str:
        return f"{self.message} ({self.code})"

    def __reduce__(self) -> tuple[object, ...]:
        return (_rebuild, (type(self), self.code, self.message, self.hint, self.fields))


class InvalidArgument(DwError):
    """The request itself is wrong; sending it again cannot help. Nothing was changed."""


class NotFound(DwError):
    """The named thing does not exist."""


class AlreadyExists(DwError):
    """The name is taken."""


class Conflict(DwError):
    """The resource was changed concurrently, or a precondition (If-Match, compare-and-swap) does not hold."""


class Unauthenticated(DwError):
    """The caller did not prove who it is."""


class PermissionDenied(DwError):
    """The caller is authenticated, but is not allowed to perform the operation."""


class SafetyRefused(DwError):
    """The operation was refused because it would endanger data or quorum.

    The message gives the reason, and the hint says how to override the refusal.
    """


class Busy(DwError):
    """A limit, which the error names, is reached. Nothing was changed; try again after a pause."""

    retryable = True


class Unavailable(DwError):
    """A peer, leader or quorum cannot be reached. Nothing was changed."""

    retryable = True


class NotLeader(Unavailable):
    """This replica is not the leader of its Raft group. `leader_node` is the leader's node ID, or 0 if unknown."""

    @property
    def leader_node(self) -> int:
        return int(self.fields.get("leader_node", 0))


class WrongShard(Unavailable):
    """The request went to a metadata shard that no longer owns the key, because shards were split or merged.

    The shard map names the key's new owner, or soon will.
    """


class OutcomeUnknown(DwError):
    """The deadline passed or the connection broke after the request was sent: it may or may not take effect.

    A retry is safe only if the request is idempotent, or has a Raft session sequence number that lets the receiver
    detect duplicates.
    """

    retryable = True


class DeadlineExceeded(DwError):
    """Time ran out before anything was sent that could change state."""

    retryable = True


class Corrupt(DwError):
    """Stored or received bytes fail their checksum or format. They are never returned to a caller."""


class StorageFailed(DwError):
    """A device or file gave an I/O error, or is missing."""


class NoSpace(StorageFailed):
    """The device has no free space beyond its reserve. Reads, deletes and repair still work."""

    retryable = True


class VersionRefused(DwError):
    """The data, peer or command has an unsupported version or belongs to another cluster."""


class InvariantViolation(DwError):
    """An invariant failed, through a bug or memory corruption. The component must report it and stop serving."""

    def __init__(self, message: str, **fields: FieldValue) -> None:
        super().__init__(
            "invariant.violated", message, hint="report this bug, and include the surrounding log lines", **fields
        )

    def __reduce__(self) -> tuple[object, ...]:
        return (_rebuild_violation, (self.message, self.fields))


def _rebuild(kind: type[DwError], code: str, message: str, hint: str, fields: dict[str, FieldValue]) -> DwError:
    return kind(code, message, hint=hint, **fields)


def _rebuild_violation(message: str, fields: dict[str, FieldValue]) -> InvariantViolation:
    return InvariantViolation(message, **fields)


KINDS: dict[str, type[DwError]] = {
    kind.__name__: kind
    for kind in (
        InvalidArgument,
        NotFound,
        AlreadyExists,
        Conflict,
        Unauthenticated,
        PermissionDenied,
        SafetyRefused,
        Busy,
        Unavailable,
        NotLeader,
        WrongShard,
        OutcomeUnknown,
        DeadlineExceeded,
        Corrupt,
        StorageFailed,
        NoSpace,
        VersionRefused,
    )
}
"""The error classes that can be sent over RPC, by wire name. An InvariantViolation is sent as a plain DwError."""
