"""Locks and drops the copies of a bucket in one region."""

from typing import Any

from dwd.meta.core.shard.commands import LockVersion
from dwd.objects.core.names import parse_version
from dwd.regions.replication.drop_copies import STEPS
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import BUCKET, Site
from tests.support.fakes.solo_job import SoloJob


async def drop(site: Site, *, force: bool = False) -> None:
    kind, arguments = site.parts.leaving, {"bucket": BUCKET}
    job = SoloJob(await kind.plan(arguments, force=force), arguments)
    job.shard = lambda group, command: site.meta.shard(group, command, deadline=soon())
    for job.step in range(len(STEPS)):
        await kind.run(job)
        job.cursor = b""
    await kind.verify(job)


async def lock(site: Site, version: str, **how: Any) -> None:
    row = site.meta.view.bucket(BUCKET)
    assert row is not None
    command = LockVersion(bucket=BUCKET, key="k", bucket_epoch=row.epoch, version=parse_version(version), **how)
    await site.meta.keyed(command, deadline=soon())
