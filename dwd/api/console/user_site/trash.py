"""A user's page of the deleted and overwritten files in a folder.

Invariants: users see and restore only entries that they may read and write under today's policies, judged with each
entry's own tags and ACL. The entries of an earlier bucket of the same name are never read. A user who took a
deleted user's name sees nothing that was removed before, because a policy may grant a folder by that name.

A restore runs in the user's requests and not as a job, so that each file is checked and audited with the session's
present rights. The browser repeats the request until the folder is done.
"""

from __future__ import annotations

from contextlib import aclosing
from dataclasses import replace
from functools import partial
from urllib.parse import quote, unquote

from dwd.api.console.formats import format_sentence, with_query
from dwd.api.console.forms.fields import make_form_error
from dwd.api.console.page import Arguments, Done, Values
from dwd.api.console.pages.selection import FAILURES_SHOWN, SELECTED_MAX, describe_failure
from dwd.api.console.user_site.browsing import list_keys
from dwd.api.console.user_site.view import Content, UserPage, UserView, simplify_error
from dwd.base.errors import Conflict, NotFound, PermissionDenied
from dwd.base.ids import Stamp, stamp_from_unix_ms, stamp_ms
from dwd.base.instants import parse_time
from dwd.base.numbers import parse_number
from dwd.base.units import counted
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.core.shard.trash.commands import ListTrash, TrashCursor, TrashEntry
from dwd.meta.trash.client import Trash
from dwd.net.middleware.request import Effect, Request
from dwd.objects.access.actions import Action
from dwd.objects.attribution import identify_writer
from dwd.objects.authorisation import BucketAccess
from dwd.objects.context import version_id
from dwd.objects.core.headers import decode_headers
from dwd.objects.core.names import KEY
from dwd.objects.iam.generations import predates_user
from dwd.objects.part_access import may_upload
from dwd.objects.restore_plan import Outcome, Scope, Step, build_filter, iter_pages, list_offers, preview
from dwd.objects.restore_steps import Result, apply_step, describe_expiry, find_loss, run_steps
from dwd.objects.trash_entries import format_cursor, parse_cursor

PAGES_READ_MAX = 50
"""How far one request searches for entries that the user may see."""
REQUEST_SECONDS, SEARCH_SECONDS = 5.0, 20.0
"""How long one request restores, and how long it searches for a first file that the user may restore."""
_LAST_CHARACTER = "\U0010ffff"


def _may_restore(access: BucketAccess, row: ObjectRow, removed: Stamp) -> bool:
    if row.marker or (access.view and predates_user(access.view, access.caller.user, removed)):
        return False
    is_plain = row.version == NULL_VERSION and access.row.versioning is not Versioning.ENABLED
    reading = access.decide(
        Action.GET_OBJECT, row.key, decode_headers(row.headers), version="" if is_plain else version_id(row)
    )
    return reading.allowed and may_upload(access, row.key)


def _is_listable(access: BucketAccess, prefix: str, key: str) -> bool:
    return (
        "/" not in key[len(prefix) :] or access.decide(Action.LIST_BUCKET, None, said={"s3:prefix": (prefix,)}).allowed
    )


def _is_offered(access: BucketAccess, prefix: str, step: Step) -> bool:
    return _is_listable(access, prefix, step.row.key) and _may_restore(access, step.row, step.removed)


async def _load_trash(view: UserView) -> Content:
    prefix, after, node = view.arguments["prefix"], view.arguments["after"], view.services.node
    _ = await list_keys(view, prefix, limit=1)  # checks and audits this like any other listing
    access, trash = await view.load_access(), Trash(node.meta, node.clock)
    entries, cursor = await _list_visible(trash, access, prefix, parse_cursor(after))
    scope = Scope(bucket=view.bucket, created=access.row.created, prefix=prefix)
    steps, is_whole = await preview(node.meta, node.clock, scope, partial(_is_offered, access, prefix))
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
            and _is_listable(access, prefix, each.object.key)
            and _may_restore(access, each.object, each.removed)
        )
        if len(visible) > SELECTED_MAX:
            return visible[:SELECTED_MAX], visible[SELECTED_MAX - 1].cursor
        if (cursor := page.next) is None:
            break
        if not _is_listable(access, prefix, cursor.key):
            cursor = replace(cursor, key=cursor.key[: cursor.key.index("/", len(prefix)) + 1] + _LAST_CHARACTER)
    return visible, cursor


