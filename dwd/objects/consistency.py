"""What being in a federation adds to a request: where it is served, and at which consistency level.

Outside of a federation each function only checks the cached federation config once. Reads and conditional writes also
check for a running restore, since versions that it has not restored yet are read through it.

Invariant: `end_write` is called after the commit, and outside of `Upload.named_by`. Its failure discards nothing.
"""

from __future__ import annotations

from typing import TypeVar

from dwd.base.errors import Conflict, InvalidArgument, Unavailable
from dwd.base.regions import Federation
from dwd.base.replication import Consistency, Replication, RpoGuard, parse_consistency
from dwd.base.strong_buckets import Pact, PactState, changing
from dwd.base.versions import CURRENT
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.query import Query
from dwd.objects.authorisation import BucketAccess
from dwd.objects.context import Context
from dwd.objects.old_disks import require_caught_up
from dwd.objects.read_through import find_remote, open_seeding, read_through, remote_answer
from dwd.objects.regions_port import Majority, OtherRegions, plugged
from dwd.objects.values import Caller

A = TypeVar("A")
HEADER = "x-dwd-consistency"
_REGIONAL = (Consistency.LOCAL, Consistency.EVENTUAL)


async def look(context: Context, at: BucketAccess, key: str, version: int, query: Query[A], *, deadline: float) -> A:
    """Answers a query about a version at the request's level. Raises as `require_served` and `Majority` do."""
    meta, restores = context.meta, context.restores.running()
    if restores and (loan := await restores.find(at.row, key, version, deadline=deadline)):
        return await remote_answer(loan, at.row, key, version, query)
    federation = meta.view.federation()
    if federation is None:
        return await meta.read(query, deadline=deadline)
    await context.regions.await_first_check(context.clock, deadline=deadline)
    settings, level = _terms(context, federation, at.caller, at.row)
    if federation.charter.pacts and _strong_level(at.caller) is Consistency.STRONG:
        await settle(context, at.row, key, deadline=deadline)  # also while it opens: elsewhere it may be active
    if level in _REGIONAL and (settings.read_through or open_seeding(meta.view, federation.own, settings, at.row.name)):
        return await read_through(context, federation, settings, at.row, key, version, query, deadline=deadline)
    if level is Consistency.EVENTUAL:
        return await meta.read_key(at.row.name, key, query, nearby=True, deadline=deadline)
    if level is not Consistency.QUORUM:
        return await meta.read(query, deadline=deadline)
    if open_seeding(meta.view, federation.own, settings, at.row.name):  # a majority may consist of new regions
        await _bring(context, federation, settings, at.row, key, version, deadline=deadline)
    majority = _others(context).majority(federation, at.row, settings, key, deadline=deadline)
    await majority.learn(version)
    answer = await meta.read(query, deadline=deadline)
    await majority.spread(version, written=False)  # after the read, so that no later one returns something older
    return answer


async def begin_write(
    context: Context,
    caller: Caller,
    row: BucketRow,
    key: str,
    version: int = CURRENT,
    *,
    blind: bool = False,
    deadline: float,
) -> Majority | None:
    """Returns what `end_write` needs. Raises as `require_served` and `OtherRegions` do; nothing is written then.

    A `blind` write does not depend on what the key holds. Any other first fetches what a read-through would return.
    Otherwise a deletion would find nothing to delete, and the object would arrive afterwards.
    """
    restores = None if blind else context.restores.running()
    if restores and (loan := await restores.find(row, key, version, deadline=deadline)):
        await loan.bring()
    federation = context.meta.view.federation()
    if federation is None:
        return None
    await context.regions.await_first_check(context.clock, deadline=deadline)
    settings, level = _terms(context, federation, caller, row)
    if settings.rpo_guard is not RpoGuard.OFF:
        await _others(context).guard(row, settings, deadline=deadline)
    unseeded = level is Consistency.QUORUM and open_seeding(context.meta.view, federation.own, settings, row.name)
    if not blind and (level in _REGIONAL or unseeded):
        await _bring(context, federation, settings, row, key, version, deadline=deadline)
    if level is not Consistency.QUORUM:
        return None
    majority = _others(context).majority(federation, row, settings, key, deadline=deadline)
    await majority.learn(version)
    return majority


async def end_write(majority: Majority | None, version: int) -> None:
    """Returns once the committed write may be answered. Raises OutcomeUnknown geo.quorum_incomplete."""
    if majority is not None:
        await majority.spread(version, written=True)


