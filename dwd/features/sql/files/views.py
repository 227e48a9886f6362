"""Stores SQL views in the control Raft group, and decides which of them a caller may see.

A view is a named pattern of files in a bucket.

Invariant: a view reveals no more than its files would. Its name and pattern are shown only to callers who may list the
keys under that pattern. Its columns are shown only to callers who may also read those objects.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from functools import lru_cache

from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.errors import AlreadyExists, Conflict, InvalidArgument, NotFound, PermissionDenied
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.json_form import to_json
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import KIB
from dwd.base.validation.fields import Refusal, TextField, register_field
from dwd.base.validation.rules import length_rule, pattern_rule
from dwd.features.compliance.classification.audit_levels import is_regulated
from dwd.features.compliance.enforcement.guards import is_under_a_framework
from dwd.features.sql.core.catalogue import View
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.formats import format_of, parse_format
from dwd.features.sql.core.globs import Glob, parse_glob
from dwd.features.sql.core.view_options import parse_options
from dwd.features.sql.files.object_access import caller_of, listing_parameters
from dwd.features.sql.ports import Requester
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.events import record
from dwd.meta.records import Records
from dwd.objects.access.actions import Action
from dwd.objects.access.token_scopes import Need
from dwd.objects.authorisation import load_bucket_access
from dwd.objects.context import Context

KIND = "sql.view"
_WITH_OPTIONS = " with options"
VIEWS_MAX = 200
VIEWS_BYTES_MAX = 384 * KIB
"""The maximum total size of all views.

All views must fit in one page of a record listing, because a query reads only one page from this node's copy of the
control group's state.
"""
COLUMNS_BYTES_MAX = 32 * KIB
"""A view that is larger than this is stored without its columns."""

VIEW_NAME = register_field(
    TextField(
        name="sql.view",
        about="Name of a view of files.",
        rules=(length_rule(1, 63), pattern_rule("a-z, 0-9 and '_', starting with a letter", r"[a-z][a-z0-9_]*")),
        refusal=Refusal(code="sql.invalid_name"),
    )
)
VIEW_COMMENT = register_field(
    TextField(
        name="sql.view-comment",
        about="Description of a view of files.",
        rules=(length_rule(0, 200), pattern_rule("one line without control characters", r"[^\x00-\x1f\x7f-\x9f]*")),
        refusal=Refusal(code="sql.invalid_comment"),
    )
)
_glob = lru_cache(maxsize=VIEWS_MAX)(parse_glob)


@frozen
class KeptView:
    """A stored view, with its creator and creation time."""

    view: View
    created_by: str
    created_unix_ms: int
    owner: str = ""
    """The bucket's owner when the view was created. Releases up to 1.1 did not store it."""


def new_view(
    name: str,
    pattern: str,
    said_format: str,
    comment: str,
    *,
    taken: Collection[str],
    options: Mapping[str, str] | None = None,
) -> View:
    """Validates and builds a view without columns. `taken` lists system table names. Raises InvalidArgument."""
    VIEW_NAME.check(name)
    VIEW_COMMENT.check(comment)
    if name in taken or name.startswith("pg_"):
        raise Failure.INVALID_NAME.error(f"{name} is reserved for a system table", hint="choose another name")
    parse_glob(pattern)
    file_format = parse_format(said_format) if said_format else format_of(pattern)
    if file_format is None:
        message = f"unknown format {said_format[:20]!r}" if said_format else "cannot infer the format from the pattern"
        raise Failure.INVALID_READ.error(message, hint="pass --format parquet, csv or json")
    return View(
        name=name,
        pattern=pattern,
        format=file_format.value,
        options=parse_options(file_format, options or {}),
        comment=comment,
    )


def _from_stored(entry: KeptView) -> KeptView:
    """Removes the suffix that releases up to 1.5 add to the format name of a view with options."""
    view = entry.view
    return replace(entry, view=replace(view, format=view.format.removesuffix(_WITH_OPTIONS))) if view.options else entry


