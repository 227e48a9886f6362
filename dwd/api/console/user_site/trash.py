"""A user's page of the deleted and overwritten files in a folder.

`dwd.api.console.user_site.restores` decides what the user may see. The entries of an earlier bucket of the same name
are never read. A folder is restored by the job trash.restore, which the browser follows.
"""

from dataclasses import replace
from functools import partial
from urllib.parse import quote, unquote

from dwd.api.console.formats import with_query
from dwd.api.console.forms.fields import make_form_error
from dwd.api.console.page import Arguments, Done, Values
from dwd.api.console.pages.selection import SELECTED_MAX
from dwd.api.console.user_site.browsing import list_keys
from dwd.api.console.user_site.restores import (
    NOT_RESTORED,
    USER,
    Order,
    apply_as_user,
    describe_request,
    is_listable,
    is_offered,
    may_apply,
    may_restore,
    summarize_for_user,
)
from dwd.api.console.user_site.view import Content, UserPage, UserView
from dwd.base import gates
from dwd.base.errors import Conflict, NotFound, PermissionDenied
from dwd.base.ids import CONTROL_GROUP, JobId, job_name, parse_job_name, stamp_from_unix_ms, stamp_ms
from dwd.base.instants import parse_time
from dwd.base.json_form import from_json, to_json
from dwd.base.units import format_instant
from dwd.base.versions import Versioning
from dwd.meta.core.control.commands import CreateJob
from dwd.meta.core.control.job_rows import JobPlan, JobRow, JobState, arguments_of, plan_hash
from dwd.meta.core.shard.trash.commands import ListTrash, TrashCursor, TrashEntry
from dwd.meta.trash.client import Trash
from dwd.objects.authorisation import BucketAccess
from dwd.objects.core.names import KEY
from dwd.objects.part_access import may_upload
from dwd.objects.restore_plan import Outcome, Scope, list_offers, preview
from dwd.objects.restore_steps import Result, run_steps
from dwd.objects.trash_entries import format_cursor, parse_cursor

JOB_KIND = "trash.restore"
USERS_JOBS_MAX = 2
"""How many users' jobs may be unfinished before further users wait. A node must keep room for its own jobs."""
PAGES_READ_MAX = 50
"""How far one request searches for entries that the user may see."""
REQUEST_SECONDS = 5.0
"""How long one request waits for a job."""
_LAST_CHARACTER = "\U0010ffff"


async def _load_trash(view: UserView) -> Content:
    prefix, after, node = view.arguments["prefix"], view.arguments["after"], view.services.node
    _ = await list_keys(view, prefix, limit=1)  # checks and audits this like any other listing
    access, trash = await view.load_access(), Trash(node.meta, node.clock)
    entries, cursor = await _list_visible(trash, access, prefix, parse_cursor(after))
    scope = Scope(bucket=view.bucket, created=access.row.created, prefix=prefix)
    steps, is_whole = await preview(node.meta, node.clock, scope, partial(is_offered, access, prefix))
    note = ""
    if access.row.versioning is not Versioning.OFF:
        note = "this bucket keeps versions, so deleted files are listed under All versions"
    elif not trash.seconds(view.bucket):
        note = "this bucket keeps no trash"
    values = {
        "rows": [_describe_entry(entry) for entry in entries],
        "offers": list_offers(steps, is_whole=is_whole),
        "note": note,
        "first": with_query(view.path, prefix=prefix) if after else "",
        "later": with_query(view.path, prefix=prefix, after=format_cursor(cursor)) if cursor else "",
    }
    return Content(parts={"entries": values})


async def _list_visible(
    trash: Trash, access: BucketAccess, prefix: str, cursor: TrashCursor | None
) -> tuple[list[TrashEntry], TrashCursor | None]:
    """Returns a page, and where the next starts. Neither names a key in a subfolder that the user may not list."""
    query = ListTrash(bucket=access.row.name, created=access.row.created, prefix=prefix, limit=SELECTED_MAX)
    visible: list[TrashEntry] = []
    for _ in range(PAGES_READ_MAX):
        page = await trash.page(replace(query, after=cursor))
        visible += (
            each
            for each in page.entries
            if not each.restored
            and is_listable(access, prefix, each.object.key)
            and may_restore(access, each.object, each.removed)
        )
        if len(visible) > SELECTED_MAX:
            return visible[:SELECTED_MAX], visible[SELECTED_MAX - 1].cursor
        if (cursor := page.next) is None:
            break
        if not is_listable(access, prefix, cursor.key):
            cursor = replace(cursor, key=cursor.key[: cursor.key.index("/", len(prefix)) + 1] + _LAST_CHARACTER)
    return visible, cursor


