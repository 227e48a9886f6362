"""Finds out which deletions an undo can see, and what becomes of the objects that it replaces."""

from enum import Enum, auto

from dwd.base.ids import stamp_ms
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.units import format_instant
from dwd.base.versions import Versioning
from dwd.features.backup.context import DrContext
from dwd.features.undo.decisions import Selection
from dwd.features.undo.spec import KIND, UndoSpec
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.trash.buckets import list_deleted_buckets
from dwd.meta.trash.client import Reach, Trash
from dwd.meta.trash.settings import TRASH_PERIOD
from dwd.meta.workers.upkeep import UpkeepOptions
from dwd.objects.access.principals import ROLE

TOMBSTONE_MS = int(UpkeepOptions().tombstone_hours * 3_600_000)
JOBS_READ = 200
_HIDDEN_LOSS = "the changes may have replaced or deleted uploads that no trash or backup has"
"""Later checks look for this text in the results of earlier undos, which may have removed the evidence."""


class Keeping(Enum):
    """Where the objects go that an undo replaces or removes."""

    VERSIONS = auto()
    SUSPENDED_VERSIONS = auto()
    """The cluster is too old for a trash, or a compliance framework rules it out, so the undo suspends versioning."""
    TRASH = auto()
    NEW_TRASH = auto()
    """The undo turns the bucket's trash on."""
    NOWHERE = auto()
    UNDECIDED = auto()
    """The bucket is `strong`, so the operator must choose between a trash and --overwrite."""


def choose_keeping(dr: DrContext, spec: UndoSpec, bucket: BucketRow) -> Keeping:
    stored = dr.meta.view.topology()
    if bucket.versioning is not Versioning.OFF:
        return Keeping.VERSIONS
    if Trash(dr.meta, dr.clock).seconds(bucket.name):
        return Keeping.TRASH
    if spec.overwrite or dr.meta.view.get_strong_config(bucket.name):
        return Keeping.NOWHERE if spec.overwrite else Keeping.UNDECIDED
    if enabled_frameworks(stored, bucket.name):
        return Keeping.SUSPENDED_VERSIONS
    if stored.setting(TRASH_PERIOD.key(bucket=bucket.name)):  # it was turned off for this very bucket
        return Keeping.NOWHERE
    return Keeping.NEW_TRASH


async def read_reach(dr: DrContext, bucket: BucketRow) -> Reach:
    return await Trash(dr.meta, dr.clock).read_reach(bucket.name, bucket.created)


async def _list_undos(dr: DrContext, bucket: str) -> list[tuple[JobRow, dict[str, str]]]:
    """Returns the recent undos that have changed the bucket, with their arguments."""
    undos = []
    for row in (await dr.jobs.page(kind=KIND, over=True, limit=JOBS_READ, deadline=dr.deadline())).jobs:
        arguments = {argument.name: argument.value for argument in row.arguments}
        if arguments.get("bucket") == bucket and arguments.get("check") != "true" and row.done:
            undos.append((row, arguments))
    return undos


async def list_undo_periods(dr: DrContext, bucket: str) -> tuple[tuple[int, int], ...]:
    """Returns when the recent undos of the bucket ran."""
    return tuple((row.created, row.updated) for row, _ in await _list_undos(dr, bucket))


async def _was_loss_suspected(dr: DrContext, spec: UndoSpec) -> bool:
    """Returns whether an earlier undo of some of these changes could not rule out a loss."""
    for row, arguments in await _list_undos(dr, spec.bucket):
        prefix, key, user = (arguments.get(name, "") for name in ("prefix", "access_key", "user"))
        filters = ((key, spec.access_key), (user.removeprefix("user/"), spec.user))
        is_other_writer = any(earlier and present and earlier != present for earlier, present in filters)
        overlaps = row.created >= spec.since and (prefix.startswith(spec.prefix) or spec.prefix.startswith(prefix))
        if overlaps and not is_other_writer and _HIDDEN_LOSS in row.result + row.error:
            return True
    return False


async def is_known_writer(dr: DrContext, spec: UndoSpec) -> bool:
    """Returns False if the undo selects an access key, user or role that does not exist, and that no undo has met."""
    view = dr.meta.view
    for _, arguments in await _list_undos(dr, spec.bucket):
        if (arguments.get("access_key", ""), arguments.get("user", "")) == (spec.access_key, spec.user):
            return True
    if spec.access_key:
        return view.access_key(spec.access_key).key is not None
    if spec.user.startswith(ROLE):
        return bool(view.iam_attributes(Entity.ROLE, spec.user.removeprefix(ROLE)))
    return not spec.user or view.user(spec.user) is not None


async def list_former_buckets(dr: DrContext, spec: UndoSpec, bucket: BucketRow) -> list[str]:
    """Describes the buckets that had this name since the start of the undo, and are still in the trash."""
    deleted = await list_deleted_buckets(dr.meta.view, spec.bucket)
    times = [former.deleted for former in deleted if former.created != bucket.created and former.deleted >= spec.since]
    if not times:
        return []
    when, more = format_instant(stamp_ms(times[-1])), f", like {len(times) - 1:,} more" if len(times) > 1 else ""
    return [f"an earlier bucket {spec.bucket}, deleted at {when}, can return only while its name is free{more}"]


async def explain_unverifiable(dr: DrContext, selection: Selection, bucket: BucketRow, *, may_hide_loss: bool) -> str:
    """Returns why the undo must fail, although no key shows damage, or an empty string."""
    since = selection.spec.since
    if selection.is_recorded(since):
        return ""
    if may_hide_loss or await _was_loss_suspected(dr, selection.spec):
        return _HIDDEN_LOSS
    last_loss = (await read_reach(dr, bucket)).last_loss
    if selection.is_versioned and last_loss >= since:
        return f"versions in this bucket were destroyed for good, the last at {format_instant(stamp_ms(last_loss))}"
    if bucket.versioning is Versioning.ENABLED:
        return ""
    is_too_old = stamp_ms(max(since, bucket.created)) < dr.clock.unix_ms() - TOMBSTONE_MS
    return "deletions from more than a day ago cannot be found" if is_too_old else ""


def describe_blind_spot(selection: Selection, *, has_backup: bool) -> str:
    """Says what can be missing although the undo finds nothing, or returns an empty string."""
    if selection.is_recorded(selection.spec.since):
        return ""
    if has_backup:
        return "no trash or continuous backup covers that time: an object newer than the backup may be lost unseen"
    return "no trash or backup covers that time: what was permanently deleted cannot return"
