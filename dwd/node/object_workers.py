"""Creates the workers for lifecycle rules, storage class transitions and webhook notifications."""

from collections.abc import Callable
from functools import partial

from dwd.base.clock import Clock
from dwd.base.notifications import MINIO_WEBHOOK
from dwd.blocks.healing.class_worker import ClassWorker
from dwd.blocks.store import ErasureBlockStore
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import KeySource
from dwd.meta.view import ControlView
from dwd.net.keys.keyring import Keyring
from dwd.net.keys.remote_keys import PURPOSE, decrypt_remote_keys
from dwd.node.context import NodeContext
from dwd.objects.lifecycle.restores import RestoreWorker
from dwd.objects.lifecycle.worker import LifecycleWorker
from dwd.objects.notifications.disk_budget import DiskBudget
from dwd.objects.notifications.outbox_worker import OutboxWorker
from dwd.objects.notifications.webhook import HttpPoster, Webhook, build_webhook_url
from dwd.objects.notifications.worker import NotifyWorker
from dwd.objects.tiering.orphan_sweep import TierSweep
from dwd.objects.tiering.remote_tiers import RemoteTiers
from dwd.runtime.passes import Passes
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Worker


def make_lifecycle_workers(
    meta: MetaClient,
    catalogue: BlockCatalogue,
    store: ErasureBlockStore,
    tiers: RemoteTiers,
    clock: Clock,
    passes: Passes | None = None,
) -> tuple[Worker, ...]:
    """Returns the lifecycle and tiering workers. They are idle on nodes that lead no shard."""
    return (
        LifecycleWorker(meta=meta, clock=clock),
        ClassWorker(meta=meta, catalogue=catalogue, store=store, clock=clock),
        RestoreWorker(meta=meta, clock=clock),
        TierSweep(meta=meta, depots=tiers, clock=clock, passes=passes),
    )


def make_notification_workers(context: NodeContext, meta: MetaClient, tasks: Tasks) -> tuple[Worker, ...]:
    disk = partial(context.files.free_bytes, context.paths.data)
    budget = DiskBudget(node=context.identity.node_id, meta=meta, disk=disk, clock=context.clock)
    outbox = OutboxWorker(meta=meta, clock=context.clock, room=budget)
    _ = tasks.spawn(outbox.export_metrics(), name="outbox gauges")
    sender = NotifyWorker(
        meta=meta,
        clock=context.clock,
        tasks=tasks,
        poster=HttpPoster(),
        webhook_of=webhooks(meta.view, context.keyring),
        region=context.settings.s3.region,
    )
    return sender, outbox


def webhooks(view: ControlView, keyring: Keyring) -> Callable[[str], Webhook | None]:
    """Returns a function that looks up a webhook by name.

    The name is that of a remote (an external endpoint registered with the cluster), optionally followed by a slash and
    a URL path.
    """
    ring = keyring.for_purpose(PURPOSE)

    def find_webhook(name: str) -> Webhook | None:
        remote, _, path = name.partition("/")
        row = view.remote(remote)
        if row is None or not row.endpoint:
            return None
        secret = decrypt_remote_keys(ring, remote, row.sealed_keys)[0] if row.source is KeySource.STORED else ""
        return Webhook(
            name=name,
            url=build_webhook_url(row.endpoint, path),
            authority=row.authority,
            secret=secret,
            as_minio=row.access_key == MINIO_WEBHOOK,
        )

    return find_webhook
