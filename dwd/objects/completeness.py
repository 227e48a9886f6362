"""The rule that an incomplete answer is an error: a listing or a "not found" is right, or the request fails.

A bucket lacks objects while any region restores it, while it is seeded, and after a restore that stopped or ended with
a loss. Every listing goes through `read_whole_page` or `require_listable_prefix`, and every lookup of a key through
`dwd.objects.consistency`, whichever API has asked. For a bucket without a restore, the check is one prepared answer.

Invariant: an answer is read after the check that vouches for it. Otherwise a restore could write an object between the
two, and the answer would lack it.
"""

from collections.abc import Awaitable, Callable

from dwd.base.errors import Unavailable
from dwd.base.frozen import frozen
from dwd.base.versions import CURRENT, LATEST
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.restore_targets import RestoreNotice
from dwd.meta.view import ControlView
from dwd.objects.access.actions import Action
from dwd.objects.authorisation import BucketAccess
from dwd.objects.context import Context
from dwd.objects.core.headers import decode_headers
from dwd.objects.core.names import version_name
from dwd.objects.read_through import open_seeding
from dwd.objects.regions_port import require_port
from dwd.objects.restores_port import ALL_VERSIONS, KeySpan, MissingObject, end_of_prefix, find_restores
from dwd.objects.version_ids import NO_VERSION

PAGE_READS_MAX = 4
"""How often a page is read again because deletions have made it reach keys that were not checked."""
_REVEALING = (
    *(Action.GET_OBJECT, Action.GET_OBJECT_ACL, Action.GET_OBJECT_ATTRIBUTES, Action.GET_OBJECT_TAGGING),
    *(Action.GET_OBJECT_LEGAL_HOLD, Action.GET_OBJECT_RETENTION),
    *(Action.PUT_OBJECT_ACL, Action.PUT_OBJECT_TAGGING, Action.DELETE_OBJECT_TAGGING),
)
"""The actions whose success shows that an object exists."""


@frozen
class PageExtent:
    """The keys under `prefix` that a page of a listing claims to show in full."""

    prefix: str
    start: str = ""
    last: str | None = None
    """The key or common prefix at which a truncated page ends."""
    folded: tuple[str, ...] = ()
    """The common prefixes that stand for their keys."""

    def list_spans(self) -> list[KeySpan]:
        start, spans = max(self.prefix, self.start), list[KeySpan]()
        end = end_of_prefix(self.prefix) if self.last is None else self.last + "\0"
        for folded in sorted(self.folded):
            spans.append(KeySpan(start=start, end=min(folded, end)))
            start = max(start, end_of_prefix(folded))
        return [span for span in (*spans, KeySpan(start=start, end=end)) if span.start < span.end]


def is_seeding(view: ControlView, bucket: str) -> bool:
    """Returns whether this region still awaits the bucket's existing objects from other regions."""
    federation = view.federation()
    return federation is not None and bool(open_seeding(view, federation.own, view.replication(bucket), bucket))


def is_being_filled(view: ControlView, bucket: str) -> bool:
    """Returns whether old versions may still arrive in the bucket. Background work must not act on their absence."""
    return is_being_restored(view, bucket) or is_seeding(view, bucket)


def is_being_restored(view: ControlView, bucket: str) -> bool:
    """Returns whether a restore in any region may still bring old versions into the bucket."""
    return view.restore_targets().is_unfinished(bucket) or any(n.is_unfinished for n in list_notices(view, bucket))


def list_notices(view: ControlView, bucket: str) -> list[RestoreNotice]:
    """Returns the restores of other regions that concern the bucket, which those regions store. "" stands for all."""
    return [
        notice
        for notice in view.restore_targets().notices
        if notice.place.overlaps(bucket) and view.replication(bucket or notice.place.bucket).is_stored_in(notice.region)
    ]


async def read_whole_page[A](
    context: Context,
    row: BucketRow,
    read: Callable[[], Awaitable[A]],
    measure: Callable[[A], PageExtent],
    *,
    with_versions: bool,
    deadline: float,
) -> A:
    """Returns the page that `read` gives, if the bucket lacks nothing that belongs on it.

    Raises Unavailable geo.not_here_yet, and as `Restores.require_complete` does.
    """
    _require_seeded(context.meta.view, row.name)
    restores = find_restores(context.meta.view, context.restores, row.name)
    page = await read()
    if restores is None:
        return page
    version = ALL_VERSIONS if with_versions else LATEST
    for _ in range(PAGE_READS_MAX):
        checked = measure(page).list_spans()
        await _require_restored(context, row, checked, version, deadline)
        page = await read()
        if _are_within(measure(page).list_spans(), checked):
            return page
    raise Unavailable("restore.not_here_yet", f"bucket {row.name} is being restored, and the page keeps changing")


async def require_listable_prefix(
    context: Context, row: BucketRow, prefix: str, *, with_versions: bool, deadline: float
) -> None:
    """Call it before a scan of all keys under `prefix`. Raises as `read_whole_page` does."""
    _require_seeded(context.meta.view, row.name)
    spans = PageExtent(prefix=prefix).list_spans()
    await _require_restored(context, row, spans, ALL_VERSIONS if with_versions else LATEST, deadline)


async def require_known(context: Context, row: BucketRow, key: str, version: int, *, deadline: float) -> None:
    """Call it before a lookup. Raises as `Restores.require_complete` does if "not found" would be wrong."""
    # A restore has not written the ID that an imported version had in its source, so it could be any of them.
    sought = {CURRENT: LATEST, NO_VERSION: ALL_VERSIONS}.get(version, version)
    await _require_restored(context, row, [KeySpan(start=key, end=key + "\0")], sought, deadline)


async def require_known_to_reader(
    context: Context, access: BucketAccess, key: str, version: int, *, deadline: float
) -> None:
    """Works like `require_known` if the caller may learn of the object. Others are denied as for any absent one."""
    try:
        await require_known(context, access.row, key, version, deadline=deadline)
    except Unavailable as error:
        if _may_learn_of(access, key, version, error):
            raise


def _may_learn_of(access: BucketAccess, key: str, version: int, error: Unavailable) -> bool:
    name = "" if version in {CURRENT, LATEST} else version_name(version)
    headers = decode_headers(error.headers) if isinstance(error, MissingObject) and error.headers else None
    return access.decide(Action.LIST_BUCKET, None, said={"s3:prefix": (key,)}).allowed or any(
        access.decide(action, key, headers, version=name).allowed for action in _REVEALING
    )


async def _require_restored(
    context: Context, row: BucketRow, spans: list[KeySpan], version: int, deadline: float
) -> None:
    if restores := find_restores(context.meta.view, context.restores, row.name):
        await restores.require_complete(row, spans, version, deadline=deadline)
        if context.meta.view.restore_targets().notices:
            await require_port(context.restores.remote).require_complete(row, spans, version, deadline=deadline)


def _require_seeded(view: ControlView, bucket: str) -> None:
    if is_seeding(view, bucket):
        message = f"bucket {bucket} is still being copied to this region, so list it in another one"
        raise Unavailable("geo.not_here_yet", message, hint=f"`dwctl geo bucket {bucket}` shows when it has arrived")


def _are_within(inner: list[KeySpan], outer: list[KeySpan]) -> bool:
    """Returns whether each of the sorted spans `inner` lies within one of the sorted spans `outer`."""
    index = 0
    for span in inner:
        while index < len(outer) and outer[index].end < span.end:
            index += 1
        if index == len(outer) or span.start < outer[index].start:
            return False
    return True
