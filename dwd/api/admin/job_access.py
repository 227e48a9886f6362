"""Who has a say over which kind of job. The methods that take a kind ask here, after `dwd.api.plugins.access`."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from dwd.api.admin.context import AdminContext
from dwd.api.plugins.access import ADMINS, CONTENTS, RUNNING, denied
from dwd.features.upgrade.core.values import FINALIZE, ROLLBACK
from dwd.features.upgrade.rollback import is_raised
from dwd.meta.core.control.rows import Role

JOBS: Mapping[str, frozenset[Role]] = {
    "authority.drop": ADMINS,
    "authority.rotate": ADMINS,
    "class.dispose": ADMINS,
    "backup.run": CONTENTS,
    "backup.restore": ADMINS,
    "backup.take_over": ADMINS,
    "backup.lock": ADMINS,
    "backup.prune": ADMINS,
    "backup.verify": CONTENTS,
    "bucket.copy": RUNNING,
    "bucket.empty": RUNNING,
    "bucket.import": RUNNING,
    "bucket.leave": RUNNING,
    "bucket.mirror": RUNNING,
    "bucket.profile": RUNNING,
    "cluster.verify": CONTENTS,
    "device.drain": RUNNING,
    "device.retire": RUNNING,
    "device.undrain": RUNNING,
    "drill.run": RUNNING,
    "failover.leader": RUNNING,
    "failover.node": RUNNING,
    "failover.zone": RUNNING,
    "keyring.rotate": ADMINS,
    "node.drain": RUNNING,
    "node.remove": RUNNING,
    "node.replace": RUNNING,
    "node.undrain": RUNNING,
    "object.delete": RUNNING,
    "region.drain": RUNNING,
    "region.failback": RUNNING,
    "region.failover": RUNNING,
    "region.fence": RUNNING,
    "region.remove": ADMINS,
    "region.seed": RUNNING,
    "runbook.run": RUNNING,
    "scrub": RUNNING,
    "shard.merge": RUNNING,
    "shard.move": RUNNING,
    "shard.split": RUNNING,
    "upgrade.finalize": ADMINS,
    "upgrade.regions": RUNNING,
    "upgrade.roll": RUNNING,
    "upgrade.rollback": RUNNING,
}
"""Who may start, pause, resume and cancel jobs of each kind. One that only reads is for backups too."""


COSTLY_PLANS = frozenset({"upgrade.regions", "upgrade.roll"})
"""Planning these runs programs on every node, so it is only for those who may start them."""


def require_job(role: Role, kind: str, arguments: Collection[str] = ()) -> None:
    """Raises PermissionDenied when an operator of this role has no say over jobs of `kind`, or over one that
    the arguments would have started later.
    """
    roles = JOBS.get(kind, ADMINS)
    if role not in roles:
        raise denied(role, f"has no say over jobs of kind {kind[:64]}", roles)
    if kind in {"upgrade.regions", "upgrade.roll"} and "auto_finalize" in arguments:
        require_job(role, "upgrade.finalize")


async def require_start(context: AdminContext, role: Role, kind: str, arguments: Collection[str]) -> None:
    """Raises as `require_job` does. Undoing a finalised upgrade loses data, so it needs the right to finalise."""
    require_job(role, kind, arguments)
    if kind == ROLLBACK and role not in JOBS[FINALIZE]:
        upgrade = await context.upgrades.book.newest()
        if upgrade is not None and is_raised(upgrade):
            raise denied(role, "may not roll back an upgrade that was finalised", JOBS[FINALIZE])
