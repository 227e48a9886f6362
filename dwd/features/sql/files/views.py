"""Keeps views in the records of control, and says who sees which.

Invariant: a view tells nobody more than its files would. Its name and pattern are shown only to those who may list
these keys, and its columns only to those who may also read them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from functools import lru_cache

from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.errors import AlreadyExists, Conflict, InvalidArgument, NotFound, PermissionDenied
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, stamp_ms
from dwd.base.json_form import to_json
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import KIB
from dwd.base.validation.fields import Refusal, TextField, declare
from dwd.base.validation.rules import form, length
from dwd.features.compliance.classification.audit_levels import is_regulated
from dwd.features.compliance.enforcement.guards import is_under_a_framework
from dwd.features.sql.core.catalogue import View
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.formats import format_named, format_of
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
from dwd.objects.authorisation import visit
from dwd.objects.context import Context

KIND = "sql.view"
OPTIONS_VERSION = 19
_WITH_OPTIONS = " with options"
VIEWS_MAX = 200
VIEWS_BYTES_MAX = 384 * KIB
"""All views together fit the one page of records that a query reads from this node's copy of control."""
COLUMNS_BYTES_MAX = 32 * KIB
"""A view that has more is kept without its columns."""

VIEW_NAME = declare(
    TextField(
        name="sql.view",
        about="Name of a view of files.",
        rules=(length(1, 63), form("a-z, 0-9 and '_', starting with a letter", r"[a-z][a-z0-9_]*")),
        refusal=Refusal(code="sql.invalid_name"),
    )
)
VIEW_COMMENT = declare(
    TextField(
        name="sql.view-comment",
        about="Description of a view of files.",
        rules=(length(0, 200), form("one line without control characters", r"[^\x00-\x1f\x7f-\x9f]*")),
        refusal=Refusal(code="sql.invalid_comment"),
    )
)
_glob = lru_cache(maxsize=VIEWS_MAX)(parse_glob)


@frozen
class KeptView:
    view: View
    created_by: str
    created_unix_ms: int
    owner: str = ""
    """Who owned its bucket then. Releases up to 1.1 did not keep it."""


def new_view(
    name: str,
    pattern: str,
    said_format: str,
    comment: str,
    *,
    taken: Collection[str],
    options: Mapping[str, str] | None = None,
) -> View:
    """Returns the view without columns. `taken` are the names of system tables. Raises InvalidArgument."""
    VIEW_NAME.check(name)
    VIEW_COMMENT.check(comment)
    if name in taken or name.startswith("pg_"):
        raise Failure.INVALID_NAME.error(f"{name} is reserved for a system table", hint="choose another name")
    parse_glob(pattern)
    found = format_named(said_format) if said_format else format_of(pattern)
    if found is None:
        message = f"unknown format {said_format[:20]!r}" if said_format else "cannot infer the format from the pattern"
        raise Failure.INVALID_READ.error(message, hint="pass --format parquet, csv or json")
    return View(
        name=name, pattern=pattern, format=found.value, options=parse_options(found, options or {}), comment=comment
    )


def _stored(kept: KeptView) -> KeptView:
    """After a rollback, 1.1 would ignore the options and misread the files. It refuses an unknown format."""
    return (
        replace(kept, view=replace(kept.view, format=kept.view.format + _WITH_OPTIONS)) if kept.view.options else kept
    )


def _loaded(kept: KeptView) -> KeptView:
    view = kept.view
    return replace(kept, view=replace(view, format=view.format.removesuffix(_WITH_OPTIONS))) if view.options else kept


