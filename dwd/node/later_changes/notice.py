"""Keeps the cluster's notice of this node's later changes up to date (`dwd.meta.set_aside_notices`)."""

import asyncio

import structlog

from dwd.api.admin.context import AdminContext
from dwd.base.errors import DwError
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.ids import hex_id
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.set_aside_notices import build_notice_name, count_later_changes
from dwd.node.context import NodeContext
from dwd.node.later_changes.files import count_changes, list_marked
from dwd.node.later_changes.survey import survey_marked

CHECK_SECONDS = 2.0
ACTION = "admin:LaterChanges"
_log = structlog.get_logger("dwd.node")


async def publish_later_changes(node: NodeContext, context: AdminContext) -> None:
    """Runs until this node has no later changes, and the cluster knows that."""
    files, root, is_surveyed = node.files, node.paths.set_aside, False

    def count_all() -> int:
        return sum(count_changes(files, directory) for directory in list_marked(files, root))

    while True:
        try:
            if not is_surveyed:
                await context.meta.refresh_view(deadline=context.deadline())
                await survey_marked(node, context.channels, even_without_plan=True)
                is_surveyed = True
            count = await asyncio.to_thread(count_all)
            await _publish(context, count)
            if not count:
                return
        except DwError as error:
            _log.debug("cannot publish the number of later changes yet", error=error.message)
        await asyncio.sleep(CHECK_SECONDS)


async def _publish(context: AdminContext, count: int) -> None:
    published = count_later_changes(context.meta.view.topology()).get(context.node, 0)
    if count == published:
        return
    command = SetSetting(name=build_notice_name(context.node), value=str(count) if count else "")
    await context.meta.control(command, deadline=context.deadline())
    context.note_event(
        AuditEvent(
            at_ms=context.clock.unix_ms(),
            kind=Kind.SYSTEM,
            outcome=Outcome.OK,
            action=ACTION,
            target=f"node/{hex_id(context.node)}",
            before=str(published),
            after=str(count),
            detail="later changes were set aside" if count > published else "later changes were dismissed on the node",
        )
    )
    await context.meta.refresh_view(deadline=context.deadline())
