"""What clients do to each kind of group, without end and from a seed. The first of it populates a group."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import count

from dwd.base.formats.audit.events import encode_event
from dwd.base.ids import GroupId, NodeId, group_kind
from dwd.base.versions import Versioning
from dwd.meta.core.apply import Command
from dwd.meta.core.audit.commands import AppendActs
from dwd.meta.core.control.commands import CreateUser
from dwd.meta.core.control.records.commands import SetRecord
from dwd.meta.core.shard.commands import CreateUpload, DeleteObject, PutObject
from tests.support.fakes.audit_nodes import act
from tests.support.fakes.meta_group import block
from tests.support.fakes.virtual_time import SeededRng

BUCKETS = ("b", "c")
KEYS = 40


def put(key: str, size: int = 6, bucket: str = "b") -> PutObject:
    return PutObject(bucket=bucket, key=key, bucket_epoch=1, size=size, etag=f"e{size:x}", inline=bytes(size))


def traffic(group: GroupId, seed: int = 0) -> Iterator[Command]:
    kinds = {"control": _of_control, "shard": _of_a_shard, "audit": _of_the_trail}
    rng = SeededRng(seed)
    return (kinds[group_kind(group)](rng, number) for number in count(1))


def _of_control(rng: SeededRng, number: int) -> Command:
    if rng.uniform(0, 1) < 0.4:
        return CreateUser(name=f"user-{number}")
    return SetRecord(path=f"kind/{rng.below(KEYS)}", body=_pick(rng, (b"", b"{}", b"[]")))


def _of_a_shard(rng: SeededRng, number: int) -> Command:
    """Keys come again, so that objects are replaced and deleted before and behind a cursor."""
    bucket, key, lot = _pick(rng, BUCKETS), _pick(rng, ("k", "ä/", "'")) + str(rng.below(KEYS // 3)), rng.uniform(0, 1)
    if lot < 0.3:
        return replace(put(key, 20, "versioned"), etag="20", versioning=Versioning.ENABLED)
    if lot < 0.35:
        return DeleteObject(bucket="versioned", key=key, bucket_epoch=1, versioning=Versioning.ENABLED)
    if lot < 0.6:
        return put(key, 20 + rng.below(100), bucket)
    if lot < 0.8:
        return PutObject(bucket=bucket, key=key, bucket_epoch=1, size=100, etag="ab", blocks=(block(number),))
    if lot < 0.85:
        return CreateUpload(bucket=bucket, key=key, bucket_epoch=1, upload=f"{number:032x}")
    return DeleteObject(bucket=bucket, key=key, bucket_epoch=1)


def _of_the_trail(rng: SeededRng, number: int) -> Command:
    acts = tuple(encode_event(act(number)) for _ in range(1 + rng.below(3)))
    return AppendActs(node=NodeId(1), stream=1, number=number, acts=acts)


def _pick[A](rng: SeededRng, choices: Sequence[A]) -> A:
    return choices[rng.below(len(choices))]
