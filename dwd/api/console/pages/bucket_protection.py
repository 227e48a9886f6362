"""Collects how each listed bucket is protected: its versioning, Object Lock, regions and last backup."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from dwd.api.console.page import Values, View
from dwd.api.console.pages.lists import ignore_not_found
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import METHODS
from dwd.base.errors import DwError
from dwd.runtime.concurrency import map_concurrent

WAIT_SECONDS = 3.0
"""How long the list waits for these details. An unreachable region or shard must not hold it up."""
_POLICIES = "Backups/ListBackupPolicies"


async def load_protection(view: View, buckets: Sequence[Any]) -> Values:
    """Returns the configurations, regions and backup policies by bucket name. What could not be read is left out."""
    configurations, regions, backups = dict[str, Any](), dict[str, Any](), dict[str, Any]()

    async def read_configuration(name: str) -> None:
        with suppress(DwError):
            configurations[name] = await view.read("BucketConfiguration/GetBucketConfiguration", bucket=name)

    async def read_regions(name: str) -> None:
        with suppress(DwError):
            regions[name] = await ignore_not_found(view.read("BucketRegions/GetBucketRegions", bucket=name))

    async def read_backups() -> None:
        with suppress(DwError):
            policies = (await view.read(_POLICIES)).policies if PREFIX + _POLICIES in METHODS else ()
            backups.update({bucket.name: _find_last_backup(bucket, policies) for bucket in buckets})

    names = [bucket.name for bucket in buckets]
    with suppress(TimeoutError):
        async with asyncio.timeout(WAIT_SECONDS):
            await asyncio.gather(
                map_concurrent(names, read_configuration), map_concurrent(names, read_regions), read_backups()
            )
    return {"configurations": configurations, "regions": regions, "backups": backups}


def _find_last_backup(bucket: Any, policies: Sequence[Any]) -> Any:
    """Returns the policy that last backed up the whole bucket, else one that backed up a prefix, else None."""
    covering = (
        policy
        for policy in policies
        if policy.settings.bucket in {"", bucket.name}
        and policy.last_backup_unix_ms > bucket.created_unix_ms
        and not policy.scope_changed
    )
    return max(covering, key=lambda policy: (not policy.settings.prefix, policy.last_backup_unix_ms), default=None)
