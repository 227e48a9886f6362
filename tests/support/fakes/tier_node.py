"""A node with devices whose storage class GLACIER is kept on a remote: all real but the remote, which is in memory."""

from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.ids import ClusterId, NodeId
from dwd.blocks.healing.class_worker import ClassWorker
from dwd.blocks.healing.gc import GcOptions, GcWorker
from dwd.blocks.placement.core.remote_tiers import RemoteTier
from dwd.blocks.placement.settings import CLASS_PLACES
from dwd.blocks.store import ErasureBlockStore
from dwd.meta.catalogue import ClientCatalogue
from dwd.meta.core.control.commands import SetSetting
from dwd.objects.put_batcher import PutBatcher
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject, Undeleted
from dwd.objects.service import ObjectService
from dwd.objects.tiering.remote_tiers import RemoteTiers
from dwd.objects.transfer.own_bucket import OwnBucket
from dwd.objects.upload_port import Body
from dwd.objects.values import Caller, ListRequest
from dwd.runtime.worker import Progress, Worker
from tests.support.fakes.gateway import ALICE
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology
from tests.support.fakes.memory_objects import MemoryObjects
from tests.support.fakes.meta_nodes import CLOCK, CLUSTER, soon
from tests.support.fakes.object_node import ObjectNode, object_node

ADMIN = Caller(user="u", access_key="", admin=True)
DEPOT = RemoteTier(remote="far", bucket="cold", prefix="blocks")
DELETED_MAX = 1_000
"""Keys that a server of S3 takes in one request."""


class FarBucket(OwnBucket):
    """The bucket on the remote. `failure`: what every request meets; `opaque`: its etags are no digests; `lavish`: it
    lists everything in one page; `deaf`: it does not hear where a listing is to begin.

    Source: AWS S3 API Reference, Object (ETags of SSE-KMS) and DeleteObjects (1,000 keys). The rest are made-up faults.
    """

    failure: DwError | None = None
    opaque = False
    lavish = False
    deaf = False

    async def pages(self, *, prefix: str = "", after: str = "") -> AsyncGenerator[tuple[RemoteObject, ...]]:
        self._meet()
        listing = super().pages(prefix=prefix, after="" if self.deaf else after)
        async with aclosing(listing):
            if self.lavish:
                yield tuple([one async for page in listing for one in page])
            else:
                async for page in listing:
                    yield page

    async def open(self, key: str, **wanted: Any) -> Any:
        self._meet()
        return await super().open(key, **wanted)

    async def put(self, key: str, body: Body, **said: Any) -> str:
        self._meet()
        etag = await super().put(key, body, **said)
        return "0" * 32 if self.opaque else etag

    async def delete(self, objects: Sequence[RemoteObject]) -> tuple[Undeleted, ...]:
        self._meet()
        if len(objects) > DELETED_MAX:
            raise InvalidArgument("remote.refused", "the server says MalformedXML")
        return await super().delete(objects)

    def _meet(self) -> None:
        if self.failure is not None:
            raise self.failure


@dataclass(frozen=True, slots=True, kw_only=True)
class TierNode:
    """`there`: what the remote's operator sees."""

    node: ObjectNode
    cluster: MemoryCluster
    far: FarBucket
    there: MemoryObjects
    depots: RemoteTiers
    store: ErasureBlockStore
    service: ObjectService
    classes: ClassWorker
    gc: GcWorker

    async def keys_there(self) -> tuple[str, ...]:
        page = await self.there.list(ALICE, ListRequest(bucket="cold"), deadline=soon())
        return tuple(one.key for one in page.objects)

    async def bytes_there(self) -> bytes:
        found = bytearray()
        for key in await self.keys_there():
            async for piece in (await self.there.open(ALICE, "cold", key, deadline=soon())).chunks():
                found += piece
        return bytes(found)

    async def settle(self) -> None:
        """Blocks go where their classes want them, and what they leave behind goes."""
        await finish(self.classes)
        await finish(self.gc)


async def finish(worker: Worker) -> None:
    while await worker.work() is Progress.BUSY:
        pass


@asynccontextmanager
async def tier_node(root: Path, clock: Clock = CLOCK) -> AsyncIterator[TierNode]:
    """With the bucket "bkt"."""
    async with object_node(root / "node") as node, MemoryCluster(root / "devices", nodes=3) as cluster:
        there = MemoryObjects(clock)
        await there.create_bucket(ALICE, "cold", deadline=soon())
        far = FarBucket(there, clock, "cold")

        async def bucket(remote: str, name: str) -> RemoteBucket:
            assert (remote, name) == ("far", "cold")
            return far

        remotes: Any = SimpleNamespace(bucket=bucket, probe=AsyncMock(), require_lasting_keys=AsyncMock())
        topology = NodeTopology(cluster.topology, NodeId(1))
        depots = RemoteTiers(
            remotes=remotes, meta=node.meta, keys=node.context.keys, cluster=ClusterId(CLUSTER), clock=clock
        )
        fragments = cluster.router(NodeId(1))
        store = ErasureBlockStore(topology=topology, fragments=fragments, clock=clock, rng=cluster.rng, depots=depots)
        for name, value in ((DEPOT.scheme, str(DEPOT)), (CLASS_PLACES["GLACIER"].name, DEPOT.scheme)):
            await node.meta.control(SetSetting(name=name, value=value), deadline=soon())
        catalogue = ClientCatalogue(node.meta)
        batcher = PutBatcher(store, node.context.tasks, node.context.batcher.object_bytes_max)
        service = ObjectService(replace(node.context, blocks=store, batcher=batcher))
        await service.create_bucket(ADMIN, "bkt", deadline=soon())
        try:
            yield TierNode(
                node=node,
                cluster=cluster,
                far=far,
                there=there,
                depots=depots,
                store=store,
                service=service,
                classes=ClassWorker(meta=node.meta, catalogue=catalogue, store=store, clock=clock),
                gc=GcWorker(
                    catalogue=catalogue,
                    topology=topology,
                    fragments=fragments,
                    clock=clock,
                    options=GcOptions(delay_seconds=-1.0),
                    depots=depots,
                ),
            )
        finally:
            await store.close()
