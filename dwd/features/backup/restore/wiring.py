"""Restores on one node."""

from __future__ import annotations

from functools import partial

from dwd.base.json_form import from_json
from dwd.features.backup.capture.flush import force_flush_all
from dwd.features.backup.context import DrContext
from dwd.features.backup.restore.attempts import AttemptSweeper
from dwd.features.backup.restore.bootstrap import BootstrapSpec, BootstrapWorker
from dwd.features.backup.restore.instant import InstantRestores
from dwd.features.backup.restore.job import RestoreKind
from dwd.features.backup.restore.progress import why_not_ready
from dwd.features.backup.restore.sources import Sources
from dwd.features.backup.take_over import TakeOverKind
from dwd.meta.jobs.kinds import JobKind
from dwd.net.keys.node_encryption import decrypt_box
from dwd.node.context import NodeContext
from dwd.node.initialise import RESTORE_CONTEXT
from dwd.objects.buckets import require_restored
from dwd.runtime import portable
from dwd.runtime.observability.health import Check
from dwd.runtime.worker import Worker


def restore_kinds(parts: DrContext) -> tuple[JobKind, ...]:
    """Returns the kinds of jobs, and lets reads and deletions consult their repositories."""
    sources = Sources(parts)
    parts.objects.restores.port = InstantRestores(sources)
    parts.meta.deletion_checks.append(partial(require_restored, parts.objects))
    return (RestoreKind(sources, partial(force_flush_all, parts)), TakeOverKind(sources))


def restore_workers(node_context: NodeContext, parts: DrContext) -> tuple[Worker, ...]:
    """Returns the founder too where `dwd init --from-backup` has left an order. Raises Corrupt."""
    path = node_context.paths.restore_order
    if not portable.exists(path):
        return (AttemptSweeper(parts),)
    order = from_json(
        BootstrapSpec, decrypt_box(node_context.identity.sealing, path.read_bytes(), context=RESTORE_CONTEXT)
    )
    return AttemptSweeper(parts), BootstrapWorker(parts, order, partial(path.unlink, missing_ok=True))


def restore_check(node_context: NodeContext, parts: DrContext) -> Check:
    """Returns the check of readiness. The first node knows of its order before control does."""
    path = node_context.paths.restore_order
    was_ordered = portable.exists(path)

    def check() -> str:
        why = why_not_ready(parts) if parts.meta.view.topology_or_none() else ""
        return why or ("this cluster is still to be restored" if was_ordered and portable.exists(path) else "")

    return check