class Views:
    """One for each node. Its methods raise what `Records` raises."""

    def __init__(self, meta: MetaClient, objects: Context, clock: Clock) -> None:
        self._meta, self._objects, self._clock = meta, objects, clock
        self._records = Records(KIND, KeptView, meta=meta, clock=clock)

    async def all(self) -> list[KeptView]:
        return [_loaded(kept.value) async for kept in self._records.each()]

    async def find(self, name: str) -> KeptView:
        """Raises NotFound."""
        if (kept := await self._records.find(name)) is None:
            hint = "run `dwctl sql table list`"
            raise NotFound("sql.no_such_view", f"view {name[:64]!r} not found", hint=hint)
        return _loaded(kept.value)

    async def create(self, view: View, *, replacing: bool, by: str) -> KeptView:
        """Raises AlreadyExists, and InvalidArgument where there is no room."""
        if view.options and self._meta.version(CONTROL_GROUP) < OPTIONS_VERSION:
            hint = "finalize the upgrade to 1.2, or pass the options to read()"
            raise Conflict(
                "meta.version_needed", "some nodes may run a release that does not support view options", hint=hint
            )
        if len(to_json(view)) > COLUMNS_BYTES_MAX:
            view = replace(view, columns=())
        row = self._meta.view.bucket(_glob(view.pattern).bucket)
        made = KeptView(view=view, created_by=by, created_unix_ms=self._clock.unix_ms(), owner=row.owner if row else "")
        kept = [made, *(one for one in await self.all() if one.view.name != view.name)]
        if len(kept) > VIEWS_MAX or sum(len(to_json(one)) for one in kept) > VIEWS_BYTES_MAX:
            message = f"a cluster can have at most {VIEWS_MAX} views, totaling {VIEWS_BYTES_MAX // KIB} KiB"
            raise InvalidArgument("sql.too_many_views", message, hint="remove a view with `dwctl sql table drop`")
        try:
            await self._records.put(view.name, _stored(made), expected=None if replacing else ABSENT)
        except Conflict as error:
            if error.code != "meta.record_changed":
                raise
            hint = "pass --replace to replace it"
            raise AlreadyExists("sql.view_exists", f"view {view.name} already exists", hint=hint) from None
        await self._tell("created", view, by)
        return made

    async def drop(self, name: str, *, by: str) -> None:
        """Queries that have begun keep the view. Raises NotFound."""
        kept = await self.find(name)
        if await self._records.remove(name):
            await self._tell("dropped", kept.view, by)

    async def visible(self, requester: Requester, in_scope: Callable[[str], bool]) -> tuple[View, ...]:
        """Returns the views of an asker's catalogue, by this node's copy of control. `in_scope` judges buckets."""
        found = []
        for kept in self._records.known(self._meta.view):
            view, glob = _loaded(kept.value).view, _glob(kept.value.view.pattern)
            is_theirs = requester.role is not None or not self._has_changed_hands(kept.value)
            if is_theirs and in_scope(glob.bucket) and await self._may_find(requester, glob):
                found.append(await self.as_seen(requester, view))
            await asyncio.sleep(0)  # policies take time to judge, and nothing above need have waited
        return tuple(found)

    async def as_seen(self, requester: Requester, view: View) -> View:
        """Takes the columns away where they are not the caller's to see."""
        told = self.tells_columns(view) and await self._may(requester, Need.READ, _glob(view.pattern), every=True)
        return view if told else replace(view, columns=())

    async def unreadable(self, requester: Requester, views: Collection[View]) -> list[str]:
        """Names those of the caller's visible views of which they may read neither the prefix nor the pattern."""
        found = []
        for view in views:
            glob = _glob(view.pattern)
            whole = replace(glob, prefix=view.pattern.partition(f"{glob.bucket}/")[2])  # a policy may grant *.csv
            if not (
                view.columns
                or await self._may(requester, Need.READ, glob)
                or await self._may(requester, Need.READ, whole)
            ):
                found.append(view.name)
            await asyncio.sleep(0)
        return found

    def tells_columns(self, view: View) -> bool:
        """Names of columns are contents. Those of a regulated bucket are told only by a query, which is recorded."""
        bucket, control = _glob(view.pattern).bucket, self._meta.view
        return not (is_regulated(control, bucket) or is_under_a_framework(control, bucket))

    def _has_changed_hands(self, kept: KeptView) -> bool:
        """Returns whether somebody else has made a bucket of that name since. The view tells of the earlier one."""
        row = self._meta.view.bucket(_glob(kept.view.pattern).bucket)
        if row is None or kept.owner:
            return row is not None and row.owner != kept.owner
        return stamp_ms(row.created) > kept.created_unix_ms

    async def _may_find(self, requester: Requester, glob: Glob) -> bool:
        return await self._may(requester, Need.LOOK, glob) or (
            not glob.rest and await self._may(requester, Need.READ, glob)
        )

    async def _may(self, requester: Requester, need: Need, glob: Glob, *, every: bool = False) -> bool:
        """Judges the prefix of the pattern as if it were a key, or `every` key below it. It looks at no object."""
        if self._meta.view.bucket(glob.bucket) is None:  # asking would go to control's leader, for every query
            return requester.role is not None and need is Need.LOOK
        listing = need is Need.LOOK
        try:
            requester.require(need, glob.bucket, glob.prefix)
            caller = caller_of(requester, self._clock, listing_parameters(glob) if listing else None)
            at = await visit(self._objects, caller, glob.bucket, deadline=self._clock.monotonic() + CALL_SECONDS)
            at.require(Action.LIST_BUCKET if listing else Action.GET_OBJECT, None if listing else glob.prefix)
        except (PermissionDenied, NotFound):
            return False
        return not every or at.allows_all(Action.GET_OBJECT, glob.prefix, exact=glob.rest is None)

    async def _tell(self, what: str, view: View, by: str) -> None:
        about = (subjects.view(view.name), subjects.bucket(_glob(view.pattern).bucket))
        event = RecordEvent(kind=f"sql.view.{what}", text=f"View {view.name} was {what}", about=about, by=by)
        await record(self._meta, event, deadline=self._clock.monotonic() + CALL_SECONDS)