async def _restore_folder(view: UserView, form: Arguments) -> Done:
    """Restores the folder's files from `after` on, for a few seconds. The form carries the counts so far."""
    prefix, after, node = view.arguments["prefix"], unquote(form["after"]), view.services.node
    _ = await list_keys(view, prefix, limit=1)
    access, began = await view.load_access(), node.clock.monotonic()
    since_ms = parse_time(form["since"], node.clock.unix_ms(), code="trash.arguments") if form["since"] else 0
    scope = Scope(bucket=view.bucket, created=access.row.created, prefix=prefix, since=stamp_from_unix_ms(since_ms))
    accepts = build_filter(partial(_is_offered, access, prefix))
    result, last = _decode_result(form), ""
    async with aclosing(iter_pages(node.meta, node.clock, scope, after)) as pages:
        async for page in pages:
            steps = list(filter(accepts, page.steps))
            if failures := await run_steps(view.services.objects, steps, partial(_apply_step, view, access), result):
                shown = (describe_failure(key, simplify_error(error)) for key, error in failures[:FAILURES_SHOWN])
                message = f"restored {counted(result.count(Outcome.RESTORED), 'file')}. Failed: {'; '.join(shown)}"
                raise Conflict("console.not_restored", message, hint="the others are still listed")
            # The browser may learn only keys that the user can see.
            last = next((step.row.key for step in reversed(steps) if step.row.key <= page.after), last)
            if not page.is_last and node.clock.monotonic() - began > (REQUEST_SECONDS if last else SEARCH_SECONDS):
                if not last:
                    raise Conflict("console.not_restored", "this folder is too large", hint="restore its subfolders")
                restored = result.count(Outcome.RESTORED)
                more = {"after": quote(last), **_encode_result(result)}
                return Done(message=f"Restored {counted(restored, 'file', commas=True)} so far.", repeat_with=more)
    return _conclude(result, has_gap=await find_loss(view.services.objects, scope, result) is not None)


def _encode_result(result: Result) -> dict[str, str]:
    counts = {outcome.name.lower(): str(result.count(outcome)) for outcome in Outcome}
    return counts | {"expiring": str(result.expiring), "first_removed_ms": str(result.first_removed_ms)}


def _decode_result(form: Arguments) -> Result:
    return Result(
        counts={outcome.name: parse_number(form[outcome.name.lower()]) or 0 for outcome in Outcome},
        expiring=parse_number(form["expiring"]) or 0,
        first_removed_ms=parse_number(form["first_removed_ms"]) or 0,
    )


async def _restore_file(view: UserView, form: Arguments, *, replaces: bool) -> Done:
    if (target := parse_cursor(unquote(form["selected.1"]))) is None or not target.key:
        raise make_form_error("no file is selected", "reload the page")
    KEY.check(target.key)
    access, node, result = await view.load_access(), view.services.node, Result()
    if not may_upload(access, target.key):
        with view.middleware.record_denials(_describe_request(view, target.key)):
            raise PermissionDenied("objects.access_denied", "restoring a file needs s3:PutObject")
    scope = Scope(
        bucket=view.bucket,
        created=access.row.created,
        prefix=target.key,
        exact=True,
        entry=target.entry,
        replaces=replaces,
    )
    steps, _ = await preview(node.meta, node.clock, scope, lambda step: _may_restore(access, step.row, step.removed))
    for _, error in await run_steps(view.services.objects, steps, partial(_apply_step, view, access), result):
        raise error
    if result.count(Outcome.KEY_EXISTS, Outcome.SUPERSEDED):
        raise Conflict("console.not_restored", "a file of this name exists", hint="delete that file first")
    if not steps:
        raise NotFound("console.not_in_trash", "the file is no longer in the trash", hint="reload the page")
    return _conclude(result)


def _describe_request(view: UserView, key: str) -> Request:
    request = view.incoming.request.create_sibling("RestoreFromTrash", Effect.WRITE)
    request.bucket, request.key = view.bucket, key
    return request


async def _apply_step(view: UserView, access: BucketAccess, step: Step) -> Outcome:
    async with view.middleware.wrap_request(_describe_request(view, step.row.key)):
        return await apply_step(view.services.objects, access.row, identify_writer(view.caller), step)


def _conclude(result: Result, *, has_gap: bool = False) -> Done:
    """Words the result. Raises Conflict if a file has left the trash meanwhile, or may have left it before."""
    restored, kept = result.count(Outcome.RESTORED), result.count(Outcome.KEY_EXISTS)
    parts = [f"restored {counted(restored, 'file', commas=True)}"] if restored else []
    if versions := result.count(Outcome.NONCURRENT):
        parts.append(f"restored {counted(versions, 'earlier version', commas=True)}, see All versions")
    parts = parts or ["this is already restored" if result.count(Outcome.RESTORED_BEFORE) else "nothing was restored"]
    if kept:
        parts.append(f"kept {counted(kept, 'existing file', commas=True)}")
    if result.expiring:
        parts.append(describe_expiry(result.expiring))
    message = " ".join(map(format_sentence, parts))
    if gone := result.count(Outcome.GONE):
        raise Conflict("console.not_restored", f"{message} The trash has lost {counted(gone, 'file')} meanwhile")
    if has_gap:
        message += " The trash has lost files of this bucket from that time, so some may be missing"
        raise Conflict("console.not_restored", message, hint="check the folder, and ask an operator about a backup")
    return Done(message=message)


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
