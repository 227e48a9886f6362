"""The real object service of a node in one process: metadata in a real database, blocks on a shelf."""

import asyncio
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from dwd.base.ids import CONTROL_GROUP, ClusterId, NodeId
from dwd.base.limits import BUNDLED_BYTES_MAX
from dwd.meta.client import MetaClient
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.net.keys.keyring import Keyring, new_keyring
from dwd.objects.access_rules import Rules
from dwd.objects.at_rest import ObjectKeys
from dwd.objects.context import Context
from dwd.objects.memory_budgets import MemoryBudgets
from dwd.objects.put_batcher import PutBatcher
from dwd.objects.quotas import Quotas
from dwd.objects.service import ObjectService
from dwd.objects.trash import keep_deleted_buckets
from dwd.runtime.tasks import Tasks
from tests.support.fakes.block_store import FakeBlockStore
from tests.support.fakes.meta_group import CLUSTER
from tests.support.fakes.meta_nodes import CLOCK, Node, running, soon

INLINE_BYTES_MAX = 16 * 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class ObjectNode:
    """`read_ahead_failures`: what reads ahead ended with that nobody awaited."""

    service: ObjectService
    context: Context
    shelf: FakeBlockStore
    ring: Keyring
    meta: MetaClient
    groups: Node
    read_ahead_failures: list[BaseException]


@asynccontextmanager
async def object_node(
    root: Path,
    *,
    cluster: ClusterId = CLUSTER,
    authority: bytes = b"",
    shards: int = 1,
    version: int = NEWEST,
    count: int = 1,
) -> AsyncIterator[ObjectNode]:
    """The first of `count` nodes. Its groups have the newest version, as those of a running cluster soon do."""
    failures: list[BaseException] = []
    shelf, ring = FakeBlockStore(), new_keyring()
    with ThreadPoolExecutor(1) as hashing:
        async with (
            running(root, count, cluster=cluster, authority_certificate=authority, shards=shards) as nodes,
            Tasks("objects", lambda _name, error: failures.append(error)) as tasks,
        ):
            meta = nodes[NodeId(1)].client
            first, *others = range(OLDEST + 1, version + 1)
            for group in (CONTROL_GROUP, *meta.shards()):
                await meta.set_version(group, first, deadline=soon())  # with a session, the others keep their order
                await asyncio.gather(*(meta.set_version(group, later, deadline=soon()) for later in others))
            context = Context(
                meta=meta,
                blocks=shelf,
                keys=ObjectKeys(ring, meta.view),
                clock=CLOCK,
                hashing=hashing,
                tasks=tasks,
                inline_bytes_max=INLINE_BYTES_MAX,
                budgets=MemoryBudgets(CLOCK),
                batcher=PutBatcher(shelf, tasks, BUNDLED_BYTES_MAX),
                rules=Rules(meta),
                quotas=Quotas(meta, CLOCK),
            )
            keep_deleted_buckets(context)
            yield ObjectNode(
                service=ObjectService(context),
                context=context,
                shelf=shelf,
                ring=ring,
                meta=meta,
                groups=nodes[NodeId(1)],
                read_ahead_failures=failures,
            )
