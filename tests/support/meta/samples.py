"""Generates commands and other metadata values."""

import dataclasses
import itertools
import types
import typing
from enum import IntEnum
from typing import Any

from hypothesis import strategies as st

from dwd.meta.core.shard.commands import CreateUpload, DeleteObject, Drain, PutObject, SealBucket, UnsealBucket
from tests.support.fakes.meta_group import block

KEYS = st.sampled_from(["a", "b", "c/d"])
BUCKETS = st.sampled_from(["x", "y"])
_numbers = itertools.count(1)


@st.composite
def commands(draw: Any) -> Any:
    bucket, key = draw(BUCKETS), draw(KEYS)
    kind = draw(st.sampled_from(["inline", "blocks", "delete", "upload", "drain", "seal", "unseal"]))
    if kind == "inline":
        return PutObject(bucket=bucket, key=key, bucket_epoch=9, size=3, etag="e", inline=b"abc")
    if kind == "blocks":
        missing = draw(st.sampled_from([(), (1,)]))
        return PutObject(
            bucket=bucket,
            key=key,
            bucket_epoch=9,
            size=100,
            etag="e",
            blocks=(block(next(_numbers), missing=missing),),
        )
    if kind == "upload":
        return CreateUpload(bucket=bucket, key=key, bucket_epoch=9, upload=f"{next(_numbers):032x}")
    if kind == "seal":
        return SealBucket(bucket=bucket, bucket_epoch=draw(st.integers(1, 9)))
    if kind == "unseal":
        return UnsealBucket(bucket=bucket, bucket_epoch=draw(st.integers(1, 9)))
    if kind == "drain":
        return Drain(limit=3)
    return DeleteObject(bucket=bucket, key=key, bucket_epoch=9)


def sample(hint: Any, *, full: bool, salt: int = 0) -> Any:
    """A value of a type: every field set, or as empty as can be."""
    origin = typing.get_origin(hint)
    if origin is tuple:
        inner = typing.get_args(hint)[0]
        return tuple(sample(inner, full=full, salt=n) for n in range(3)) if full else ()
    if origin in (types.UnionType, typing.Union):
        inner = next(part for part in typing.get_args(hint) if part is not types.NoneType)
        return sample(inner, full=full) if full else None
    if dataclasses.is_dataclass(hint):
        hints = typing.get_type_hints(hint)
        return hint(
            **{f.name: sample(hints[f.name], full=full, salt=n) for n, f in enumerate(dataclasses.fields(hint))}
        )
    base = getattr(hint, "__supertype__", hint)
    if isinstance(base, type) and issubclass(base, IntEnum):
        return list(base)[-1 if full else 0]
    return {
        int: (1 << 62) + salt if full else 0,
        str: f"é{salt}" if full else "",
        bytes: b"\x00\xff" if full else b"",
        bool: full,
    }[base]
