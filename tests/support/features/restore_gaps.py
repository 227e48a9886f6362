"""Leaves restores unfinished or with a loss, and asks what clients then see."""

import os
import shutil
from collections.abc import Awaitable
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Conflict, Unavailable
from dwd.features.backup.restore import job
from dwd.meta.core.shard.restore.commands import PlaceVersions
from dwd.meta.jobs.kinds import JobPlan
from dwd.meta.jobs.leased import LeasedJob
from dwd.objects.values import ListRequest, VersionRequest
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.restore_site import OWNER, Site


async def outcome(request: Awaitable[Any]) -> Any:
    """Returns the request's result, or the code of its 503."""
    try:
        return await request
    except Unavailable as error:
        return error.code


async def listed(site: Site, **request: Any) -> list[str]:
    page = await site.objects.list(OWNER, ListRequest(bucket="photos", **request), deadline=soon())
    return sorted([*(info.key for info in page.objects), *page.prefixes])


async def count_versions(site: Site) -> int:
    return len((await site.objects.list_versions(OWNER, VersionRequest(bucket="photos"), deadline=soon())).versions)


async def save(site: Site, *keys: str) -> None:
    for key in keys:
        await site.put(key, b"saved")
    await site.back_up()


async def stop_restore(site: Site, *, after: int = 0, **arguments: str) -> None:
    """Fails a restore once it has written so many versions."""
    propose, allowed = LeasedJob.shard, [True] * after

    async def failing(running: LeasedJob, group: Any, command: Any) -> Any:
        if isinstance(command, PlaceVersions) and not (allowed and allowed.pop()):
            raise Conflict("test.ended", "the job ends here")
        return await propose(running, group, command)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(LeasedJob, "shard", failing)
        patch.setattr("dwd.features.backup.restore.source.PLACEMENTS_MAX", 1)
        assert (await site.node.ended(await site.start(**arguments))).error_code == "test.ended"


async def lose(site: Site, fresh: Site, vault: Path, *keys: str, pattern: str = "packs/*") -> None:
    """Restores a backup whose new files are gone, so that these keys are lost. The directory `good` has a copy."""
    before = set(vault.glob(pattern))  # noqa: ASYNC240 - a few local files
    for key in keys:
        await site.put(key, os.urandom(30_000))
    await site.back_up()
    shutil.copytree(vault, vault.with_name("good"))
    for file in set(vault.glob(pattern)) - before:  # noqa: ASYNC240
        file.unlink()
    assert (await fresh.node.ended(await fresh.start())).error_code == "restore.incomplete"


async def fail_restore_at(site: Site, function: str, **arguments: str) -> None:
    """Fails a restore where its job calls this function."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(job.RestoreKind, "plan", AsyncMock(return_value=JobPlan(steps=(job.BEGIN, job.SETTINGS))))
        patch.setattr(job, function, AsyncMock(side_effect=Conflict("test.ended", "the job ends here")))
        assert (await site.node.ended(await site.start(**arguments))).error_code == "test.ended"
