"""Computes which buckets a shard should replicate to which regions, and the next command towards that state."""

from collections.abc import Iterable, Sequence
from itertools import chain

from dwd.base.errors import Unavailable, VersionRefused
from dwd.base.ids import GroupId, Stamp, stamp_from_unix_ms, stamp_ms
from dwd.base.regions import Federation, Region
from dwd.base.replication import REPLICATION, Replication
from dwd.base.units import DAY_MS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.commands import (
    AdoptVersions,
    CollectTombstones,
    ForgetBucket,
    ShareBucket,
    SharedCommand,
)
from dwd.meta.core.shard.replication.filters import fingerprint
from dwd.meta.core.shard.replication.queries import ListShares
from dwd.meta.core.shard.replication.rows import Share
from dwd.meta.view import ControlView
from dwd.runtime.concurrency import iter_with_pauses

TOMBSTONE_MS_MIN = 7 * DAY_MS
"""How long tombstones are kept even if all regions have them.

They keep late messages, and regions that restart with stale disks, from bringing deleted versions back.
"""
COLLECT_EVERY_MS = 60_000
DROP_COPIES = "bucket.leave"
"""The name of the job kind that drops a bucket's local copies (`dwd.regions.replication.drop_copies`)."""


def try_get_replication(view: ControlView, bucket: str) -> Replication | None:
    """Returns a bucket's replication settings, or None if only a later release can read them.

    Callers can then skip that bucket and continue with the others.
    """
    try:
        return view.replication(bucket)
    except VersionRefused:
        return None


def buckets_only_in(
    view: ControlView, region: Region, *, but_not: Sequence[Region], among: Iterable[str] | None = None
) -> list[str]:
    """Returns the buckets stored in `region` that have no known full replica in any of the regions `but_not`.

    Without `among`, it reads all buckets at once, so prefer `find_buckets_only_in`.
    """
    names = (row.name for row in view.buckets()) if among is None else among
    return [name for name in names if _is_only_in(try_get_replication(view, name), region, but_not)]


async def find_buckets_only_in(view: ControlView, region: Region, *, but_not: Sequence[Region]) -> list[str]:
    """Does as `buckets_only_in`, in short steps. It skips the buckets with the default settings where it can."""
    is_default_affected = _is_only_in(Replication(), region, but_not)
    names = list_bucket_names(view) if is_default_affected else view.buckets_with_document(REPLICATION)
    found: list[str] = []
    async for name in iter_with_pauses(names):
        found += buckets_only_in(view, region, but_not=but_not, among=[name])
    return found


def _is_only_in(settings: Replication | None, region: Region, but_not: Sequence[Region]) -> bool:
    return settings is None or (settings.is_stored_in(region) and not any(map(settings.is_full_replica, but_not)))


def list_bucket_names(view: ControlView) -> list[str]:
    """Returns the sorted names of all buckets from the view's cache."""
    return sorted(chain.from_iterable(view.buckets_by_policy().values()))


async def read_all_settings(view: ControlView) -> dict[str, Replication | None]:
    """Returns `try_get_replication` of every bucket by name. It reads only the buckets that have their own settings."""
    settings: dict[str, Replication | None] = dict.fromkeys(list_bucket_names(view), Replication())
    async for name in iter_with_pauses(view.buckets_with_document(REPLICATION)):
        settings[name] = try_get_replication(view, name)
    return settings


def require_holders(view: ControlView, bucket: str, *regions: Region) -> None:
    """Raises Unavailable geo.settings_behind unless these regions hold the bucket. A witness holds none."""
    if not all(map(view.replication(bucket).is_stored_in, regions)):
        raise Unavailable("geo.settings_behind", f"the regions do not yet agree on which of them store bucket {bucket}")


def find_drop_job(view: ControlView, bucket: str) -> JobRow | None:
    """Returns the job that drops this region's copies of the bucket, while there is one."""
    jobs = (job for job in view.live_jobs() if job.kind == DROP_COPIES)
    return next(
        (job for job in jobs if any((each.name, each.value) == ("bucket", bucket) for each in job.arguments)), None
    )


def desired_replication(view: ControlView, federation: Federation, row: BucketRow) -> ShareBucket:
    """Returns the shard command that sets up the bucket's replication as the bucket's settings specify.

    A bucket that has no cross-region ID is replicated to no region.
    """
    identity, settings = view.shared_bucket_id(row.name), view.replication(row.name)
    peers = settings.peers(federation) if identity else ()
    others_seed = federation.own.name not in settings.sources or any(
        settings.is_full_replica(region) and settings.can_seed_others(region) for region in peers
    )
    return ShareBucket(
        bucket=row.name,
        created=row.created,
        identity=identity,
        own=federation.own.number,
        peers=tuple(region.number for region in peers),
        filters=tuple(map(settings.encode_filters, peers)),
        stale=others_seed and not settings.is_stored_in(federation.own),
        added=tuple(peer.number for peer in peers if peer.name in dict(settings.added) or settings.is_filtered(peer)),
    )


def matches_desired_state(share: Share, wanted: ShareBucket) -> bool:
    """Returns whether the shard's replication state matches the `wanted` command."""
    actual = (share.created, share.identity, share.own, tuple(feed.region for feed in share.feeds))
    same_rules = [feed.filters for feed in share.feeds] == list(map(fingerprint, wanted.filters))
    return same_rules and actual == (wanted.created, wanted.identity, wanted.own, wanted.peers)


def next_step(share: Share | None, wanted: ShareBucket | None, now_unix_ms: int) -> SharedCommand | None:
    """Returns the shard's next command for a bucket, if any. `wanted` is None if the bucket was deleted."""
    if share is None:
        return wanted
    if wanted is None or wanted.created != share.created or not share.own:
        return ForgetBucket(bucket=share.bucket, created=share.created)
    if not matches_desired_state(share, wanted):
        return wanted
    if share.adopting:
        return AdoptVersions(bucket=share.bucket)
    if share.identity and share.collectable and is_collection_due(share.collectable, now_unix_ms):
        return CollectTombstones(bucket=share.bucket, before=stamp_from_unix_ms(now_unix_ms - TOMBSTONE_MS_MIN))
    return None


def is_collection_due(oldest_tombstone: Stamp, now_unix_ms: int) -> bool:
    return stamp_ms(oldest_tombstone) < now_unix_ms - TOMBSTONE_MS_MIN - COLLECT_EVERY_MS


def is_step_postponed(view: ControlView, step: SharedCommand, now_unix_ms: int) -> bool:
    """Returns whether the step collects tombstones that a recently removed region needs if it returns."""
    federation = view.federation()
    if not isinstance(step, CollectTombstones) or federation is None:
        return False
    settings = try_get_replication(view, step.bucket)
    if settings is None or settings.moved_unix_ms + TOMBSTONE_MS_MIN <= now_unix_ms:
        return False
    return any(not (peer.witness or settings.is_stored_in(peer)) for peer in federation.peers())


async def read_replication_states(
    meta: MetaClient, group: GroupId, *, bucket: str = "", deadline: float
) -> dict[str, Share]:
    """Reads a shard's replication state for every bucket, or only for `bucket`. The result is keyed by bucket name."""
    shares: dict[str, Share] = {}
    query = ListShares(bucket=bucket)
    while True:
        page = await meta.read_group(group, query, deadline=deadline)
        shares.update((share.bucket, share) for share in page.shares)
        if not page.more:
            return shares
        query = ListShares(after=page.shares[-1].bucket)
