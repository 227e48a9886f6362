"""Keeps jobs away from the data of this cluster's repositories, remote tiers and audit anchors, and mirrors apart.

A mirror that deletes is refused if its target overlaps any of these. Any other mirror may share a bucket with them, and
fails only the keys that are theirs. So does an import or a copy. A job that cannot leave keys out is refused.

Invariant: a running mirror neither writes nor deletes a reserved key, however the overlap came about. It can come about
without a refusal if a remote gets another address, a repository is attached, or an older release started the mirror.

Addresses do not identify a server: it can have several, and a remote can lead back to this cluster. So a bucket of the
same name is recognized by the objects in it. While it is unproven whether an earlier mirror has the same bucket, a
mirror goes on copying, but fails its deletions and the keys of that mirror's source.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from functools import partial

from dwd.base.errors import Conflict, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name
from dwd.meta.view import ControlView
from dwd.objects.s3client.ports import NO_CONDITION, NO_HEADERS, MayDropTags, RemoteBucket, RemoteObject, Undeleted
from dwd.objects.transfer.bucket_pair import BucketOpener, BucketPair, PrefixView
from dwd.objects.transfer.core.target_history import read_mark
from dwd.objects.transfer.lookup import read_first_page
from dwd.objects.transfer.mirror_job import MirrorSpec
from dwd.objects.transfer.mirrors import list_mirrors
from dwd.objects.transfer.remotes import Remotes
from dwd.objects.transfer.reservations import (
    OVERLAP,
    Reservation,
    find_local_owner,
    is_reserved_in,
    is_same_server,
    make_overlap_error,
)
from dwd.objects.transfer.same_bucket import Opener, Unproven, compare_listings, shares_objects, shares_uploads
from dwd.objects.upload_port import Body
from dwd.objects.values import CompletedPart, ObjectHeaders, Precondition

_LAST_CHARACTER = "~"
"""No owner of a reservation uses a greater character in its own part of a key."""
_MARK_SAMPLES = 8
_PAIRS_MAX = 1_000


@frozen
class _Neighbor:
    """An earlier mirror that writes to the same keys, or that may do so."""

    name: str
    prefix: str
    open_source: Opener | None
    """None if both mirrors have the same source."""
    doubt: str
    """Why it is unproven that the targets are one bucket, or "" if they are."""

    def describe(self) -> str:
        return f"may belong to mirror {self.name}: {self.doubt}" if self.doubt else f"belongs to mirror {self.name}"


class TargetGuard:
    """The `MirrorGuard` and `ImportGuard` of a node. `list_reservations` reads the cluster's current reservations."""

    def __init__(
        self,
        *,
        view: ControlView,
        places: BucketOpener,
        remotes: Remotes,
        list_reservations: Callable[[], Awaitable[Sequence[Reservation]]],
    ) -> None:
        self._view, self._places, self._remotes, self._list_reservations = view, places, remotes, list_reservations
        self._apart: set[tuple[str, ...]] = set()
        """Buckets and prefixes, each with two remotes and their addresses that proved to be different servers."""

    async def check(self, spec: MirrorSpec) -> list[str]:
        """Returns the plan's warnings about a new mirror's target. Raises Conflict remote.overlap."""
        warnings = [
            f"deletions and the keys of mirror {other.name} fail for now, because {other.doubt}"
            if other.doubt
            else f"keys that mirror {other.name} also copies to this target are skipped, and count as failures"
            for other in await self._find_neighbors(spec, None)
        ]
        reservations = await self._find_reservations(spec)
        _check_versions(spec, reservations)
        for reservation in reservations:
            if reservation.holds(spec.between.prefix):
                raise make_overlap_error(_describe_target(spec), reservation.owner)
            if spec.deletes and not reservation.is_retired:
                hint = "choose another bucket or prefix, or omit `--delete`"
                raise make_overlap_error(_describe_target(spec), reservation.owner, hint=hint)
            warnings.append(f"the target also holds {reservation.owner}, whose keys are neither written nor deleted")
        return warnings

    async def protect(self, spec: MirrorSpec, job: JobId, target: RemoteBucket) -> RemoteBucket:
        """Returns the target for one pass. Raises Conflict remote.overlap if an earlier mirror forbids the pass."""
        _ = await self._find_neighbors(spec, job)
        reservations = await self._find_reservations(spec)
        _check_versions(spec, reservations)
        return _GuardedTarget(
            target, reservations, partial(self._find_reservations, spec), partial(self._find_neighbors, spec, job)
        )

    async def protect_import(self, pair: BucketPair, target: RemoteBucket, *, versions: bool = False) -> RemoteBucket:
        """Returns the local target of an import or a copy. With `versions`, raises Conflict remote.overlap instead."""
        spec = MirrorSpec(between=pair, outward=False, every_seconds=0, deletes=False, versions=versions)
        reservations = await self._find_reservations(spec)
        _check_versions(spec, reservations)
        if not reservations:
            return target
        return _GuardedTarget(target, reservations, partial(self._find_reservations, spec), _find_no_neighbors)

    async def _find_reservations(self, spec: MirrorSpec) -> list[Reservation]:
        nearby = [one for one in await self._list_reservations() if one.overlaps(spec.between.prefix)]
        return [found for reservation in nearby if (found := await self._find_in_target(reservation, spec))]

    async def _find_in_target(self, reservation: Reservation, spec: MirrorSpec) -> Reservation | None:
        between = spec.between
        if spec.outward:
            is_there = await is_reserved_in(reservation, between.remote, between.there, self._view, self._remotes)
            return reservation if is_there else None
        if reservation.bucket == between.there and is_same_server(self._view, reservation.remote, between.remote):
            return None  # it is in the source, of which the target holds a copy
        local = await self._places.here(between)
        return await find_local_owner(reservation, local, self._remotes, ignores_imported=spec.versions)

    async def _find_neighbors(self, spec: MirrorSpec, job: JobId | None) -> list[_Neighbor]:
        """Returns the mirrors before `job` whose objects this mirror could harm.

        Raises Conflict remote.overlap if the two cannot share the target, because one deletes or copies versions.
        """
        neighbors, open_source = [], self._places.here if spec.outward else self._places.there
        for other in list_mirrors(self._view):
            if job is not None and other.job.job >= job:
                continue
            has_same_source = spec.between.here == other.spec.between.here and (
                spec.outward or self._share_remote_bucket(spec, other.spec)
            )
            if has_same_source and spec.deletes == other.spec.deletes:
                continue
            if (is_shared := await self._share_target(spec, other.spec, may_write=job is not None)) is False:
                continue
            name, doubt = job_name(other.job.job), ""
            if isinstance(is_shared, Unproven):
                doubt = (
                    f"remote {other.spec.between.remote} may lead to this bucket, and the test failed ({is_shared.why})"
                )
            elif spec.deletes or other.spec.deletes or spec.versions or other.spec.versions:
                hint = f"choose another bucket or prefix, or end that mirror first: `dwctl job cancel {name}`"
                raise make_overlap_error(_describe_target(spec), f"mirror {name}", hint=hint)
            source = None if has_same_source else partial(open_source, other.spec.between)
            if source or spec.deletes:
                neighbors.append(
                    _Neighbor(name=name, prefix=other.spec.between.prefix, open_source=source, doubt=doubt)
                )
        return neighbors

    async def _share_target(self, first: MirrorSpec, second: MirrorSpec, *, may_write: bool) -> bool | Unproven:
        shorter, longer = sorted((first.between.prefix, second.between.prefix))
        if first.outward != second.outward or not longer.startswith(shorter):
            return False
        if not first.outward:
            return first.between.here == second.between.here
        return first.between.there == second.between.there and (
            self._share_remote_bucket(first, second)
            or await self._test_addresses(first, second, longer, may_write=may_write)
        )

    async def _test_addresses(
        self, spec: MirrorSpec, other: MirrorSpec, prefix: str, *, may_write: bool
    ) -> bool | Unproven:
        """Returns whether the targets of two outward mirrors are one bucket.

        Equal listings prove nothing if they are empty, or if both mirrors have one source: they can make the same
        writes to two servers within a second. Proof then takes a write, which a plan leaves to the first pass. Proof of
        two servers is remembered until an address changes, so that an outage of the other server costs nothing.
        """
        names = (spec.between.remote, other.between.remote)
        addresses = (row.endpoint if row else "" for row in map(self._view.remote, names))
        pair, has_other_source = (
            (spec.between.there, prefix, *names, *addresses),
            spec.between.here != other.between.here,
        )
        target, open_other = await self._places.there(spec.between), partial(self._places.there, other.between)
        is_shared = await compare_listings(target, open_other, prefix)
        if is_shared is True and has_other_source:
            return True
        if pair in self._apart:
            return False
        if isinstance(is_shared, Unproven):
            return (has_other_source and await self._has_copies_of(other, target, prefix)) or is_shared
        if is_shared is not False:
            if not may_write:
                return False
            if isinstance(is_shared := await shares_uploads(target, open_other, prefix), Unproven):
                is_shared = await shares_objects(target, open_other, prefix)
        if is_shared is False:
            if len(self._apart) >= _PAIRS_MAX:
                self._apart.clear()
            self._apart.add(pair)
        return is_shared

    async def _has_copies_of(self, other: MirrorSpec, target: RemoteBucket, prefix: str) -> bool:
        """Returns whether the target has a mirror's copy of one of the first objects in the other mirror's source."""
        with suppress(NotFound):  # that source has been deleted
            originals = await read_first_page(await self._places.here(other.between), prefix=prefix, after="")
            for original in originals[:_MARK_SAMPLES]:
                if (copy := await target.find(original.key)) and read_mark(copy) == original.modified_unix_ms:
                    return True
        return False

    def _share_remote_bucket(self, first: MirrorSpec, second: MirrorSpec) -> bool:
        return first.between.there == second.between.there and is_same_server(
            self._view, first.between.remote, second.between.remote
        )


