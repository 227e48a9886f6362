"""Rejects invalid commands before they enter a Raft log, where they would stop every replica."""

import dataclasses
import functools
import types
import typing
from enum import Enum
from typing import Any

from dwd.base.errors import (
    Corrupt,
    InvalidArgument,
    VersionRefused,
)
from dwd.base.ids import AUDIT_GROUP, GroupId, group_kind
from dwd.base.limits import COMMAND_BYTES_MAX
from dwd.meta.codec import decode_envelope
from dwd.meta.core.apply import Checkpoint, Envelope, RegisterSession
from dwd.meta.core.audit.commands import TrailCommand
from dwd.meta.core.control.commands import ControlCommand
from dwd.meta.core.migrations.commands import LowerVersion, MigrateRows, SetVersion
from dwd.meta.core.shard.commands import ShardCommand
from dwd.meta.core.tx import INTEGER_MAX, INTEGER_MIN
from dwd.meta.core.versions import NEWEST

_COMMON_COMMANDS: frozenset[type[Any]] = frozenset({RegisterSession, Checkpoint, SetVersion, LowerVersion, MigrateRows})
_BY_KIND: dict[str, frozenset[type[Any]]] = {
    "control": _COMMON_COMMANDS | frozenset(typing.get_args(ControlCommand)),
    "shard": _COMMON_COMMANDS | frozenset(typing.get_args(ShardCommand)),
    "audit": _COMMON_COMMANDS | frozenset(typing.get_args(TrailCommand)),
}
_NO_NUMBERS = frozenset({str, bytes, bool, types.NoneType, Ellipsis})


def check_proposal(group: GroupId, payload: bytes) -> None:
    """Validates another node's proposal before it enters a group's log.

    Every replica must apply every log entry, so an invalid entry would stop all replicas at once. Examples are
    malformed bytes, a command for another kind of group, and integers too large for the database. Checks that depend on
    the group's state happen when the command is applied.

    Raises InvalidArgument or VersionRefused.
    """
    if len(payload) > COMMAND_BYTES_MAX:
        raise InvalidArgument("meta.command_too_large", f"a command must be at most {COMMAND_BYTES_MAX} bytes")
    try:
        envelope = decode_envelope(payload)
    except (Corrupt, ValueError) as error:
        raise InvalidArgument("meta.command_malformed", f"the proposal is not a valid command: {error}") from error
    check_envelope(group, envelope)


def check_envelope(group: GroupId, envelope: Envelope) -> None:
    """Runs the checks of `check_proposal` on an already decoded command."""
    if not 0 < envelope.version <= NEWEST:
        raise VersionRefused(
            "meta.command_version", f"unsupported command version {envelope.version} (newest supported: {NEWEST})"
        )
    command = envelope.command
    if type(command) not in _BY_KIND[group_kind(group)] or (group == AUDIT_GROUP and envelope.once is not None):
        raise InvalidArgument("meta.wrong_group", f"{type(command).__name__} is not a valid command for group {group}")
    if isinstance(command, SetVersion) and command.version > NEWEST:
        raise VersionRefused("meta.version_newer", f"unsupported version {command.version} (supported: 1 to {NEWEST})")
    if not (_is_storable(envelope) and envelope.session > 0 and envelope.lowest <= envelope.sequence):
        raise InvalidArgument("meta.command_malformed", f"{type(command).__name__} contains invalid numbers")


def _is_storable(value: Any) -> bool:
    """Returns whether every integer in the value fits in the database."""
    if isinstance(value, int):
        return INTEGER_MIN <= value <= INTEGER_MAX
    parts = value if isinstance(value, tuple) else [getattr(value, name) for name in _numeric_fields(value.__class__)]
    for part in parts:  # noqa: SIM110 - a loop takes half the time, and every commit pays it
        if not _is_storable(part):
            return False
    return True


@functools.cache
def _numeric_fields(kind: type[Any]) -> tuple[str, ...]:
    """Returns the fields of a type that may contain integers, so that the many text and bytes fields are skipped."""
    if not dataclasses.is_dataclass(kind):
        return ()
    hints = typing.get_type_hints(kind)
    return tuple(field.name for field in dataclasses.fields(kind) if _may_hold_numbers(hints[field.name]))


def _may_hold_numbers(hint: Any) -> bool:
    hint = getattr(hint, "__supertype__", hint)
    if hint in _NO_NUMBERS or (isinstance(hint, type) and issubclass(hint, Enum)):
        return False
    if isinstance(hint, type) and dataclasses.is_dataclass(hint):
        return bool(_numeric_fields(hint))
    inner = typing.get_args(hint)
    return any(map(_may_hold_numbers, inner)) if inner else True
