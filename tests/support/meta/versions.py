"""Writes, locks and deletes object versions in one shard."""

from pathlib import Path
from typing import Any

from dwd.base.versions import Lock, Versioning
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard.commands import DeleteObject, DeleteVersion, LockVersion, PutObject
from dwd.meta.core.versions import NEWEST
from tests.support.fakes.meta_group import Group

ENABLED, SUSPENDED, OFF = Versioning.ENABLED, Versioning.SUSPENDED, Versioning.OFF


def newest(directory: Path) -> Group:
    """A shard of the newest version."""
    group = Group(directory)
    for version in range(group.machine.version() + 1, NEWEST + 1):
        group.send(SetVersion(version=version))
    return group


def put(key: str = "k", data: bytes = b"bytes", **changes: Any) -> PutObject:
    facts: dict[str, Any] = {"bucket": "b", "key": key, "bucket_epoch": 1, "size": len(data), "etag": data.decode()}
    return PutObject(**{**facts, "inline": data, "versioning": ENABLED, **changes})


def delete(key: str = "k", **changes: Any) -> DeleteObject:
    return DeleteObject(**{"bucket": "b", "key": key, "bucket_epoch": 1, "versioning": ENABLED, **changes})


def delete_version(version: int, key: str = "k", **changes: Any) -> DeleteVersion:
    return DeleteVersion(**{"bucket": "b", "key": key, "bucket_epoch": 1, "version": version, **changes})


def lock(version: int, retention: Lock, *, bypass: bool = False) -> LockVersion:
    return LockVersion(bucket="b", key="k", bucket_epoch=1, version=version, retention=retention, bypass=bypass)
