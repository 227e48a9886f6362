"""Makes backup policies release the lost blocks that a restore has replaced.

A policy's changelog hold keeps every replaced block until the policy's next run, and the status counts such blocks as
unreadable. A run is started only if no damaged version is left in the policy's scope. Otherwise it would make a backup
without their data the latest one, while the operator is still restoring from the latest one.
"""

from dwd.base.errors import DwError
from dwd.base.ids import job_name
from dwd.features.backup.capture.policy_cursors import RUN_KIND, policy_cursors
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import Scope
from dwd.meta.core.fencing import Fence


async def release_replaced_blocks(dr: DrContext, fence: Fence, target: Scope, is_repaired: bool) -> list[str]:
    """Returns a note for each policy that holds blocks which a restore into `target` has replaced.

    `is_repaired` says that no damaged version is left there. Only then are policies started.
    """
    notes = list[str]()
    for name, cursor in [(record.name, record.value) async for record in policy_cursors(dr).each()]:
        scope = cursor.source.scope
        is_covered = target.covers(scope.bucket, scope.prefix)
        if not cursor.hold or cursor.archive or not (is_covered or scope.covers(target.bucket, target.prefix)):
            continue  # an archiver releases the blocks by itself
        note = f"policy {name} holds the replaced blocks until its next run; run `dwctl backup run {name}`"
        if is_repaired and is_covered:
            arguments = {"policy": name, "automatic": "true"}
            try:
                job, _ = await dr.jobs.start(
                    RUN_KIND, arguments, asked_by="restore", deadline=dr.deadline(), fence=fence
                )
            except DwError as error:
                note += f" (it did not start: {error.message})"
            else:
                note = f"{job_name(job)} runs policy {name}, which releases the replaced blocks"
        notes.append(note)
    return notes
