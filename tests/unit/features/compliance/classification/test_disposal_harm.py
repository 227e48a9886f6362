"""Whatever happens to the runner of a disposal over two shards, the bytes go and the certificate is the same."""

from collections.abc import Sequence
from functools import partial
from types import SimpleNamespace
from typing import Any, cast

import pytest

from dwd.base.blocks import BundleMember, StoredBlock
from dwd.base.checksum import crc32c
from dwd.base.formats.classification import UNCLASSIFIED
from dwd.base.ids import CONTROL_GROUP, BlockId, GroupId, LayoutEpoch, stamp_from_unix_ms
from dwd.base.json_form import from_json
from dwd.blocks.healing.bundle_worker import BundleRewriter
from dwd.blocks.pins.registry import PinRegistry
from dwd.features.compliance.classification.disposal.arguments import KIND
from dwd.features.compliance.classification.disposal.certificates import Certificate, Statement
from dwd.features.compliance.classification.disposal.job import DisposalKind
from dwd.meta import listings
from dwd.meta.core.control import read
from dwd.meta.core.control.commands import CreateBucket, CreateUser
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard.commands import AckGc, PutObject
from dwd.meta.core.shard.queries import GcPage, ListVersions
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.meta.jobs.kinds import JobKind
from tests.support.fakes.job_cluster import JobCluster, JobNode
from tests.support.fakes.memory_audit_log import MemoryAuditLog
from tests.support.fakes.meta_group import CLUSTER
from tests.support.features.compliance import DISK
from tests.support.jobs.harness import Scenario, survive
from tests.support.objects.bulk_delete import NOBODY, TwoShards, epoch, held

SECRET, OTHER = b"secret", b"stays!"


def owner(key: str) -> GroupId:
    return GroupId(1 if key < "old/c" else 2)


class Blocks:
    """Stands for the store and its one device. Deleted bytes stay there until a purge."""

    def prepare(self, cluster: JobCluster) -> None:
        self.cluster, self.live, self.dead = cluster, dict[BlockId, bytes](), list[bytes]()
        for group in cluster.machines:
            for version in range(OLDEST + 1, NEWEST + 1):
                cluster.apply(NOBODY, group, SetVersion(version=version), None)
        cluster.apply(NOBODY, CONTROL_GROUP, CreateUser(name="u"), None)
        cluster.apply(NOBODY, CONTROL_GROUP, CreateBucket(name="bkt", owner="u", profile="auto"), None)
        put = partial(PutObject, bucket="bkt", bucket_epoch=epoch(cluster), size=len(SECRET), etag="e")
        bundle = self.add(OTHER + SECRET)
        for key, start, data in (("a", 0, OTHER), ("old/a", len(OTHER), SECRET)):
            member = BundleMember(start=start, length=len(data), crc32c=crc32c(data))
            cluster.apply(NOBODY, owner(key), put(key=key, blocks=(bundle,), member=member, bundle_key="a"), None)
        for key in ("old/b", "old/c"):
            cluster.apply(NOBODY, owner(key), put(key=key, blocks=(self.add(SECRET),)), None)

    def add(self, data: bytes) -> StoredBlock:
        block = BlockId(stamp_from_unix_ms(self.cluster.clock.unix_ms()).to_bytes(8) + self.cluster.rng.token_bytes(8))
        self.live[block] = data
        return StoredBlock(
            block=block, profile="replica-2", length=len(data), crc32c=crc32c(data), layout_epoch=LayoutEpoch(1)
        )

    async def write(self, data: bytes, **_: object) -> StoredBlock:
        return self.add(data)

    async def read(self, stored: StoredBlock, **_: object) -> list[bytes]:
        return [self.live[stored.block]]

    def discard(self, blocks: Sequence[StoredBlock]) -> None:
        self.dead += (self.live.pop(one.block, b"") for one in blocks)

    def devices(self) -> dict[Any, None]:
        return {DISK: None}

    async def ask(self, asked: Any, **_: object) -> Any:
        return {DISK: self.live.keys() & asked[DISK]}

    async def purge(self, *_: object, **__: object) -> int:
        left, self.dead = len(self.dead), []
        return left

    def kinds(self, node: JobNode) -> Sequence[JobKind]:
        async def backups(*_: object) -> list[str]:
            return []

        meta, blocks, trail = cast("Any", Meta(node, self)), cast("Any", self), MemoryAuditLog()
        kind = DisposalKind(
            cluster=CLUSTER,
            objects=cast("Any", SimpleNamespace(pins=PinRegistry(), meta=meta, clock=node.clock)),
            rewriter=BundleRewriter(meta=meta, store=blocks, clock=node.clock),
            recount=blocks,
            purging=blocks,
            topology=blocks,
            signer=trail,
            audit=trail,
            backups=backups,
        )
        return [kind]

    def check(self, cluster: JobCluster, _row: JobRow) -> None:
        ((body,),) = cluster.machines[CONTROL_GROUP].tx.rows("SELECT body FROM records WHERE path LIKE 'class.%'")
        said = from_json(Statement, from_json(Certificate, body).file)
        assert (said.versions, said.complete, held(cluster)) == (3, True, ["a"])
        assert "A lookup of 3 blocks by ID on 1 device found no fragments." in said.proven
        assert {*self.live.values(), *filter(None, self.dead)} == {OTHER}


class Meta(TwoShards):
    """What the job uses of `MetaClient`. The collector deletes what the job has seen in its queue."""

    def __init__(self, node: JobNode, blocks: Blocks) -> None:
        super().__init__(node)
        self._blocks, self.read = blocks, node.read
        self.control, self.shard, self.topology = node.control, node.shard, node.topology
        self.version, self.documents, self.classification = lambda _: NEWEST, lambda _: {}, lambda _: UNCLASSIFIED

    def group_of(self, _bucket: str, key: str) -> GroupId:
        return owner(key)

    def bucket(self, name: str) -> Any:
        return cast("Any", read.run_query(self._node.cluster.machines[CONTROL_GROUP].tx, GetBucket(name=name))).bucket

    async def list_versions(self, query: ListVersions, *, deadline: float) -> Any:
        return await listings.list_versions(query, self._node.shards(), self._ask)

    async def read_group(self, group: GroupId, query: Any, *, deadline: float) -> Any:
        answer = await self._ask(group, query)
        for row in answer.rows if isinstance(query, GcPage) else ():
            self._blocks.discard([row.stored])
            self._node.cluster.apply(NOBODY, group, AckGc(blocks=(row.stored.block,)), None)
        return answer

    async def read_key(self, _bucket: str, key: str, query: Any, *, deadline: float) -> Any:
        return await self._ask(owner(key), query)

    async def retry_on_wrong_shard(self, work: Any, *, deadline: float) -> Any:
        return await work()


@pytest.mark.slow
@pytest.mark.sampled
def test_certificate_is_true_when_the_runner_dies_or_sleeps_at_any_moment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.objects.bulk_delete.listing.PAGE", 2)
    monkeypatch.setattr("dwd.objects.bulk_delete.erasure.BLOCK_COPY_SECONDS_MAX", 0)
    blocks, arguments = Blocks(), {"bucket": "bkt", "prefix": "old/", "reason": "done"}
    scenario = Scenario(
        kinds=blocks.kinds, kind=KIND, arguments=arguments, prepare=blocks.prepare, check=blocks.check, nodes=2
    )
    assert survive(scenario) > 80
