"""Sets up the object API that a node's listeners and jobs share."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import structlog

from dwd.api.s3.document_buffers import DOCUMENTS
from dwd.base.errors import DwError
from dwd.base.settings.declaration import TIER
from dwd.blocks.devices.fragments import FragmentRouter
from dwd.blocks.placement.goals import policy_of
from dwd.blocks.placement.one_node_writes import Permission, judge_one_node_writes
from dwd.blocks.store import ErasureBlockStore, StoreOptions
from dwd.features.compliance.classification.write_screen import WriteScreen
from dwd.meta.client import MetaClient
from dwd.net.keys.vault import VaultKeys
from dwd.node.blocks.control_topology import ControlTopology
from dwd.node.config.settings import Settings
from dwd.node.context import ProcessContext
from dwd.objects.access_rules import Rules
from dwd.objects.at_rest import ObjectKeys
from dwd.objects.context import Context
from dwd.objects.memory_budgets import MemoryBudgets
from dwd.objects.put_batcher import PutBatcher
from dwd.objects.quotas import Quotas
from dwd.objects.tiering.remote_tiers import RemoteTiers
from dwd.objects.trash import keep_deleted_buckets
from dwd.objects.upload_budgets import DEFAULT_PARTIAL_BYTES, PARTIAL_BLOCKS
from dwd.objects.vault.logins import SharedLogins
from dwd.runtime.tasks import Tasks
from dwd.runtime.threads import start_thread_pool

HASH_THREADS = 2
_log = structlog.get_logger("dwd.node")


def make_block_store(
    process: ProcessContext, meta: MetaClient, topology: ControlTopology, router: FragmentRouter, tiers: RemoteTiers
) -> ErasureBlockStore:
    """Creates the block store from the settings."""

    def judge_bucket(name: str) -> Permission:
        row, stored = meta.view.bucket(name), meta.view.topology()
        if row is None:
            return Permission.FORBIDDEN
        return judge_one_node_writes(name, policy_of(row, stored), stored)

    return ErasureBlockStore(
        topology=topology,
        fragments=router,
        clock=process.clock,
        rng=process.rng,
        options=StoreOptions(
            small_block_bytes=process.settings.blocks.small_block_bytes,
            read_balance=process.settings.blocks.read_balance,
            tier=lambda: TIER.effective_value(meta.view.topology()),
            space_waiter=meta.space_waiter,
            judge_one_node_writes=judge_bucket,
        ),
        depots=tiers,
    )


def limit_upload_memory(settings: Settings) -> None:
    """Sizes the buffers that all listeners of this process share."""
    PARTIAL_BLOCKS.set_limit(settings.limits.slow_upload_bytes_total or DEFAULT_PARTIAL_BYTES)
    DOCUMENTS.limit = settings.limits.document_bytes_total


@asynccontextmanager
async def open_objects(process: ProcessContext, meta: MetaClient, store: ErasureBlockStore) -> AsyncIterator[Context]:
    """Opens the context of this node's object API. Requests and jobs share its memory budgets."""
    limit_upload_memory(process.settings)
    get_token = SharedLogins(meta, process.keyring, process.clock).get_token
    hashing = start_thread_pool(HASH_THREADS, "dwd-hash")
    try:
        async with Tasks("objects", _log_read_ahead_failure) as tasks:
            context = Context(
                meta=meta,
                blocks=store,
                keys=ObjectKeys(
                    process.keyring, meta.view, VaultKeys(process.keyring, process.clock, tasks, get_token)
                ),
                clock=process.clock,
                hashing=hashing,
                tasks=tasks,
                inline_bytes_max=process.settings.s3.inline_bytes_max,
                budgets=MemoryBudgets(process.clock),
                batcher=PutBatcher(store, tasks, process.settings.s3.bundled_bytes_max),
                screen=WriteScreen(meta=meta, threads=hashing, tasks=tasks, clock=process.clock, rng=process.rng),
                rules=Rules(meta),
                s3_region=process.settings.s3.region,
                quotas=Quotas(meta, process.clock),
            )
            keep_deleted_buckets(context)
            yield context
    finally:
        hashing.shutdown(wait=False, cancel_futures=True)


def _log_read_ahead_failure(name: str, error: BaseException) -> None:
    """Logs a read-ahead failure only if it is a bug. The reader of the object receives the error in any case."""
    if not isinstance(error, DwError):
        _log.error("read-ahead failed", task=name, exc_info=error)
