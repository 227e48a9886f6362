"""Keeps jobs away from the data of this cluster's repositories, remote tiers and audit anchors, and mirrors apart.

A mirror that deletes is refused if its target overlaps any of these. Any other mirror may share a bucket with them, and
fails only the keys that are theirs. So does an import or a copy. A job that cannot leave keys out is refused.

Invariant: a running mirror neither writes nor deletes a reserved key, however the overlap came about. It can come about
without a refusal if a remote gets another address, a repository is attached, or an older release started the mirror.

Addresses do not identify a server: it can have several, and a remote can lead back to this cluster. So a bucket of the
same name is recognized by the objects in it.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing
from functools import partial

from dwd.base.errors import Conflict, DwError, NotFound
from dwd.base.ids import JobId, job_name
from dwd.meta.jobs.core.retries import is_outage
from dwd.meta.view import ControlView
from dwd.objects.s3client.ports import NO_CONDITION, NO_HEADERS, RemoteBucket, RemoteObject, Undeleted
from dwd.objects.transfer.bucket_pair import BucketOpener, BucketPair, PrefixView
from dwd.objects.transfer.mirror_neighbors import Neighbor, NeighborFinder, describe_target
from dwd.objects.transfer.mirror_spec import MirrorSpec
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
from dwd.objects.transfer.same_bucket import PROBE_SECONDS, Opener
from dwd.objects.upload_port import Body
from dwd.objects.values import ChecksumKind, CompletedPart, ObjectHeaders, Precondition

_FAILURES_MAX = 3
"""After this many failed lookups in a row, a source counts as down. The client has retried each of them."""
_LAST_CHARACTER = "~"
"""No owner of a reservation uses a greater character in its own part of a key."""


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
        self._neighbors = NeighborFinder(view, places)

    async def check(self, spec: MirrorSpec) -> list[str]:
        """Returns the plan's warnings about a new mirror's target. Raises Conflict remote.overlap."""
        warnings = [
            f"deletions and the keys of mirror {other.name} fail for now, because {other.doubt}"
            if other.doubt
            else f"keys that mirror {other.name} also copies to this target are skipped, and count as failures"
            for other in await self._neighbors.find(spec, None)
        ]
        reservations = await self._find_reservations(spec)
        _check_versions(spec, reservations)
        for reservation in reservations:
            if reservation.holds(spec.between.prefix):
                raise make_overlap_error(describe_target(spec), reservation.owner)
            if spec.deletes and not reservation.is_retired:
                hint = "choose another bucket or prefix, or omit `--delete`"
                raise make_overlap_error(describe_target(spec), reservation.owner, hint=hint)
            warnings.append(f"the target also holds {reservation.owner}, whose keys are neither written nor deleted")
        return warnings

    async def protect(self, spec: MirrorSpec, job: JobId, target: RemoteBucket) -> RemoteBucket:
        """Returns the target for one pass. Raises Conflict remote.overlap if an earlier mirror forbids the pass."""
        _ = await self._neighbors.find(spec, job)
        reservations = await self._find_reservations(spec)
        _check_versions(spec, reservations)
        return _GuardedTarget(
            target, reservations, partial(self._find_reservations, spec), partial(self._neighbors.find, spec, job)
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

    Other mirrors are looked for again after each listing. One under another address may have been unreachable.
    """

    def __init__(
        self,
        whole: RemoteBucket,
        reservations: Sequence[Reservation],
        refresh: Callable[[], Awaitable[Sequence[Reservation]]],
        find_neighbors: Callable[[], Awaitable[Sequence[Neighbor]]],
    ) -> None:
        super().__init__(whole, "")
        self._reservations, self._refresh, self._find_neighbors = reservations, refresh, find_neighbors
        self._neighbors: Sequence[Neighbor] | None = None
        self._failures: Counter[str] = Counter()
        """How many lookups in a row have failed at each other mirror's source."""
        self._finding = asyncio.Lock()
        self._refusal: Conflict | None = None
        """Why an earlier mirror forbids any change. A sweep goes on past a failed write, but not a failed listing."""

    async def pages(self, *, prefix: str = "", after: str = "") -> AsyncGenerator[tuple[RemoteObject, ...]]:
        """Lists the keys that are not reserved. It jumps over a reserved prefix, which may hold millions."""
        if self._refusal is not None:
            raise self._refusal
        start: str | None = after
        while start is not None:
            listing, passed, start = self._whole.pages(prefix=prefix, after=start), start, None
            async with aclosing(listing) as pages:
                async for page in pages:
                    self._neighbors, self._failures = None, Counter()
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

    async def begin_upload(
        self, key: str, *, headers: ObjectHeaders = NO_HEADERS, checksum_kind: ChecksumKind | None = None
    ) -> str:
        await self._require_own(key)
        return await super().begin_upload(key, headers=headers, checksum_kind=checksum_kind)

    async def complete_upload(
        self, key: str, upload: str, parts: Sequence[CompletedPart], *, precondition: Precondition = NO_CONDITION
    ) -> str:
        await self._require_own(key)
        return await super().complete_upload(key, upload, parts, precondition=precondition)

    async def rewrite(self, old: RemoteObject, headers: ObjectHeaders) -> None:
        await self._require_own(old.key)
        await super().rewrite(old, headers)

    async def set_tags(self, key: str, tags: Mapping[str, str]) -> None:
        await self._require_own(key)
        await super().set_tags(key, tags)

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
            if other.open_source is None or not key.startswith(other.prefix):
                continue
            if (has_key := await self._ask_source(other.name, other.open_source, key)) is True:
                raise Conflict(OVERLAP, f"in the target, this key {other.describe()}")
            if has_key is None and await self._whole.find(key):
                why = f"this key may belong to mirror {other.name}, whose source does not answer for it"
                raise Conflict(OVERLAP, f"in the target, {why}")

    async def _ask_source(self, mirror: str, open_source: Opener, key: str) -> bool | None:
        """Returns whether another mirror's source has the key. One that is down is skipped until the next listing."""
        if self._failures[mirror] >= _FAILURES_MAX:
            return None
        try:
            async with asyncio.timeout(PROBE_SECONDS):
                found = await (await open_source()).find(key)
        except NotFound:  # that bucket or remote has been deleted
            return False
        except (DwError, TimeoutError) as error:
            if isinstance(error, TimeoutError) or is_outage(error):
                self._failures[mirror] = _FAILURES_MAX
            elif error.retryable:
                self._failures[mirror] += 1
            return None
        self._failures[mirror] = 0
        return found is not None

    async def _load_neighbors(self) -> Sequence[Neighbor]:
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


async def _find_no_neighbors() -> Sequence[Neighbor]:
    return ()


def _check_versions(spec: MirrorSpec, reservations: Sequence[Reservation]) -> None:
    """Raises Conflict remote.overlap for a copy of versions, which cannot leave out the keys of others."""
    for reservation in reservations:
        if spec.versions and not reservation.is_retired:
            raise make_overlap_error(describe_target(spec), reservation.owner, hint="choose another bucket or prefix")