class Views:
    """A node's access to the stored views. Its methods raise whatever `Records` raises."""

    def __init__(self, meta: MetaClient, objects: Context, clock: Clock) -> None:
        self._meta, self._objects, self._clock = meta, objects, clock
        self._records = Records(KIND, KeptView, meta=meta, clock=clock)

    async def list_all(self) -> list[KeptView]:
        return [_from_stored(entry.value) async for entry in self._records.each()]

    async def find(self, name: str) -> KeptView:
        """Returns the named view. Raises NotFound."""
        if (entry := await self._records.find(name)) is None:
            hint = "run `dwctl sql table list`"
            raise NotFound("sql.no_such_view", f"view {name[:64]!r} not found", hint=hint)
        return _from_stored(entry.value)

    async def create(self, view: View, *, replacing: bool, by: str) -> KeptView:
        """Stores a view. Raises AlreadyExists, or InvalidArgument if the views would exceed their limits."""
        if len(to_json(view)) > COLUMNS_BYTES_MAX:
            view = replace(view, columns=())
        row = self._meta.view.bucket(_glob(view.pattern).bucket)
        created = KeptView(
            view=view, created_by=by, created_unix_ms=self._clock.unix_ms(), owner=row.owner if row else ""
        )
        entries = [created, *(entry for entry in await self.list_all() if entry.view.name != view.name)]
        if len(entries) > VIEWS_MAX or sum(len(to_json(entry)) for entry in entries) > VIEWS_BYTES_MAX:
            message = f"a cluster can have at most {VIEWS_MAX} views, totaling {VIEWS_BYTES_MAX // KIB} KiB"
            raise InvalidArgument("sql.too_many_views", message, hint="remove a view with `dwctl sql table drop`")
        try:
            await self._records.put(view.name, created, expected=None if replacing else ABSENT)
        except Conflict as error:
            if error.code != "meta.record_changed":
                raise
            hint = "pass --replace to replace it"
            raise AlreadyExists("sql.view_exists", f"view {view.name} already exists", hint=hint) from None
        await self._record_event("created", view, by)
        return created

    async def drop(self, name: str, *, by: str) -> None:
        """Deletes a view without affecting running queries. Raises NotFound."""
        entry = await self.find(name)
        if await self._records.remove(name):
            await self._record_event("dropped", entry.view, by)

    async def list_visible(self, requester: Requester, in_scope: Callable[[str], bool]) -> tuple[View, ...]:
        """Returns the views that the requester may see, from the local copy of the control group's state.

        A view is included only if `in_scope` accepts the name of its bucket.
        """
        views = []
        for entry in self._records.read_local(self._meta.view):
            view, glob = _from_stored(entry.value).view, _glob(entry.value.view.pattern)
            is_theirs = requester.role is not None or not self._has_new_owner(entry.value)
            if is_theirs and in_scope(glob.bucket) and await self._may_find_files(requester, glob):
                views.append(await self.redact_columns(requester, view))
            await asyncio.sleep(0)  # policy evaluation is slow, and the calls above may never yield
        return tuple(views)

    async def redact_columns(self, requester: Requester, view: View) -> View:
        """Returns the view, without its columns if the requester may not see them."""
        show_columns = self.may_show_columns(view) and await self._is_allowed(
            requester, Need.READ, _glob(view.pattern), every=True
        )
        return view if show_columns else replace(view, columns=())

    async def list_unreadable(self, requester: Requester, views: Collection[View]) -> list[str]:
        """Returns the names of the views whose files the requester may not read.

        A view counts as readable if the requester may read the key prefix before its first wildcard. It is also
        readable if the requester may read the whole pattern, treated as a literal key.
        """
        names = []
        for view in views:
            glob = _glob(view.pattern)
            whole = replace(glob, prefix=view.pattern.partition(f"{glob.bucket}/")[2])  # a policy may grant *.csv
            if not (
                view.columns
                or await self._is_allowed(requester, Need.READ, glob)
                or await self._is_allowed(requester, Need.READ, whole)
            ):
                names.append(view.name)
            await asyncio.sleep(0)
        return names

    def may_show_columns(self, view: View) -> bool:
        """Returns whether the view's column names may be shown without running a query.

        Column names are object content. If the bucket is under compliance rules, they may be revealed only through a
        query, which is audited.
        """
        bucket, control = _glob(view.pattern).bucket, self._meta.view
        return not (is_regulated(control, bucket) or is_under_a_framework(control, bucket))

    def _has_new_owner(self, entry: KeptView) -> bool:
        """Returns whether another owner has recreated the bucket since the view was created."""
        row = self._meta.view.bucket(_glob(entry.view.pattern).bucket)
        if row is None or entry.owner:
            return row is not None and not self._meta.view.has_owned(entry.owner, row)
        return stamp_ms(row.created) > entry.created_unix_ms

    async def _may_find_files(self, requester: Requester, glob: Glob) -> bool:
        return await self._is_allowed(requester, Need.LOOK, glob) or (
            not glob.rest and await self._is_allowed(requester, Need.READ, glob)
        )

    async def _is_allowed(self, requester: Requester, need: Need, glob: Glob, *, every: bool = False) -> bool:
        """Returns whether the requester may list the pattern's prefix, or read that prefix as if it were a key.

        `need` selects which of the two is checked. With `every`, the requester must also be allowed to read all keys
        below the prefix. No object is read.
        """
        if self._meta.view.bucket(glob.bucket) is None:  # asking would go to control's leader, for every query
            return requester.role is not None and need is Need.LOOK
        listing = need is Need.LOOK
        try:
            requester.require(need, glob.bucket, glob.prefix)
            caller = caller_of(requester, self._clock, listing_parameters(glob) if listing else None)
            access = await load_bucket_access(
                self._objects, caller, glob.bucket, deadline=self._clock.monotonic() + CALL_SECONDS
            )
            access.require(Action.LIST_BUCKET if listing else Action.GET_OBJECT, None if listing else glob.prefix)
        except PermissionDenied, NotFound:
            return False
        return not every or access.allows_all(Action.GET_OBJECT, glob.prefix, exact=glob.rest is None)

    async def _record_event(self, what: str, view: View, by: str) -> None:
        about = (subjects.view(view.name), subjects.bucket(_glob(view.pattern).bucket))
        event = RecordEvent(kind=f"sql.view.{what}", text=f"View {view.name} was {what}", about=about, by=by)
        await record(self._meta, event, deadline=self._clock.monotonic() + CALL_SECONDS)
