"""Keeps commands that no replica could apply out of the log."""

from __future__ import annotations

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

_EITHER: frozenset[type[Any]] = frozenset({RegisterSession, Checkpoint, SetVersion, LowerVersion, MigrateRows})
_BY_KIND: dict[str, frozenset[type[Any]]] = {
    "control": _EITHER | frozenset(typing.get_args(ControlCommand)),
    "shard": _EITHER | frozenset(typing.get_args(ShardCommand)),
    "audit": _EITHER | frozenset(typing.get_args(TrailCommand)),
}
_NO_NUMBERS = frozenset({str, bytes, bool, types.NoneType, Ellipsis})


def check_proposal(group: GroupId, payload: bytes) -> None:
    """Checks that another node's proposal may go into a group's log, while it can still be refused.

    What is in the log must be carried out by every replica, and what cannot be (bytes that are no command, a command of
    another kind of group, numbers no database holds) would end the group on all of them at once. What a command may
    or may not do is not judged here: that depends on the state it meets.

    Raises InvalidArgument, VersionRefused.
    """
    if len(payload) > COMMAND_BYTES_MAX:
        raise InvalidArgument("meta.command_too_large", f"a command must be at most {COMMAND_BYTES_MAX} bytes")
    try:
        envelope = decode_envelope(payload)
    except (Corrupt, ValueError) as error:
        raise InvalidArgument("meta.command_malformed", f"the proposal is not a valid command: {error}") from error
    check_envelope(group, envelope)


def check_envelope(group: GroupId, envelope: Envelope) -> None:
    """Does `check_proposal` for the sender of a batch, who has the command decoded."""
    if not 0 < envelope.version <= NEWEST:
        raise VersionRefused(
            "meta.command_version", f"unsupported command version {envelope.version} (newest supported: {NEWEST})"
        )
    command = envelope.command
    if type(command) not in _BY_KIND[group_kind(group)] or (group == AUDIT_GROUP and envelope.once is not None):
        raise InvalidArgument("meta.wrong_group", f"{type(command).__name__} is not a valid command for group {group}")
    if isinstance(command, SetVersion) and command.version > NEWEST:
        raise VersionRefused("meta.version_newer", f"unsupported version {command.version} (supported: 1 to {NEWEST})")
    if not (_storable(envelope) and envelope.session > 0 and envelope.lowest <= envelope.sequence):
        raise InvalidArgument("meta.command_malformed", f"{type(command).__name__} contains invalid numbers")


def _storable(value: Any) -> bool:
    """Whether a database can hold every number in it."""
    if isinstance(value, int):
        return INTEGER_MIN <= value <= INTEGER_MAX
    parts = value if isinstance(value, tuple) else [getattr(value, name) for name in _numbered(value.__class__)]
    for part in parts:  # noqa: SIM110 - a loop takes half the time, and every commit pays it
        if not _storable(part):
            return False
    return True


@functools.cache
def _numbered(kind: type[Any]) -> tuple[str, ...]:
    """The fields of a type that may hold numbers: looked up once, as most fields are text and bytes."""
    if not dataclasses.is_dataclass(kind):
        return ()
    hints = typing.get_type_hints(kind)
    return tuple(field.name for field in dataclasses.fields(kind) if _may_hold_numbers(hints[field.name]))


def _may_hold_numbers(hint: Any) -> bool:
    hint = getattr(hint, "__supertype__", hint)
    if hint in _NO_NUMBERS or (isinstance(hint, type) and issubclass(hint, Enum)):
        return False
    if isinstance(hint, type) and dataclasses.is_dataclass(hint):
        return bool(_numbered(hint))
    inner = typing.get_args(hint)
    return any(map(_may_hold_numbers, inner)) if inner else True
