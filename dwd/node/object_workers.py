"""Workers that do with objects what their buckets ask for: lifecycle rules, storage classes, messages to webhooks."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from dwd.blocks.healing.class_worker import ClassWorker
from dwd.blocks.store import ErasureBlockStore
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.control.rows import KeySource
from dwd.meta.view import ControlView
from dwd.net.keys.keyring import Keyring
from dwd.net.keys.remote_keys import PURPOSE, decrypt_remote_keys
from dwd.node.context import NodeContext
from dwd.node.metadata import Metadata
from dwd.objects.lifecycle.restores import RestoreWorker
from dwd.objects.lifecycle.worker import LifecycleWorker
from dwd.objects.notifications.disk_budget import DiskBudget
from dwd.objects.notifications.outbox_worker import OutboxWorker
from dwd.objects.notifications.webhook import HttpPoster, Webhook
from dwd.objects.notifications.worker import NotifyWorker
from dwd.objects.tiering.orphan_sweep import TierSweep
from dwd.objects.tiering.remote_tiers import RemoteTiers
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Worker


def object_workers(
    node_context: NodeContext,
    metadata: Metadata,
    catalogue: BlockCatalogue,
    store: ErasureBlockStore,
    depots: RemoteTiers,
    tasks: Tasks,
) -> tuple[Worker, ...]:
    """Make the workers that look after objects. Each rests on nodes that lead no shard."""
    meta, clock = metadata.client, node_context.clock
    disk = partial(node_context.files.free_bytes, node_context.paths.data)
    room = DiskBudget(node=node_context.identity.node_id, meta=meta, disk=disk, clock=clock)
    outbox = OutboxWorker(meta=meta, clock=clock, room=room)
    _ = tasks.spawn(outbox.export(), name="outbox gauges")
    return (
        LifecycleWorker(meta=meta, clock=clock),
        ClassWorker(meta=meta, catalogue=catalogue, store=store, clock=clock),
        RestoreWorker(meta=meta, clock=clock),
        TierSweep(meta=meta, depots=depots, clock=clock),
        _notify_worker(node_context, metadata, tasks),
        outbox,
    )


def _notify_worker(node_context: NodeContext, metadata: Metadata, tasks: Tasks) -> NotifyWorker:
    return NotifyWorker(
        meta=metadata.client,
        clock=node_context.clock,
        tasks=tasks,
        poster=HttpPoster(),
        webhook_of=webhooks(metadata.client.view, node_context.keyring),
        region=node_context.settings.s3.region,
    )


def webhooks(view: ControlView, keyring: Keyring) -> Callable[[str], Webhook | None]:
    """Returns what finds a webhook among the remotes, by REMOTE or REMOTE/PATH."""
    ring = keyring.for_purpose(PURPOSE)

    def webhook_of(name: str) -> Webhook | None:
        remote, _, path = name.partition("/")
        row = view.remote(remote)
        if row is None or not row.endpoint:
            return None
        secret = decrypt_remote_keys(ring, remote, row.sealed_keys)[0] if row.source is KeySource.STORED else ""
        return Webhook(name=name, url=f"{row.endpoint}/{path}", authority=row.authority, secret=secret)

    return webhook_of
