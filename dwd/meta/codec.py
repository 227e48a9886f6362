"""Converts between the dataclasses of dwd.meta.core and their protobuf messages, with one `Plan` per type.

A dataclass and its message have the same name and the same field names. A plan is built on first use and rejects any
mismatch. A test builds all plans. NewTypes are plain on the wire, tuples are repeated fields, and `X | None` is an
optional field.
"""

import dataclasses
import types
import typing
from collections.abc import Callable
from enum import IntEnum
from operator import attrgetter
from typing import Any, NamedTuple

from google.protobuf.message import DecodeError, Message

from dwd.base.errors import Corrupt, InvariantViolation, VersionRefused
from dwd.base.limits import COMMAND_BYTES_MAX
from dwd.base.notifications import RequestOrigin
from dwd.meta.core.apply import Checkpoint, Command, Envelope, RegisterSession
from dwd.meta.core.audit import commands as trail_commands
from dwd.meta.core.control import commands as control_commands
from dwd.meta.core.control import queries as control_queries
from dwd.meta.core.control.events import commands as event_commands
from dwd.meta.core.control.records import commands as record_commands
from dwd.meta.core.control.replication import commands as federation_commands
from dwd.meta.core.control.settings import commands as setting_commands
from dwd.meta.core.control.slo_counters import commands as tally_commands
from dwd.meta.core.fencing import Fence
from dwd.meta.core.idempotency import Once
from dwd.meta.core.migrations import commands as migration_commands
from dwd.meta.core.query import Query, ShardQuery, StaleQuery
from dwd.meta.core.shard import commands as shard_commands
from dwd.meta.core.shard import queries as shard_queries
from dwd.meta.core.shard.bundles import commands as bundle_commands
from dwd.meta.core.shard.changelog import commands as history_commands
from dwd.meta.core.shard.column_scan import queries as scanning_queries
from dwd.meta.core.shard.outbox import commands as outbox_commands
from dwd.meta.core.shard.replication import conflict_commands
from dwd.meta.core.shard.replication import queries as shared_queries
from dwd.meta.core.shard.resharding import commands as resharding_commands
from dwd.meta.core.shard.restore import commands as placing_commands
from dwd.meta.core.shard.strong import commands as strong_commands
from dwd.meta.core.shard.trash import commands as trash_commands
from dwd.pb.blocks.v1 import pins_pb2, rebuilds_pb2
from dwd.pb.failover.v1 import probes_pb2, trials_pb2
from dwd.pb.federation.v1 import approvals_pb2, links_pb2
from dwd.pb.geo.v1 import lending_pb2, offers_pb2, quorum_pb2, tree_pb2, voting_pb2
from dwd.pb.meta.v1 import (
    bundles_pb2,
    conflict_records_pb2,
    control_pb2,
    events_pb2,
    federation_pb2,
    history_pb2,
    iam_pb2,
    meta_pb2,
    migrations_pb2,
    outbox_pb2,
    placing_pb2,
    records_pb2,
    resharding_pb2,
    scanning_pb2,
    setting_changes_pb2,
    shard_pb2,
    shared_pb2,
    strong_pb2,
    survey_pb2,
    tallies_pb2,
    trail_pb2,
)
from dwd.pb.upgrade.v1 import stewards_pb2

Convert = Callable[[Any], Any]

_MESSAGES = (
    conflict_records_pb2,
    control_pb2,
    events_pb2,
    federation_pb2,
    history_pb2,
    iam_pb2,
    lending_pb2,
    links_pb2,
    approvals_pb2,
    meta_pb2,
    migrations_pb2,
    offers_pb2,
    outbox_pb2,
    quorum_pb2,
    probes_pb2,
    trials_pb2,
    pins_pb2,
    placing_pb2,
    rebuilds_pb2,
    bundles_pb2,
    records_pb2,
    setting_changes_pb2,
    resharding_pb2,
    scanning_pb2,
    shard_pb2,
    shared_pb2,
    stewards_pb2,
    strong_pb2,
    survey_pb2,
    tallies_pb2,
    trail_pb2,
    tree_pb2,
    voting_pb2,
)
"""The protobuf modules in which messages are looked up by name."""


class _Field(NamedTuple):
    name: str
    to_wire: Convert | None
    """The encoder, or None if the value needs no conversion."""
    from_wire: Convert | None
    optional: bool