async def settle(context: Context, row: BucketRow, key: str, *, deadline: float) -> None:
    """Has this region show what holds of a key, where the bucket is strong. Raises as `StrongReads` does."""
    if pact := context.meta.view.pact(row.name):
        await plugged(context.regions.strong_reads).settle(pact, key, deadline=deadline)


async def begin_listing(
    context: Context, caller: Caller, row: BucketRow, prefix: str, after: str, *, deadline: float
) -> dict[str, Unavailable]:
    """Returns once this region may list at the request's level, with the keys to pass to `require_listable`.

    Raises as `require_served` and `StrongReads` do.
    """
    if context.meta.view.federation() is not None:
        await context.regions.await_first_check(context.clock, deadline=deadline)
    require_served(context, caller, row, listing=True)
    pact = context.meta.view.pact(row.name)
    if pact is not None and _strong_level(caller) is Consistency.STRONG:
        return await plugged(context.regions.strong_reads).settle_range(pact, prefix, after, deadline=deadline)
    return {}


def require_listable(away: dict[str, Unavailable], *, prefixes: tuple[str, ...] = (), last: str | None = None) -> None:
    """Raises the error of the first key that would change a page. `last` is where a truncated page ends."""
    for key in sorted(away):
        if (last is None or key <= last) and not key.startswith(prefixes):
            raise away[key]


def skipped_prefix(prefix: str, delimiter: str, after: str) -> tuple[str, ...]:
    """Returns the common prefix, if any, that a page skips because it begins after a key in it."""
    at = after.find(delimiter, len(prefix)) if delimiter and after.startswith(prefix) else -1
    return () if at < 0 else (after[: at + len(delimiter)],)


def require_served(context: Context, caller: Caller, row: BucketRow, *, listing: bool = False) -> None:
    """Raises Conflict geo.bucket_elsewhere, and InvalidArgument for a level that is not offered."""
    federation = context.meta.view.federation()
    if federation is None:
        return
    _, level = _terms(context, federation, caller, row)
    if listing and level is Consistency.QUORUM and HEADER in caller.facts.headers:
        raise InvalidArgument(
            "geo.level_not_offered",
            f"listings read from one region and do not support quorum consistency; omit {HEADER}",
        )


def elsewhere(federation: Federation, settings: Replication, bucket: str) -> Conflict:
    """Returns the refusal of a request that needs more of the bucket than this region holds."""
    holders = ", ".join(region.name for region in federation.peers() if settings.holds_all(region))
    held = "stores only part of" if settings.holds(federation.own) else "does not store"
    return Conflict(
        "geo.bucket_elsewhere",
        f"region {federation.own.name} {held} bucket {bucket}; it is stored in {holders or 'removed regions'}",
        hint=f"send the request there, or add this region with `dwctl geo bucket {bucket} --regions`",
        regions=holders,
        bucket=bucket,
    )


async def _bring(
    context: Context,
    federation: Federation,
    settings: Replication,
    row: BucketRow,
    key: str,
    version: int,
    *,
    deadline: float,
) -> None:
    """Returns once this region stores what it would have read from another."""
    loan = await find_remote(context, federation, settings, row, key, version, writing=True, deadline=deadline)
    if loan is not None:
        if settings.is_filtered(federation.own):
            raise elsewhere(federation, settings, row.name)
        await loan.bring()


def _terms(context: Context, federation: Federation, caller: Caller, row: BucketRow) -> tuple[Replication, Consistency]:
    require_caught_up(context.meta.view, federation)
    settings = context.meta.view.replication(row.name)
    if not settings.holds(federation.own):
        raise elsewhere(federation, settings, row.name)
    if pact := context.meta.view.pact(row.name):
        _require_voter(federation, pact)
        if pact.state is not PactState.OPENING:  # until then this region may lack earlier writes
            return settings, _strong_level(caller)
    asked = caller.facts.headers.get(HEADER)
    level = settings.consistency if asked is None else parse_consistency(asked)
    if level is Consistency.STRONG:
        if pact:
            raise changing(row.name)
        raise InvalidArgument(
            "geo.level_not_offered",
            f"bucket {row.name} does not use `strong` consistency, which cannot be set per request",
            hint=f"run `dwctl geo bucket {row.name} --consistency strong`",
        )
    if level is Consistency.QUORUM and settings.is_filtered(federation.own):
        raise elsewhere(federation, settings, row.name)
    return settings, level


def _strong_level(caller: Caller) -> Consistency:
    """Returns the level of a read in a strong bucket. Its writes are put to the vote whatever they ask for."""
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


def _others(context: Context) -> OtherRegions:
    return plugged(context.regions.port)
