"""Decides which region of a federation serves a request, and at which consistency level.

A federation is a set of clusters, called regions, that replicate to each other. Outside of a federation, each function
costs only one lookup of the cached federation config.

Reads, and writes that depend on the existing object, also check whether a backup is being restored. If so, versions
that are not restored yet are read from the backup, or the request fails (`dwd.objects.completeness`).

Invariant: `end_write` is called after the commit, and outside of `Upload.commit_or_discard`, which discards an upload's
blocks on failure. Otherwise, a failure of `end_write` could discard the blocks of a committed object.
"""

from dwd.base.errors import Conflict, InvalidArgument, Unavailable
from dwd.base.regions import Federation
from dwd.base.replication import Consistency, Replication, RpoGuard, parse_consistency
from dwd.base.strong_buckets import Pact, PactState, strong_changing_error
from dwd.base.versions import CURRENT
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.query import Query
from dwd.objects.authorisation import BucketAccess
from dwd.objects.completeness import require_known, require_known_to_reader
from dwd.objects.context import Context
from dwd.objects.old_disks import require_caught_up
from dwd.objects.read_through import answer_from_remote, find_remote, open_seeding, read_through
from dwd.objects.regions_port import Majority, OtherRegions, RemoteSource, require_port
from dwd.objects.restores_port import find_restores
from dwd.objects.values import Caller

HEADER = "x-dwd-consistency"
_REGIONAL = (Consistency.LOCAL, Consistency.EVENTUAL)


async def read_at_consistency_level[A](
    context: Context, at: BucketAccess, key: str, version: int, query: Query[A], *, deadline: float
) -> A:
    """Runs a query about an object version at the request's consistency level.

    Raises the errors of `require_region_can_serve`, `require_known` and `Majority`.
    """
    meta = context.meta
    if restores := find_restores(meta.view, context.restores, at.row.name):
        remote = await restores.find(at.row, key, version, deadline=deadline)
        if remote := remote or await _find_if_missing(context, at, key, version, deadline):
            return await answer_from_remote(remote, at.row, key, version, query)
    federation = meta.view.federation()
    if federation is None:
        return await meta.read(query, deadline=deadline)
    await context.regions.await_first_check(context.clock, deadline=deadline)
    settings, level = _resolve_level(context, federation, at.caller, at.row)
    if federation.charter.pacts and _get_strong_read_level(at.caller) is Consistency.STRONG:
        await sync_strong_key(context, at.row, key, deadline=deadline)  # even if OPENING: it may be active elsewhere
    if level in _REGIONAL and (settings.read_through or open_seeding(meta.view, federation.own, settings, at.row.name)):
        return await read_through(context, federation, settings, at.row, key, version, query, deadline=deadline)
    if level is Consistency.EVENTUAL:
        return await meta.read_key(at.row.name, key, query, nearby=True, deadline=deadline)
    if level is not Consistency.QUORUM:
        return await meta.read(query, deadline=deadline)
    if open_seeding(meta.view, federation.own, settings, at.row.name):  # a majority may consist of new regions
        await _fetch_remote_version(context, federation, settings, at.row, key, version, deadline=deadline)
    majority = _get_other_regions(context).majority(federation, at.row, settings, key, deadline=deadline)
    await majority.learn(version)
    answer = await meta.read(query, deadline=deadline)
    await majority.spread(version, written=False)  # after the read, so that no later one returns something older
    return answer


async def _find_if_missing(
    context: Context, at: BucketAccess, key: str, version: int, deadline: float
) -> RemoteSource | None:
    """Works like `require_known_to_reader`, but returns a missing object if read-through can serve it."""
    try:
        await require_known_to_reader(context, at, key, version, deadline=deadline)
    except Unavailable:
        row, federation = at.row, context.meta.view.federation()
        if federation is None or context.meta.view.get_strong_config(row.name):
            raise
        await context.regions.await_first_check(context.clock, deadline=deadline)
        settings, level = _resolve_level(context, federation, at.caller, row)
        if level not in _REGIONAL:
            raise
        remote = await find_remote(context, federation, settings, row, key, version, writing=False, deadline=deadline)
        if remote is None or (await remote.describe())[0].marker:  # a marker may stand in for what is missing
            raise
        return remote
    return None


