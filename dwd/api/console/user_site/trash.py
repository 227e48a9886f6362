"""A user's page of the deleted and overwritten files in a folder.

Invariants: users see and restore only entries that they may read and write under today's policies, judged with each
entry's own tags and ACL. The entries of an earlier bucket of the same name are never read. A user who took a
deleted user's name sees nothing that was removed before, because a policy may grant a folder by that name.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from urllib.parse import quote, unquote

from dwd.api.console.formats import with_query
from dwd.api.console.forms.fields import make_form_error
from dwd.api.console.page import Arguments, Done, Values
from dwd.api.console.pages.selection import FAILURES_SHOWN, SELECTED_MAX, describe_failure
from dwd.api.console.user_site.browsing import list_keys
from dwd.api.console.user_site.view import Content, UserPage, UserView, simplify_error
from dwd.base.errors import Conflict, DwError, NotFound, PermissionDenied
from dwd.base.ids import stamp_ms
from dwd.base.units import counted
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.meta.core.shard.trash.commands import END_OF_TIME, Cause, ListTrash, TrashCursor, TrashEntry
from dwd.meta.trash.client import Trash
from dwd.net.middleware.request import Effect
from dwd.objects.access.actions import Action
from dwd.objects.attribution import identify_writer
from dwd.objects.authorisation import BucketAccess
from dwd.objects.context import version_id
from dwd.objects.core.headers import decode_headers
from dwd.objects.core.names import KEY
from dwd.objects.iam.generations import predates_user
from dwd.objects.part_access import may_upload
from dwd.objects.trash_entries import Outcome, format_cursor, parse_cursor, restore_to_key

PAGES_READ_MAX = 50
"""How far one request searches for entries that the user may see."""
_LAST_CHARACTER = "\U0010ffff"


def _may_restore(access: BucketAccess, entry: TrashEntry) -> bool:
    row = entry.object
    if row.marker or (access.view and predates_user(access.view, access.caller.user, entry.removed)):
        return False
    is_plain = row.version == NULL_VERSION and access.row.versioning is not Versioning.ENABLED
    reading = access.decide(
        Action.GET_OBJECT, row.key, decode_headers(row.headers), version="" if is_plain else version_id(row)
    )
    return reading.allowed and may_upload(access, row.key)


async def _load_trash(view: UserView) -> Content:
    prefix, after = view.arguments["prefix"], view.arguments["after"]
    _ = await list_keys(view, prefix, limit=1)  # checks and audits this like any other listing
    access, trash = await view.load_access(), _open_trash(view)
    entries, cursor = await _list_visible(trash, access, prefix, parse_cursor(after))
    newest_deleted = {entry.object.key: entry for entry in reversed(entries) if entry.cause is not Cause.OVERWRITE}
    note = ""
    if not trash.seconds(view.bucket):
        note = "this bucket keeps no trash"
    elif access.row.versioning is not Versioning.OFF:
        note = "this bucket keeps versions, so also look for deleted files under All versions"
    values = {
        "rows": [_describe_entry(entry) for entry in entries],
        "deleted": [_encode_token(entry) for entry in newest_deleted.values()],
        "note": note,
        "first": with_query(view.path, prefix=prefix) if after else "",
        "later": with_query(view.path, prefix=prefix, after=format_cursor(cursor)) if cursor else "",
    }
    return Content(parts={"entries": values})


async def _list_visible(
    trash: Trash, access: BucketAccess, prefix: str, cursor: TrashCursor | None
) -> tuple[list[TrashEntry], TrashCursor | None]:
    """Returns a page, and where the next starts. Neither names a key in a subfolder that the user may not list."""
    lists_subfolders = access.decide(Action.LIST_BUCKET, None, said={"s3:prefix": (prefix,)}).allowed

    def is_listable(key: str) -> bool:
        return lists_subfolders or "/" not in key[len(prefix) :]

    query = ListTrash(bucket=access.row.name, created=access.row.created, prefix=prefix, limit=SELECTED_MAX)
    visible: list[TrashEntry] = []
    for _ in range(PAGES_READ_MAX):
        page = await trash.page(replace(query, after=cursor))
        visible += (
            each
            for each in page.entries
            if not each.restored and is_listable(each.object.key) and _may_restore(access, each)
        )
        if len(visible) > SELECTED_MAX:
            return visible[:SELECTED_MAX], visible[SELECTED_MAX - 1].cursor
        if (cursor := page.next) is None:
            break
        if not is_listable(cursor.key):
            cursor = replace(cursor, key=cursor.key[: cursor.key.index("/", len(prefix)) + 1] + _LAST_CHARACTER)
    return visible, cursor


async def _restore_selected(view: UserView, form: Arguments, *, replaces: bool) -> Done:
    tokens = [text for name, text in form.items() if name.startswith("selected.")]
    targets = [target for token in tokens if (target := parse_cursor(unquote(token))) and target.key]
    if not 0 < len(targets) <= SELECTED_MAX:
        raise make_form_error(f"{len(targets)} files are selected", f"select 1 to {SELECTED_MAX}")
    outcomes, failures = [], []
    for target in targets:
        try:
            outcomes.append(await _restore_file(view, target, replaces=replaces))
        except DwError as error:
            if len(targets) == 1:
                raise
            failures.append(describe_failure(target.key, simplify_error(error)))
    if failures:
        message = f"restored {len(outcomes)} of {len(targets)} files. Failed: {'; '.join(failures[:FAILURES_SHOWN])}"
        raise Conflict("console.not_restored", message, hint="the others are still listed")
    where = " Earlier versions are under All versions." if Outcome.NONCURRENT in outcomes else ""
    return Done(message=f"Restored {counted(len(outcomes), 'file')}.{where}")


async def _restore_file(view: UserView, target: TrashCursor, *, replaces: bool) -> Outcome:
    KEY.check(target.key)
    request, objects = view.incoming.request.create_sibling("RestoreFromTrash", Effect.WRITE), view.services.objects
    request.bucket, request.key = view.bucket, target.key
    async with view.middleware.wrap_request(request):
        access, outcome = await view.load_access(), Outcome.GONE
        if not may_upload(access, target.key):
            raise PermissionDenied("objects.access_denied", "restoring a file needs s3:PutObject")
        query = ListTrash(
            bucket=view.bucket, created=access.row.created, prefix=target.key, exact=True, since=target.entry.removed
        )
        for entry in [each async for each in _open_trash(view).each(query) if each.id == target.entry]:
            if _may_restore(access, entry):
                writer, deadline = identify_writer(view.caller), view.services.node.deadline()
                outcome = await restore_to_key(
                    objects,
                    access.row,
                    entry,
                    writer,
                    replace_through=END_OF_TIME if replaces else 0,
                    deadline=deadline,
                )
        if outcome is Outcome.GONE:
            raise NotFound("console.not_in_trash", "the file is no longer in the trash", hint="reload the page")
        if outcome in {Outcome.KEY_EXISTS, Outcome.RESTORED_BEFORE}:
            raise Conflict("console.not_restored", "a file of this name exists", hint="delete that file first")
    return outcome


def _open_trash(view: UserView) -> Trash:
    return Trash(view.services.node.meta, view.services.node.clock)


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
        "restore": partial(_restore_selected, replaces=False),
        "replace": partial(_restore_selected, replaces=True),
    },
)
