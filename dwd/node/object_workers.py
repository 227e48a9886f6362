"""Workers that do with objects what their buckets ask for: lifecycle rules, storage classes, messages to webhooks."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from dwd.blocks.store import ErasureBlockStore
from dwd.healing.class_worker import ClassWorker
from dwd.lifecycle.restores import RestoreWorker
from dwd.lifecycle.worker import LifecycleWorker
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.control.remote_rows import KeySource
from dwd.meta.view import ControlView
from dwd.node.essentials import Essentials
from dwd.node.metadata import Metadata
from dwd.notifying.disk_room import DiskRoom
from dwd.notifying.outbox_worker import OutboxWorker
from dwd.notifying.webhook import HttpPoster, Webhook
from dwd.notifying.worker import NotifyWorker
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Worker
from dwd.security.keyring import Keyring
from dwd.security.remote_keys import PURPOSE, open_remote_keys
from dwd.transfer.depot_sweep import DepotSweep
from dwd.transfer.depots import RemoteDepots


def object_workers(
    essentials: Essentials,
    metadata: Metadata,
    catalogue: BlockCatalogue,
    store: ErasureBlockStore,
    depots: RemoteDepots,
    tasks: Tasks,
) -> tuple[Worker, ...]:
    """Make the workers that look after objects. Each rests on nodes that lead no shard."""
    meta, clock = metadata.client, essentials.clock
    disk = partial(essentials.files.free_bytes, essentials.paths.data)
    room = DiskRoom(node=essentials.identity.node_id, meta=meta, disk=disk, clock=clock)
    outbox = OutboxWorker(meta=meta, clock=clock, room=room)
    _ = tasks.spawn(outbox.export(), name="outbox gauges")
    return (
        LifecycleWorker(meta=meta, clock=clock),
        ClassWorker(meta=meta, catalogue=catalogue, store=store, clock=clock),
        RestoreWorker(meta=meta, clock=clock),
        DepotSweep(meta=meta, depots=depots, clock=clock),
        _notify_worker(essentials, metadata, tasks),
        outbox,
    )


def _notify_worker(essentials: Essentials, metadata: Metadata, tasks: Tasks) -> NotifyWorker:
    return NotifyWorker(
        meta=metadata.client,
        clock=essentials.clock,
        tasks=tasks,
        poster=HttpPoster(),
        webhook_of=webhooks(metadata.client.view, essentials.keyring),
        region=essentials.settings.s3.region,
    )


def webhooks(view: ControlView, keyring: Keyring) -> Callable[[str], Webhook | None]:
    """Returns what finds a webhook among the remotes, by REMOTE or REMOTE/PATH."""
    ring = keyring.for_purpose(PURPOSE)

    def webhook_of(name: str) -> Webhook | None:
        remote, _, path = name.partition("/")
        row = view.remote(remote)
        if row is None or not row.endpoint:
            return None
        secret = open_remote_keys(ring, remote, row.sealed_keys)[0] if row.source is KeySource.STORED else ""
        return Webhook(name=name, url=f"{row.endpoint}/{path}", authority=row.authority, secret=secret)

    return webhook_of