async def begin_write(
    context: Context,
    caller: Caller,
    row: BucketRow,
    key: str,
    version: int = CURRENT,
    *,
    blind: bool = False,
    only_deletes: bool = False,
    deadline: float,
) -> Majority | None:
    """Prepares a write at the request's consistency level.

    For a quorum write, returns the `Majority` of regions to pass to `end_write`. Otherwise returns None. Raises the
    errors of `require_region_can_serve` and `OtherRegions`, before anything is written.

    Set `blind` if the write does not depend on the key's current contents. For other writes, the version that a read
    would see is first copied into this region. Without that, a deletion could find nothing to delete, and replication
    would deliver the object afterward. Such a write also raises as `require_known` does, unless it `only_deletes`,
    with no condition. A restore respects that deletion.
    """
    if not blind and (restores := find_restores(context.meta.view, context.restores, row.name)):
        if remote := await restores.find(row, key, version, deadline=deadline):
            await remote.bring()
        if not only_deletes:
            await require_known(context, row, key, version, deadline=deadline)
    federation = context.meta.view.federation()
    if federation is None:
        return None
    await context.regions.await_first_check(context.clock, deadline=deadline)
    settings, level = _resolve_level(context, federation, caller, row)
    if settings.rpo_guard is not RpoGuard.OFF:
        await _get_other_regions(context).guard(row, settings, deadline=deadline)
    unseeded = level is Consistency.QUORUM and open_seeding(context.meta.view, federation.own, settings, row.name)
    if not blind and (level in _REGIONAL or unseeded):
        await _fetch_remote_version(context, federation, settings, row, key, version, deadline=deadline)
    if level is not Consistency.QUORUM:
        return None
    majority = _get_other_regions(context).majority(federation, row, settings, key, deadline=deadline)
    await majority.learn(version)
    return majority


async def end_write(majority: Majority | None, version: int) -> None:
    """Waits until a quorum write reaches a majority of regions. Raises OutcomeUnknown geo.quorum_incomplete."""
    if majority is not None:
        await majority.spread(version, written=True)


async def sync_strong_key(context: Context, row: BucketRow, key: str, *, deadline: float) -> None:
    """Brings a key of a strongly consistent bucket up to date in this region. Raises as `StrongReads` does."""
    if pact := context.meta.view.get_strong_config(row.name):
        await require_port(context.regions.strong_reads).settle(pact, key, deadline=deadline)


async def begin_listing(
    context: Context, caller: Caller, row: BucketRow, prefix: str, after: str, *, deadline: float
) -> dict[str, Unavailable]:
    """Waits until this region can serve a listing at the request's consistency level.

    Returns an error for each key that is currently unavailable. Pass these errors to `require_listable`.

    Raises as `require_region_can_serve` and `StrongReads` do.
    """
    if context.meta.view.federation() is not None:
        await context.regions.await_first_check(context.clock, deadline=deadline)
    require_region_can_serve(context, caller, row, listing=True)
    pact = context.meta.view.get_strong_config(row.name)
    if pact is not None and _get_strong_read_level(caller) is Consistency.STRONG:
        return await require_port(context.regions.strong_reads).settle_range(pact, prefix, after, deadline=deadline)
    return {}


def require_listable(away: dict[str, Unavailable], *, prefixes: tuple[str, ...] = (), last: str | None = None) -> None:
    """Raises the error of the first unavailable key that would appear on a listing page.

    `away` maps unavailable keys to their errors. Keys under `prefixes` are ignored, as are keys after `last`, where a
    truncated page ends.
    """
    for key in sorted(away):
        if (last is None or key <= last) and not key.startswith(prefixes):
            raise away[key]


def skipped_prefix(prefix: str, delimiter: str, after: str) -> tuple[str, ...]:
    """Returns the common prefix that contains the key `after`, or an empty tuple if there is none.

    A listing page that starts after that key skips the whole prefix.
    """
    index = after.find(delimiter, len(prefix)) if delimiter and after.startswith(prefix) else -1
    return () if index < 0 else (after[: index + len(delimiter)],)


