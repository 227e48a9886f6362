"""Resolves keys with a leading slash as MinIO does.

Invariants: this happens before authorization, so policies and the audit log see the key that is stored.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TypeVar

from dwd.api.s3.core.head import RequestHead
from dwd.objects.ports import Objects
from dwd.objects.values import CopySource

Target = TypeVar("Target", RequestHead, CopySource)
_SLASHES = re.compile("/+")


def resolve_key(objects: Objects, bucket: str, key: str) -> str:
    """A key of only slashes stays as it is, because an empty key would address the bucket."""
    if not key.startswith("/") or not objects.is_minio_compatible(bucket):
        return key
    return _SLASHES.sub("/", key)[1:] or key


def resolve_target(objects: Objects, target: Target) -> Target:
    """Returns the request or the copy source with its key resolved."""
    if not target.key.startswith("/"):
        return target
    return replace(target, key=resolve_key(objects, target.bucket, target.key))
