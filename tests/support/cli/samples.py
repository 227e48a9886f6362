"""A node that answers every call of the admin API with a sample, made from the description of the reply.

So every verb can run without a cluster, and without an answer written for it. A field's sample follows from its name
and type. Where a verb needs more than that, the field stands in GIVEN.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

from google.protobuf import descriptor_pool, message_factory
from google.protobuf.descriptor import Descriptor, FieldDescriptor

NOW_MS = 1_772_366_400_000
ID = "3f0c9a1be47d5268"
HASH = "5f0c1d2e3b4a5968" * 4
SENTENCE = "n2 has not answered for 40 s, so the third copy waits for a device in another zone"
DEPTH_MAX = 5
CALLS_MAX = 30

TEXTS = {
    r"hash|fingerprint": HASH,
    r"(^|_)id$|^(node|leader|runner|device|replica|chosen|block)$": ID,
    r"^job$": "j142",
    r"bucket": "photos",
    r"^keys?$": "2026/03/cat.jpg",
    r"node_name|runner_name|leader_name": "n2",
    r"region": "eu",
    r"profile|stored_as": "rs-4-2",
    r"^(grpc|s3|admin)$|address|endpoint": "10.0.0.7:7400",
    r"path|location": "/srv/dwd/disk0",
    r"_by$|^(by|owner|user)$": "ann",
    r"version": "0.1.0",
    r"_json$": "{}",
    r"^pace$": "auto",
    r"^(state|standing)$": "active",
    r"reason|why|error$|blocker|trouble|waits_for|lines|warnings|remarks|summary|about|description": SENTENCE,
}
"""The sample of a text, by the first pattern that the field's name matches. Any other is the name itself."""
NUMBERS = {
    r"^now_unix_ms": NOW_MS,
    r"(ends|until|expires|next|due)\w*_unix_ms": NOW_MS + 20 * 86_400_000,
    r"unix_ms": NOW_MS - 3_600_000,
    r"bytes|^size$|^length$": 5_368_709_120,
    r"objects|blocks|fragments|index|versions": 123_456,
}
FALSE = re.compile(r"truncated|more|existed|joint|stale")
"""Flags that would keep a verb asking. All others are set."""
GIVEN: dict[str, Any] = {
    "AuditPage.cursor": 0,
    "AuditRecord.sequence": 1042,
    "JobInfo.state": "done",
    "StartJobReply.other_operator": "",
    "ClusterStatusReply.health": "healthy",
    "ClusterStatusReply.region_behind": "",
    "LossVerdict.outcome": "recoverable",
    "WorstLoss.level": "node",
    "NodeInfo.name": "n2",
    "NodeInfo.state": "up",
    "CompareRegionsReply.next": None,
    "DeleteObjectReply.existed": True,
    "GetObjectReply.chunk": None,
    "ListConflictsReply.next_after": None,
    "ListUsersReply.next_after": None,
    "ListBucketsReply.next_after": None,
    "RunbookInfo.problems": [],
    "SettingValue.scope": "",
    "SettingsChange.dangers": [],
    "SettingsChange.risks": [],
    **dict.fromkeys(("ShowAccessReply.policy", "AccessKey.policy", "IamPolicy.document"), '{"Statement": []}'),
    "StopDrillsReply.injected": [],
}
"""Values by message and field. None leaves the field out, and a range repeats its sample.

A function is given the number of the call.
"""


class Waited(BaseException):
    """A verb sleeps, or asks again and again. The samples never change, so it would never end."""


class _Stream(Iterator[Any]):
    def __init__(self, messages: list[Any]) -> None:
        self._messages = iter(messages)

    def __next__(self) -> Any:
        return next(self._messages)

    def cancel(self) -> None:
        self._messages = iter(())


@dataclass
class SampleNode:
    """A gRPC channel. `name` is what things are called; `sparse` leaves out every field that may be absent."""

    name: str = "thing"
    sparse: bool = False
    given: dict[str, Any] = field(default_factory=dict)
    served: list[Any] = field(default_factory=list)
    """Every message that was made, the inner ones too."""
    called: list[str] = field(default_factory=list)

    def unary_unary(self, path: str, **_options: object) -> Callable[..., Any]:
        return lambda _request, **_: self._answer(path)

    stream_unary = unary_unary

    def unary_stream(self, path: str, **_options: object) -> Callable[..., Iterator[Any]]:
        return lambda _request, **_: _Stream(self._stream(path))

    stream_stream = unary_stream

    def _stream(self, path: str) -> list[Any]:
        """A stream has one sample, unless the fields of each message are given under the method's name."""
        method = descriptor_pool.Default().FindMethodByName(path[1:].replace("/", "."))
        if method.name not in self.given:
            return [self._answer(path)]
        messages = [message_factory.GetMessageClass(method.output_type)(**one) for one in self.given[method.name]]
        self.served += [inner for message in messages for _, inner in message.ListFields()]
        return messages

    def _answer(self, path: str) -> Any:
        method = descriptor_pool.Default().FindMethodByName(path[1:].replace("/", "."))
        self.called.append(method.name)
        if len(self.called) > CALLS_MAX:
            raise Waited
        return self._message(method.output_type, 0)

    def _message(self, kind: Descriptor, depth: int) -> Any:
        given, fields = GIVEN | self.given, {}
        for one in kind.fields:
            if isinstance(told := given.get(f"{kind.name}.{one.name}", ...), range):
                fields[one.name] = [self._value(one, depth) for _ in told]
            elif told is not ...:
                fields[one.name] = told(len(self.called)) if callable(told) else told
            elif one.message_type is not None and one.message_type.GetOptions().map_entry:
                key, value = (self._value(inner, depth) for inner in one.message_type.fields)
                fields[one.name] = {key: value}
            elif not (self.sparse and one.has_presence) and (one.message_type is None or depth < DEPTH_MAX):
                value = self._value(one, depth)
                fields[one.name] = [value] if one.is_repeated else value
        made = message_factory.GetMessageClass(kind)(**fields)
        self.served.append(made)
        return made

    def _value(self, one: FieldDescriptor, depth: int) -> Any:
        match one.cpp_type:
            case FieldDescriptor.CPPTYPE_MESSAGE:
                return self._message(one.message_type, depth + 1)
            case FieldDescriptor.CPPTYPE_ENUM:
                return one.enum_type.values[-1].number
            case FieldDescriptor.CPPTYPE_BOOL:
                return not FALSE.search(one.name)
            case FieldDescriptor.CPPTYPE_DOUBLE | FieldDescriptor.CPPTYPE_FLOAT:
                return 0.5
            case FieldDescriptor.CPPTYPE_STRING if one.type == FieldDescriptor.TYPE_BYTES:
                return b""
            case FieldDescriptor.CPPTYPE_STRING:
                return self.name if one.name == "name" else _by_name(TEXTS, one.name, one.name)
            case FieldDescriptor.CPPTYPE_INT32 | FieldDescriptor.CPPTYPE_UINT32:
                return 3
            case _:
                return _by_name(NUMBERS, one.name, 3)


def _by_name(samples: dict[str, Any], name: str, otherwise: Any) -> Any:
    return next((value for pattern, value in samples.items() if re.search(pattern, name)), otherwise)