def require_region_can_serve(context: Context, caller: Caller, row: BucketRow, *, listing: bool = False) -> None:
    """Checks that this region can serve the request.

    Raises Conflict geo.bucket_elsewhere, or InvalidArgument for a consistency level that is not offered.
    """
    federation = context.meta.view.federation()
    if federation is None:
        return
    _, level = _resolve_level(context, federation, caller, row)
    if listing and level is Consistency.QUORUM and HEADER in caller.facts.headers:
        raise InvalidArgument(
            "geo.level_not_offered",
            f"listings read from one region and do not support quorum consistency; omit {HEADER}",
        )


def wrong_region_error(federation: Federation, settings: Replication, bucket: str) -> Conflict:
    """Returns the error for a request that needs bucket data which this region does not store."""
    holders = ", ".join(region.name for region in federation.peers() if settings.is_full_replica(region))
    coverage = "stores only part of" if settings.is_stored_in(federation.own) else "does not store"
    return Conflict(
        "geo.bucket_elsewhere",
        f"region {federation.own.name} {coverage} bucket {bucket}; it is stored in {holders or 'removed regions'}",
        hint=f"send the request there, or add this region with `dwctl geo bucket {bucket} --regions`",
        regions=holders,
        bucket=bucket,
    )


async def _fetch_remote_version(
    context: Context,
    federation: Federation,
    settings: Replication,
    row: BucketRow,
    key: str,
    version: int,
    *,
    deadline: float,
) -> None:
    """Copies the version into this region, if a read would fetch it from another region."""
    remote = await find_remote(context, federation, settings, row, key, version, writing=True, deadline=deadline)
    if remote is not None:
        if settings.is_filtered(federation.own):
            raise wrong_region_error(federation, settings, row.name)
        await remote.bring()


def _resolve_level(
    context: Context, federation: Federation, caller: Caller, row: BucketRow
) -> tuple[Replication, Consistency]:
    require_caught_up(context.meta.view, federation)
    settings = context.meta.view.replication(row.name)
    if not settings.is_stored_in(federation.own):
        raise wrong_region_error(federation, settings, row.name)
    if pact := context.meta.view.get_strong_config(row.name):
        _require_voter(federation, pact)
        if pact.state is not PactState.OPENING:  # until then this region may lack earlier writes
            return settings, _get_strong_read_level(caller)
    requested = caller.facts.headers.get(HEADER)
    level = settings.consistency if requested is None else parse_consistency(requested)
    if level is Consistency.STRONG:
        if pact:
            raise strong_changing_error(row.name)
        raise InvalidArgument(
            "geo.level_not_offered",
            f"bucket {row.name} does not use `strong` consistency, which cannot be set per request",
            hint=f"run `dwctl geo bucket {row.name} --consistency strong`",
        )
    if level is Consistency.QUORUM and settings.is_filtered(federation.own):
        raise wrong_region_error(federation, settings, row.name)
    return settings, level


def _get_strong_read_level(caller: Caller) -> Consistency:
    """Returns the consistency level of a read in a strongly consistent bucket.

    Writes to such a bucket always use consensus, whatever level they request.
    """
    level = parse_consistency(caller.facts.headers.get(HEADER, Consistency.STRONG))
    return Consistency.STRONG if level is Consistency.QUORUM else level


def _require_voter(federation: Federation, pact: Pact) -> None:
    if federation.own.number not in pact.holders:
        holders = ", ".join(region.name for region in federation.peers() if region.number in pact.holders)
        raise Conflict(
            "geo.bucket_elsewhere",
            f"region {federation.own.name} is not a voter of strong bucket {pact.bucket}; it is stored in {holders}",
            hint="send the request there, or turn `strong` off and on again to make this region a voter",
            regions=holders,
            bucket=pact.bucket,
        )


def _get_other_regions(context: Context) -> OtherRegions:
    return require_port(context.regions.port)