async def _restore_folder(view: UserView, form: Arguments) -> Done:
    """Starts the folder's job, or reports on the one that the form names."""
    if form["job"]:
        return await _follow_job(view, parse_job_name(form["job"]))
    prefix, node, who = view.arguments["prefix"], view.services.node, view.credential.who
    _ = await list_keys(view, prefix, limit=1)
    if node.meta.version(CONTROL_GROUP) < gates.USER_RESTORES:
        raise Conflict(NOT_RESTORED, "the store is being upgraded", hint="restore single files until that has ended")
    since_ms = parse_time(form["since"], node.clock.unix_ms(), code="trash.arguments") if form["since"] else 0
    access, since = await view.load_access(), format_instant(since_ms) if since_ms else ""
    scope = Scope(bucket=view.bucket, created=access.row.created, prefix=prefix, since=stamp_from_unix_ms(since_ms))
    steps, is_whole = await preview(node.meta, node.clock, scope, partial(is_offered, access, prefix))
    if is_whole and not steps:
        return Done(message=summarize_for_user(Result()))
    unpaused = (row for row in node.jobs.live() if row.state is not JobState.PAUSED)
    others = [row for row in unpaused if _is_users_job(row) and row.asked_by != who]
    if len(others) >= USERS_JOBS_MAX:
        _ = await _await_job(view, others[0].job)
        return Done(message="Waiting for the restores of other users.", repeat_with={"since": since})
    view.limit_creation()
    order = Order(
        arguments={
            name: text for name, text in (("bucket", view.bucket), ("prefix", prefix), ("since", since)) if text
        },
        created=scope.created,
        access_key=view.session.login.keys.access_key,
        session_token=view.session.login.keys.session_token,
        facts=access.caller.facts,
        request=replace(describe_request(view.incoming.request, view.bucket, prefix), headers={}, query={}),
    )
    plan = JobPlan(
        steps=("restore",),
        lines=(f"restore the files of a folder in bucket {view.bucket} that {who} may read and write",),
        total=len(steps) if is_whole else 0,
        unit="entries",
        details=to_json(order),
    )
    arguments = arguments_of({USER: who})
    command = CreateJob(
        kind=JOB_KIND, arguments=arguments, plan=plan, plan_hash=plan_hash(JOB_KIND, arguments, plan), asked_by=who
    )
    receipt = await node.meta.control(command, deadline=node.deadline())
    running = _find_own_order(view, await node.jobs.get(receipt.job_id, deadline=node.deadline()))
    if running is None or running.arguments != order.arguments:
        raise Conflict(NOT_RESTORED, "another restore of yours is still running", hint="try again when it has ended")
    return await _follow_job(view, receipt.job_id)


async def _follow_job(view: UserView, job: JobId) -> Done:
    node = view.services.node
    if _find_own_order(view, await node.jobs.get(job, deadline=node.deadline())) is None:
        raise NotFound("job.not_found", f"job {job_name(job)} not found")
    row = await _await_job(view, job)
    if not row.is_finished:
        share = f"{row.done:,} of {row.total:,}" if row.total else f"{row.done:,}"
        return Done(message=f"Restoring: {share} done. You may leave this page.", repeat_with={"job": job_name(job)})
    if row.state is JobState.DONE:
        return Done(message=row.result)
    if row.error_code == NOT_RESTORED:
        raise Conflict(NOT_RESTORED, row.error)
    raise Conflict(NOT_RESTORED, f"job {job_name(job)} has stopped early", hint="try again, or ask an administrator")


async def _await_job(view: UserView, job: JobId) -> JobRow:
    node = view.services.node
    return [row async for row in node.jobs.watch(job, deadline=node.deadline(REQUEST_SECONDS))][-1]


def _is_users_job(row: JobRow) -> bool:
    return row.kind == JOB_KIND and row.arguments == arguments_of({USER: row.asked_by})


def _find_own_order(view: UserView, row: JobRow) -> Order | None:
    """Returns the job's order if this session's credentials have given it. The user's other keys may see more."""
    order = from_json(Order, row.plan.details) if _is_users_job(row) and row.asked_by == view.credential.who else None
    return order if order and order.access_key == view.session.login.keys.access_key else None


async def _restore_file(view: UserView, form: Arguments, *, replaces: bool) -> Done:
    if (target := parse_cursor(unquote(form["selected.1"]))) is None or not target.key:
        raise make_form_error("no file is selected", "reload the page")
    KEY.check(target.key)
    access, node, result = await view.load_access(), view.services.node, Result()
    if not may_upload(access, target.key):
        with view.middleware.record_denials(describe_request(view.incoming.request, view.bucket, target.key)):
            raise PermissionDenied("objects.access_denied", "restoring a file needs s3:PutObject")
    scope = Scope(
        bucket=view.bucket,
        created=access.row.created,
        prefix=target.key,
        exact=True,
        entry=target.entry,
        replaces=replaces,
    )
    steps, _ = await preview(node.meta, node.clock, scope, partial(may_apply, access))
    run = partial(apply_as_user, view.services.objects, view.middleware, view.incoming.request, access)
    for _, error in await run_steps(view.services.objects, steps, run, result):
        raise error
    if result.count(Outcome.KEY_EXISTS, Outcome.SUPERSEDED):
        raise Conflict(NOT_RESTORED, "a file of this name exists", hint="delete that file first")
    if not steps:
        raise NotFound("console.not_in_trash", "the file is no longer in the trash", hint="reload the page")
    return Done(message=summarize_for_user(result))


def _encode_token(entry: TrashEntry) -> str:
    """Names an entry in a form. It is percent-encoded, because browsers would change line endings in the key."""
    return quote(format_cursor(entry.cursor))


def _describe_entry(entry: TrashEntry) -> Values:
    return {
        "key": entry.object.key,
        "size": entry.object.size,
        "removed_unix_ms": stamp_ms(entry.removed),
        "cause": entry.cause.name.lower(),
        "token": _encode_token(entry),
    }


PAGE = UserPage(
    path="/ui/buckets/{bucket}/trash",
    title="Trash of {bucket}",
    template="trash.html",
    load=_load_trash,
    actions={
        "restore": partial(_restore_file, replaces=False),
        "replace": partial(_restore_file, replaces=True),
        "restore-folder": _restore_folder,
    },
)
