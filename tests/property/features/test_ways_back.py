"""An undo and a restore from the same time bring back the same bucket, if only deletions have followed that time."""

import random  # noqa: TID251 - seeded
from collections import Counter

import pytest

from dwd.base.units import format_instant
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.features.backup.restore.sources import Sources
from dwd.features.trash.restore_job import RestoreKind
from dwd.features.undo.job import UndoKind
from dwd.meta.core.shard.queries import ListVersions
from dwd.objects.bodies import GivenBody
from dwd.objects.context import version_id
from dwd.objects.core.headers import decode_headers
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.meta_nodes import CLOCK, soon
from tests.support.fakes.regions import later
from tests.support.fakes.restore_site import OWNER, Site

KEYS = [f"k{number:02}" for number in range(16)]
SEEDS = [0, 1, 2, *(pytest.param(seed, marks=pytest.mark.campaign) for seed in range(3, 9))]
OFF, ENABLED, SUSPENDED = Versioning.OFF, Versioning.ENABLED, Versioning.SUSPENDED
PHASES = {
    "plain": (OFF,),
    "versioned": (ENABLED,),
    "versioned later": (OFF, ENABLED),
    "suspended": (OFF, ENABLED, SUSPENDED),
    "resumed": (ENABLED, SUSPENDED, ENABLED),
}


class Bucket:
    """Plays a seeded history. Two buckets with one seed get the same requests."""

    def __init__(self, site: Site, name: str, seed: int) -> None:
        self.site, self.objects, self.name, self.rng = site, site.objects, name, random.Random(seed)

    async def list_rows(self, key=""):
        query = ListVersions(bucket=self.name, prefix=key)
        return (await self.site.meta.list_versions(query, deadline=soon())).versions

    async def read_current(self):
        rows = await self.list_rows()
        return {row.key: (row.etag, decode_headers(row.headers).tags) for row in rows if row.latest and not row.marker}

    async def delete(self, key, *, may_destroy):
        rows = await self.list_rows(key) if may_destroy and self.rng.random() < 0.5 else ()
        if not rows:
            await self.objects.delete(OWNER, self.name, key, deadline=soon())
        for row in self.rng.sample(rows, self.rng.choice((1, len(rows)))) if rows else ():
            await self.objects.delete_version(OWNER, self.name, key, version_id(row), deadline=soon())

    async def live(self, phases):
        """Uploads, deletes and uploads again under each state of versioning."""
        await self.objects.create_bucket(OWNER, self.name, deadline=soon())
        for versioning in phases:
            if versioning is not OFF:
                await self.objects.set_versioning(OWNER, self.name, versioning, deadline=soon())
            for key in self.rng.choices(KEYS, k=4 * len(KEYS) // len(phases)):
                if self.rng.random() < 0.35:
                    await self.delete(key, may_destroy=versioning is not OFF)
                else:
                    body, headers = self.rng.randbytes(8), ObjectHeaders(tags={"n": str(self.rng.random())})
                    await self.objects.put(OWNER, self.name, key, GivenBody(body), headers=headers, deadline=soon())

    async def suffer_deletions(self, *, is_versioned, loses_bucket):
        present = await self.read_current()
        for key in self.rng.choices(KEYS, k=2 * len(KEYS)):
            await self.delete(key, may_destroy=is_versioned)
        # To remove only a key's marker is to bring its object back, which a restore does not take back.
        for key in sorted((await self.read_current()).keys() - present.keys()):
            await self.delete(key, may_destroy=False)
        if loses_bucket:
            for row in await self.list_rows():
                await self.objects.delete_version(OWNER, self.name, row.key, version_id(row), deadline=soon())
            await self.objects.delete_bucket(OWNER, self.name, deadline=soon())

    async def go_back(self, kind, since, **arguments):
        row = await self.site.node.run(kind, bucket=self.name, since=since, **arguments)
        assert not row.error_code, row.error


async def no_senders(*_):
    return ()


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("history", PHASES)
async def test_undo_and_restore_give_the_same_bucket_after_deletions(tmp_path, history, seed):
    async with dr_node(tmp_path, lambda dr: (UndoKind(Sources(dr), no_senders), RestoreKind(dr.objects, None))) as node:
        site, results = Site(node), []
        for name, kind, arguments in (("undone", "bucket.undo", {"pace": "0"}), ("restored", "trash.restore", {})):
            bucket = Bucket(site, name, seed)
            await bucket.live(PHASES[history])
            current, before = await bucket.read_current(), await bucket.list_rows()
            await later()
            since = format_instant(CLOCK.unix_ms())
            await bucket.suffer_deletions(is_versioned=history != "plain", loses_bucket=seed % 3 == 2)

            await bucket.go_back(kind, since, **arguments)
            rows = await bucket.list_rows()
            assert await bucket.read_current() == current, kind
            ids = {(row.key, row.version) for row in rows}
            assert {(row.key, row.version) for row in before if row.version != NULL_VERSION} <= ids, kind
            assert {row.etag for row in before if not row.marker} <= {row.etag for row in rows}, kind
            results.append(Counter((row.key, row.etag, row.latest) for row in rows if not row.marker))

            await bucket.go_back(kind, since, **arguments)
            assert await bucket.list_rows() == rows, f"a second {kind} writes nothing"
        assert results[0] == results[1]


@pytest.mark.slow
@pytest.mark.parametrize("seed", [2, 5, *SEEDS[6:]])
@pytest.mark.parametrize("history", PHASES)
async def test_restore_of_a_whole_history_removes_no_object_and_is_safe_to_repeat(tmp_path, history, seed):
    arguments = {"replace": "true"} if seed % 2 else {}
    async with dr_node(tmp_path, lambda dr: (RestoreKind(dr.objects, None),)) as node:
        bucket, since = Bucket(Site(node), "restored", seed), format_instant(CLOCK.unix_ms())
        await bucket.live(PHASES[history])
        current, before = await bucket.read_current(), await bucket.list_rows()
        await bucket.go_back("trash.restore", since, **arguments)
        rows = await bucket.list_rows()
        assert current.keys() <= (await bucket.read_current()).keys()
        assert arguments or {row.etag for row in before if not row.marker} <= {row.etag for row in rows}
        await bucket.go_back("trash.restore", since, **arguments)
        assert await bucket.list_rows() == rows
