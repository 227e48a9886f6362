"""What a restore places in a shared bucket reaches the other regions."""

from pathlib import Path

from dwd.base.ids import JobId
from dwd.base.versions import LATEST, Versioning
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.core.shard.restore.commands import (
    InspectVersions,
    OpenVigil,
    PlaceVersions,
    SoughtVersion,
    VersionPlacement,
)
from tests.support.fakes.meta_nodes import SHARD, soon
from tests.support.fakes.regions import BUCKET, federation
from tests.support.fakes.restore_site import OWNER

JOB = JobId(1)


async def test_version_revives_everywhere_unless_another_region_deleted_it_meanwhile(tmp_path: Path) -> None:
    async with federation(tmp_path, "eu", "us") as world:
        eu, us = world.sites
        await eu.objects.set_versioning(OWNER, BUCKET, Versioning.ENABLED, deadline=soon())
        ids = {key: (await eu.put(key, b"saved")).version for key in ("before", "meanwhile")}
        sought = tuple(SoughtVersion(slot=Slot(key=key, name=LATEST)) for key in ids)
        query = InspectVersions(job=JOB, bucket=BUCKET, sought=sought, whole=True)
        saved = tuple(
            VersionPlacement(slot=Slot(key=key, name=one.name), content=one.content, inline=one.inline)
            for key, one in zip(ids, (await eu.meta.read_group(SHARD, query, deadline=soon())).found, strict=True)
            if one.content
        )
        await eu.objects.delete_version(OWNER, BUCKET, "before", ids["before"], deadline=soon())
        await world.converge()
        await eu.meta.shard(SHARD, OpenVigil(job=JOB, bucket=BUCKET, prefix=""), deadline=soon())
        await us.objects.delete_version(OWNER, BUCKET, "meanwhile", ids["meanwhile"], deadline=soon())
        await world.converge()

        row = eu.meta.view.bucket(BUCKET)
        assert row
        command = PlaceVersions(
            job=JOB, bucket=BUCKET, bucket_epoch=row.epoch, versioning=row.versioning, placements=saved
        )
        assert [(await eu.meta.shard(SHARD, command, deadline=soon())).count for _ in range(2)] == [1, 0]
        await world.converge()

        assert [await us.get(key, version=version) for key, version in ids.items()] == [b"saved", None]
