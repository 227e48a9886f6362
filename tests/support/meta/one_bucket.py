"""One simulated node with one bucket, whose shards can be split and merged."""

from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

from dwd.meta.core.shard.resharding.commands import TrimShard
from dwd.objects.bodies import GivenBody
from dwd.objects.core.chunker import Chunker
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import CopySource, ObjectHeaders
from tests.sim.regions import checkers, reshaping
from tests.sim.regions.links import Wan
from tests.sim.regions.report import Report
from tests.sim.regions.settle import collect_garbage
from tests.sim.regions.site import BLOCK_BYTES, Site
from tests.sim.regions.world import all_regions
from tests.support.fakes.regions import USER
from tests.support.fakes.virtual_time import SeededRng, run_mortally

BUCKET, CUT = "bkt", b"bkt\0d/m"
LEFT, RIGHT = "d/a", "d/z"
SIZES = {"one block": 200, "some blocks": 3 * BLOCK_BYTES, "a manifest": 70 * BLOCK_BYTES}


class Store:
    """One node with one bucket."""

    def __init__(self, site: Site) -> None:
        self.site, self.meta, self.objects = site, site.meta, site.objects

    def split(self, cut: bytes = CUT) -> None:
        bucket, _, key = cut.decode().partition("\0")
        reshaping.reshard(self.site, (self.meta.view.group_of(bucket, key),), cut)

    def merge(self) -> None:
        reshaping.trim(self.site)
        reshaping.reshard(self.site, tuple(self.site.shards)[:2])

    def trim_steps(self) -> Iterator[None]:
        """Yields before and after each row that goes."""
        yield
        for group in self.site.shards:
            while self.site.rows("SELECT 1 FROM trimming", group=group):
                self.site.apply(group, TrimShard(limit=1))
                yield

    async def put(self, key: str, size: int = 10) -> bytes:
        body = self.site.wan.rng.token_bytes(size)
        await self.objects.put(USER, BUCKET, key, GivenBody(body), headers=ObjectHeaders(), deadline=self.site.soon())
        return body

    async def get(self, key: str) -> bytes:
        opened = await self.objects.open(USER, BUCKET, key, deadline=self.site.soon())
        return b"".join([bytes(piece) async for piece in opened.chunks()])

    async def copy(self, source: str, key: str) -> None:
        await self.objects.copy(USER, CopySource(bucket=BUCKET, key=source), BUCKET, key, deadline=self.site.soon())

    async def delete(self, key: str) -> None:
        await self.objects.delete(USER, BUCKET, key, deadline=self.site.soon())

    async def begin_upload(self, key: str) -> str:
        options: dict[str, Any] = {"headers": ObjectHeaders(), "checksum_kind": None, "deadline": self.site.soon()}
        return (await self.objects.create_upload(USER, BUCKET, key, **options)).upload_id

    async def ask_all(self, query: Any) -> list[Any]:
        return [await self.meta.read_group(group, query, deadline=self.site.soon()) for group in self.site.shards]

    async def collect(self) -> None:
        """Does all that workers would, deletes what was given up, and checks every count."""
        reshaping.trim(self.site)
        await collect_garbage(self.site)
        assert await reshaping.references(self.site) == []
        assert list(checkers.counters(self.site)) == []
        for (block,) in self.site.rows("SELECT block FROM gc"):
            self.site.shelf.held.pop(block, None)


def run_story(tmp_path: Path, story: Callable[[Store], Awaitable[None]]) -> None:
    async def live() -> None:
        site = Site(all_regions()[0], (b"",), tmp_path, Wan(SeededRng(1), Report()))
        try:
            await site.initialise()
            await site.objects.create_bucket(USER, BUCKET, deadline=site.soon())
            plain = Encryption(mode=EncryptionMode.NONE)
            await site.objects.set_bucket_at_rest(USER, BUCKET, compression=0, encryption=plain, deadline=site.soon())
            await story(Store(site))
            assert site.report.message == ""
        finally:
            site.crash()

    with (
        patch("tests.sim.regions.site.NodeRegions"),
        patch("dwd.objects.upload.Chunker", partial(Chunker, BLOCK_BYTES)),
        patch("dwd.objects.upload.WHOLE_BYTES_MAX", BLOCK_BYTES),
    ):
        run_mortally(live())