class Plan:
    """Converts one dataclass to and from its protobuf message."""

    def __init__(self, kind: type[Any], message: type[Message]) -> None:
        self.kind = kind
        self.message = message
        hints = typing.get_type_hints(kind)
        names = [field.name for field in dataclasses.fields(kind)]
        wire = {field.name for field in message.DESCRIPTOR.fields}
        if set(names) != wire:
            raise InvariantViolation(f"{kind.__name__} and its message differ in {sorted(set(names) ^ wire)}")
        fields = tuple(_plan_field(name, hints[name]) for name in names)
        self._names = tuple(names)
        self._get: Callable[[Any], tuple[Any, ...]] = (
            attrgetter(*names) if len(names) > 1 else _make_tuple_getter(names)
        )
        self._to_wire = tuple((field.name, field.to_wire) for field in fields if field.to_wire is not None)
        self._from_wire = tuple(
            (field.name, field.from_wire) for field in fields if field.from_wire is not None and not field.optional
        )
        self._optional = tuple((field.name, field.from_wire) for field in fields if field.optional)
        self._empty: Any = None

    def to_wire(self, value: Any) -> dict[str, Any]:
        """Returns the message's fields as a dict. Protobuf builds nested messages faster from dicts.

        Protobuf leaves a field unset if its value is None.
        """
        fields = dict(zip(self._names, self._get(value), strict=True))
        for name, convert in self._to_wire:
            if (item := fields[name]) is not None:
                fields[name] = convert(item)
        return fields

    def from_wire_nested(self, message: Message) -> Any:
        """Decodes a nested message. Empty messages are common, so they all decode to one shared, immutable instance."""
        if message.ByteSize():
            return self.from_wire(message)
        if self._empty is None:
            self._empty = self.from_wire(message)
        return self._empty

    def from_wire(self, message: Message) -> Any:
        arguments = dict(zip(self._names, self._get(message), strict=True))
        for name, convert in self._from_wire:
            arguments[name] = convert(arguments[name])
        for name, convert_present in self._optional:
            if not message.HasField(name):
                arguments[name] = None
            elif convert_present is not None:
                arguments[name] = convert_present(arguments[name])
        return self.kind(**arguments)


def _make_tuple_getter(names: list[str]) -> Callable[[Any], tuple[Any, ...]]:
    """Returns a getter like `attrgetter`, except that it returns a tuple even for a single name."""
    return lambda value: tuple(getattr(value, name) for name in names)


_plans: dict[type[Any], Plan] = {}


def plan_of(kind: type[Any]) -> Plan:
    """Returns the cached `Plan` that converts a dataclass to and from its protobuf message.

    Raises InvariantViolation if the message is missing or has different fields.
    """
    plan = _plans.get(kind)
    if plan is None:
        messages = [getattr(module, kind.__name__) for module in _MESSAGES if hasattr(module, kind.__name__)]
        if len(messages) != 1:
            raise InvariantViolation(f"{len(messages)} messages stand for {kind.__name__}")
        plan = _plans[kind] = Plan(kind, messages[0])
    return plan


def _plan_field(name: str, hint: Any) -> _Field:
    origin = typing.get_origin(hint)
    if origin is tuple:
        to_wire, from_wire = _choose_converters(typing.get_args(hint)[0])
        return _Field(name, _make_list_encoder(to_wire), _make_tuple_decoder(from_wire), optional=False)
    if origin in (types.UnionType, typing.Union):
        (inner,) = (part for part in typing.get_args(hint) if part is not types.NoneType)
        return _Field(name, *_choose_converters(inner), optional=True)
    return _Field(name, *_choose_converters(hint), optional=False)


def _choose_converters(hint: Any) -> tuple[Convert | None, Convert | None]:
    if dataclasses.is_dataclass(hint) and isinstance(hint, type):
        plan = plan_of(hint)
        return plan.to_wire, plan.from_wire_nested
    if isinstance(hint, type) and issubclass(hint, IntEnum):
        return int, _make_enum_decoder(hint)
    return None, None


def _make_enum_decoder(kind: type[IntEnum]) -> Convert:
    members = {member.value: member for member in kind}

    def convert(value: int) -> IntEnum:
        try:
            return members[value]
        except KeyError as error:
            raise VersionRefused(
                "meta.enum_unknown", f"{value} is not a {kind.__name__} value known to this daemon"
            ) from error

    return convert


def _make_list_encoder(convert: Convert | None) -> Convert | None:
    return None if convert is None else lambda values: list(map(convert, values))


def _make_tuple_decoder(convert: Convert | None) -> Convert:
    return tuple if convert is None else lambda values: tuple(map(convert, values))


class _Union:
    """Encodes several types as one oneof of `message`. Each case is named after its type, in snake case."""

    def __init__(self, message: type[Message], oneof: str, kinds: tuple[type[Any], ...]) -> None:
        self._message = message
        self._oneof = oneof
        fields = message.DESCRIPTOR.oneofs_by_name[oneof].fields
        cases = {field.message_type.name: field.name for field in fields if field.message_type is not None}
        if set(cases) != {kind.__name__ for kind in kinds}:
            raise InvariantViolation(f"{oneof} and its types differ in {set(cases) ^ {k.__name__ for k in kinds}}")
        self.case_of = {kind: cases[kind.__name__] for kind in kinds}
        self._kind_of = {case: kind for kind, case in self.case_of.items()}

    def encode(self, value: Any, **others: Any) -> bytes:
        case = self.case_of.get(type(value))
        if case is None:
            raise InvariantViolation(f"{type(value).__name__} is not a valid {self._oneof}")
        wire = plan_of(type(value)).to_wire(value)
        return self._message(**others, **{case: wire}).SerializeToString()

    def parse(self, encoded: bytes) -> tuple[Any, Any]:
        """Returns the parsed message and its value. Raises Corrupt, or VersionRefused for an unknown case."""
        message = self._message()
        try:
            message.ParseFromString(encoded)
        except DecodeError as error:
            raise Corrupt("meta.message_malformed", f"cannot decode the {self._oneof}") from error
        case = message.WhichOneof(self._oneof)
        if case is None:
            raise VersionRefused("meta.unknown_kind", f"this daemon does not support this type of {self._oneof}")
        return message, plan_of(self._kind_of[case]).from_wire(getattr(message, case))


