"""Keeps the grants of a deleted user or role from passing to the next one of that name. A role is called role/NAME.

Grants are removed before the deletion, so that a failed deletion can be repeated. They are looked for again before a
name is used, because an earlier release, a restore or another region may have left some.

Hazard: like any two changes of one bucket policy in different regions at once, only the later one is kept.
"""

import asyncio
from contextlib import suppress
from functools import partial

import structlog

from dwd.api.admin.context import AdminContext
from dwd.base.errors import NotFound
from dwd.meta.core.control.iam.entities import GENERATION, Entity
from dwd.meta.records import retry_on_conflict
from dwd.meta.view import ControlView
from dwd.objects.access.deleted_names import remove_grants
from dwd.objects.access.principals import ROLE
from dwd.objects.access.stored_format import ACL, POLICY
from dwd.objects.iam.generations import FIRST_GENERATION, record_deletion, was_deleted

_log = structlog.get_logger("dwd.admin")


def is_unused(view: ControlView, name: str) -> bool:
    if name.startswith(ROLE):
        return not view.iam_attributes(Entity.ROLE, name.removeprefix(ROLE))
    return view.user(name) is None


async def prepare_deletion(context: AdminContext, name: str) -> None:
    """Ends the grants of a user or role that is about to be deleted. Raises the errors of a proposal."""
    await context.meta.refresh_view(deadline=context.deadline())
    if is_unused(context.meta.view, name):
        return
    if not name.startswith(ROLE):
        await record_deletion(context.meta, context.clock, name)
    await _clear_buckets(context, name, is_new=False)


async def prepare_creation(context: AdminContext, name: str) -> dict[str, str]:
    """Ends the grants that are left under an unused name. Returns the attributes that a new user of that name needs."""
    meta = context.meta
    await meta.refresh_view(deadline=context.deadline())
    had_grants = await _clear_buckets(context, name, is_new=True)
    was_used = had_grants or was_deleted(meta.view, name)
    return {GENERATION: str(context.clock.unix_ms()) if was_used else FIRST_GENERATION}


async def _clear_buckets(context: AdminContext, name: str, *, is_new: bool) -> bool:
    """Removes the name's grants from all bucket policies and ACLs, and returns whether it had any."""
    meta, spelling, had_grants = context.meta, name.removeprefix(ROLE).encode(), False

    async def clear(bucket: str, kind: str) -> bool:
        old = meta.view.documents(bucket).get(kind, b"")
        may_have_name = spelling in old or b"\\u" in old
        if not may_have_name or (is_new and not is_unused(meta.view, name)):
            return False
        if (new := remove_grants(kind, old, lambda other: other == name, only_verified=is_new)) == old:
            return False
        try:
            await meta.set_bucket_document(bucket, kind, new, fenced=False, replaces=old, deadline=context.deadline())
        finally:
            await meta.refresh_view(deadline=context.deadline())
        _log.info("removed the grants of a deleted user or role", name=name, bucket=bucket, kind=kind)
        return True

    async for bucket in meta.view.iter_buckets_mentioning((POLICY, ACL), (spelling.decode(), "\\u")):
        for kind in (POLICY, ACL):
            with suppress(NotFound):  # the bucket was deleted meanwhile
                what, attempt = f"the {kind} of {bucket}", partial(clear, bucket, kind)
                had_grants |= await retry_on_conflict(what, attempt, conflict="meta.document_changed")
            await asyncio.sleep(0)
    return had_grants