def check_against_mirrors(view: ControlView, wanted: Reservation, location: str) -> None:
    """Raises Conflict remote.overlap if a mirror that deletes, or that writes nowhere else, has the location."""
    for mirror in list_mirrors(view):
        spec, between = mirror.spec, mirror.spec.between
        if not (
            spec.outward and between.there == wanted.bucket and is_same_server(view, between.remote, wanted.remote)
        ):
            continue
        if wanted.holds(between.prefix) or (spec.deletes and wanted.overlaps(between.prefix)):
            name = job_name(mirror.job.job)
            hint = f"choose another bucket or prefix, or end that mirror first: `dwctl job cancel {name}`"
            raise make_overlap_error(location, f"mirror {name}", hint=hint)


class _GuardedTarget(PrefixView):
    """A job's target, which lists no reserved key, and refuses to change the keys of others.

    Earlier mirrors are looked for again after each listing. One under another address may have been unreachable.
    """

    def __init__(
        self,
        whole: RemoteBucket,
        reservations: Sequence[Reservation],
        refresh: Callable[[], Awaitable[Sequence[Reservation]]],
        find_neighbors: Callable[[], Awaitable[Sequence[_Neighbor]]],
    ) -> None:
        super().__init__(whole, "")
        self._reservations, self._refresh, self._find_neighbors = reservations, refresh, find_neighbors
        self._neighbors: Sequence[_Neighbor] | None = None
        self._finding = asyncio.Lock()
        self._refusal: Conflict | None = None
        """Why an earlier mirror forbids any change. A sweep goes on past a failed write, but not a failed listing."""

    async def pages(self, *, prefix: str = "", after: str = "") -> AsyncGenerator[tuple[RemoteObject, ...], None]:
        """Lists the keys that are not reserved. It jumps over a reserved prefix, which may hold millions."""
        if self._refusal is not None:
            raise self._refusal
        start: str | None = after
        while start is not None:
            listing, passed, start = self._whole.pages(prefix=prefix, after=start), start, None
            async with aclosing(listing) as pages:
                async for page in pages:
                    self._neighbors = None
                    if free := tuple(entry for entry in page if self._find_owner(entry.key) is None):
                        yield free
                    if page and (end := self._find_end_of_reservation(page[-1].key)) > max(page[-1].key, passed):
                        start = end
                        break

    async def put(
        self, key: str, body: Body, *, headers: ObjectHeaders = NO_HEADERS, precondition: Precondition = NO_CONDITION
    ) -> str:
        await self._require_own(key)
        return await super().put(key, body, headers=headers, precondition=precondition)

    async def begin_upload(self, key: str, *, headers: ObjectHeaders = NO_HEADERS) -> str:
        await self._require_own(key)
        return await super().begin_upload(key, headers=headers)

    async def complete_upload(
        self, key: str, upload: str, parts: Sequence[CompletedPart], *, precondition: Precondition = NO_CONDITION
    ) -> str:
        await self._require_own(key)
        return await super().complete_upload(key, upload, parts, precondition=precondition)

    async def ensure_tags(self, key: str, tags: Mapping[str, str], *, etag: str) -> None:
        if isinstance(self._whole, MayDropTags):
            await self._whole.ensure_tags(key, tags, etag=etag)

    async def delete(self, objects: Sequence[RemoteObject]) -> tuple[Undeleted, ...]:
        """Deletes the objects, except those that were reserved since they were listed, or may be another mirror's."""
        neighbors = await self._load_neighbors()
        self._reservations = await self._refresh()

        def find_objection(key: str) -> str | None:
            if owner := self._find_owner(key):
                return f"it belongs to {owner}"
            return next((f"it {other.describe()}" for other in neighbors if key.startswith(other.prefix)), None)

        kept = {entry.key: why for entry in objects if (why := find_objection(entry.key))}
        free = [entry for entry in objects if entry.key not in kept]
        return (
            *(Undeleted(key=key, why=why) for key, why in kept.items()),
            *(await super().delete(free) if free else ()),
        )

    async def _require_own(self, key: str) -> None:
        if owner := self._find_owner(key):
            raise Conflict(OVERLAP, f"in the target, this key belongs to {owner}")
        for other in await self._load_neighbors():
            with suppress(NotFound):  # that mirror's source bucket or remote has been deleted
                if other.open_source and key.startswith(other.prefix) and await (await other.open_source()).find(key):
                    raise Conflict(OVERLAP, f"in the target, this key {other.describe()}")

    async def _load_neighbors(self) -> Sequence[_Neighbor]:
        """Raises Conflict remote.overlap if an earlier mirror forbids any change."""
        async with self._finding:
            if self._refusal is not None:
                raise self._refusal.with_traceback(None)
            if self._neighbors is None:
                try:
                    self._neighbors = await self._find_neighbors()
                except Conflict as error:
                    self._refusal = error
                    raise
            return self._neighbors

    def _find_owner(self, key: str) -> str | None:
        return next((reservation.owner for reservation in self._reservations if reservation.holds(key)), None)

    def _find_end_of_reservation(self, key: str) -> str:
        """Returns a key that sorts after the reserved ones around `key`, or "" if `key` is not reserved."""
        prefixes = (prefix for reservation in self._reservations for prefix in reservation.prefixes)
        return next((prefix + _LAST_CHARACTER for prefix in prefixes if key.startswith(prefix)), "")


async def _find_no_neighbors() -> Sequence[_Neighbor]:
    return ()


def _check_versions(spec: MirrorSpec, reservations: Sequence[Reservation]) -> None:
    """Raises Conflict remote.overlap for a copy of versions, which cannot leave out the keys of others."""
    for reservation in reservations:
        if spec.versions and not reservation.is_retired:
            raise make_overlap_error(_describe_target(spec), reservation.owner, hint="choose another bucket or prefix")


def _describe_target(spec: MirrorSpec) -> str:
    return f"the target, {spec.between.url if spec.outward else f'bucket {spec.between.here}'},"