def _find_query_types(*modules: types.ModuleType) -> tuple[type[Any], ...]:
    return tuple(
        value
        for module in modules
        for value in vars(module).values()
        if isinstance(value, type) and issubclass(value, Query) and value not in {Query, ShardQuery, StaleQuery}
    )


def reply_type_of(kind: type[Any]) -> type[Any]:
    """Returns the reply type that a query or inter-region request declares in its generic base class."""
    reply_type: type[Any] = typing.get_args(kind.__orig_bases__[0])[0]
    return reply_type


_QUERIES = _find_query_types(
    control_queries,
    record_commands,
    tally_commands,
    event_commands,
    shard_queries,
    shard_commands,
    conflict_commands,
    shared_queries,
    setting_commands,
    strong_commands,
    history_commands,
    placing_commands,
    bundle_commands,
    resharding_commands,
    scanning_queries,
    federation_commands,
    trail_commands,
    migration_commands,
    outbox_commands,
    trash_commands,
)
_COMMANDS: tuple[type[Any], ...] = (
    RegisterSession,
    Checkpoint,
    migration_commands.SetVersion,
    *typing.get_args(migration_commands.MigrationCommand),
    *typing.get_args(control_commands.ControlCommand),
    *typing.get_args(shard_commands.ShardCommand),
    *typing.get_args(trail_commands.TrailCommand),
)
_fence_plan = plan_of(Fence)
_origin_plan = plan_of(RequestOrigin)
_once_plan = plan_of(Once)
_commands = _Union(meta_pb2.Envelope, "command", _COMMANDS)
_questions = _Union(meta_pb2.Question, "question", _QUERIES)
_answers = _Union(meta_pb2.Answer, "answer", tuple(dict.fromkeys(reply_type_of(kind) for kind in _QUERIES)))


def encode_envelope(envelope: Envelope) -> bytes:
    """Encodes a command for the log. Raises InvariantViolation above COMMAND_BYTES_MAX; callers must bound its size."""
    fence, once = envelope.fence, envelope.once
    encoded = _commands.encode(
        envelope.command,
        session=envelope.session,
        sequence=envelope.sequence,
        lowest=envelope.lowest,
        version=envelope.version,
        fence=None if fence is None else _fence_plan.to_wire(fence),
        once=None if once is None else _once_plan.to_wire(once),
        origin=None if envelope.origin is None else _origin_plan.to_wire(envelope.origin),
        trash=envelope.trash,
    )
    if len(encoded) > COMMAND_BYTES_MAX:
        raise InvariantViolation(f"{type(envelope.command).__name__} is too large ({len(encoded)} bytes)")
    return encoded


def decode_envelope(encoded: bytes) -> Envelope:
    """Decodes a command from the log. Raises Corrupt or VersionRefused."""
    message, command = _commands.parse(encoded)
    typed_command: Command = command
    return Envelope(
        session=message.session,
        sequence=message.sequence,
        lowest=message.lowest,
        version=message.version,
        command=typed_command,
        fence=_fence_plan.from_wire(message.fence) if message.HasField("fence") else None,
        once=_once_plan.from_wire(message.once) if message.HasField("once") else None,
        origin=_origin_plan.from_wire(message.origin) if message.HasField("origin") else None,
        trash=message.trash,
    )


def encode_question(query: Query[Any]) -> bytes:
    return _questions.encode(query)


def decode_question(encoded: bytes) -> Query[Any]:
    """Decodes a query. Raises Corrupt or VersionRefused."""
    query: Query[Any] = _questions.parse(encoded)[1]
    return query


def encode_answer(answer: object) -> bytes:
    return _answers.encode(answer)


def decode_answer(encoded: bytes) -> Any:
    """Decodes a query's result. Raises Corrupt or VersionRefused."""
    return _answers.parse(encoded)[1]


def encode_value(value: object) -> bytes:
    """Encodes a dataclass as the protobuf message of the same name."""
    plan = plan_of(type(value))
    return plan.message(**plan.to_wire(value)).SerializeToString()


def decode_value[V](kind: type[V], encoded: bytes) -> V:
    """Decodes a message into the dataclass `kind`. Raises Corrupt or VersionRefused."""
    plan = plan_of(kind)
    try:
        value: V = plan.from_wire(plan.message.FromString(encoded))
    except DecodeError as error:
        raise Corrupt("meta.message_malformed", f"cannot decode the {kind.__name__}") from error
    return value
