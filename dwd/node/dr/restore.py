"""Restores on one node."""

from __future__ import annotations

from functools import partial

from dwd.base.json_form import from_json
from dwd.dr.backup.urging import urge_all
from dwd.dr.parts import DrParts
from dwd.dr.restore.attempts import AttemptSweeper
from dwd.dr.restore.founding import Founder, Order
from dwd.dr.restore.instant import InstantRestores
from dwd.dr.restore.job import RestoreKind
from dwd.dr.restore.progress import why_not_ready
from dwd.dr.restore.sources import Sources
from dwd.dr.take_over import TakeOverKind
from dwd.jobs.kinds import JobKind
from dwd.node.essentials import Essentials
from dwd.node.initialise import RESTORE_CONTEXT
from dwd.objects.buckets import require_restored
from dwd.observability.health import Check
from dwd.runtime import portable
from dwd.runtime.worker import Worker
from dwd.security.sealing import open_sealed


def restore_kinds(parts: DrParts) -> tuple[JobKind, ...]:
    """Returns the kinds of jobs, and lets reads and deletions consult their repositories."""
    sources = Sources(parts)
    parts.objects.restores.port = InstantRestores(sources)
    parts.meta.deletion_checks.append(partial(require_restored, parts.objects))
    return (RestoreKind(sources, partial(urge_all, parts)), TakeOverKind(sources))


def restore_workers(essentials: Essentials, parts: DrParts) -> tuple[Worker, ...]:
    """Returns the founder too where `dwd init --from-backup` has left an order. Raises Corrupt."""
    path = essentials.paths.restore_order
    if not portable.exists(path):
        return (AttemptSweeper(parts),)
    order = from_json(Order, open_sealed(essentials.identity.sealing, path.read_bytes(), context=RESTORE_CONTEXT))
    return AttemptSweeper(parts), Founder(parts, order, partial(path.unlink, missing_ok=True))


def restore_check(essentials: Essentials, parts: DrParts) -> Check:
    """Returns the check of readiness. The first node knows of its order before control does."""
    path = essentials.paths.restore_order
    was_ordered = portable.exists(path)

    def check() -> str:
        why = why_not_ready(parts) if parts.meta.view.topology_or_none() else ""
        return why or ("this cluster is still to be restored" if was_ordered and portable.exists(path) else "")

    return check
