"""Keeps a mirror away from the data of this cluster's repositories, remote tiers, audit anchors and other mirrors.

A mirror that deletes is refused if its target overlaps any of these. Any other mirror may share a bucket with them, and
fails only the keys that are theirs.

Invariant: a running mirror neither writes nor deletes a reserved key, however the overlap came about. It can come about
without a refusal if a remote gets another address, a repository is attached, or an older release started the mirror.

Hazard: a mirror into a local bucket is checked only against other mirrors. It does not notice a remote that points back
at this cluster.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from functools import partial

from dwd.base.errors import Conflict, NotFound
from dwd.base.ids import JobId, job_name
from dwd.meta.view import ControlView
from dwd.objects.s3client.ports import NO_CONDITION, NO_HEADERS, MayDropTags, RemoteBucket, RemoteObject, Undeleted
from dwd.objects.transfer.bucket_pair import BucketOpener, PrefixView
from dwd.objects.transfer.mirror_job import MirrorSpec
from dwd.objects.transfer.mirrors import Mirror, list_mirrors
from dwd.objects.transfer.remotes import Remotes
from dwd.objects.transfer.reservations import OVERLAP, Reservation, is_reserved_in, is_same_server, make_overlap_error
from dwd.objects.upload_port import Body
from dwd.objects.values import CompletedPart, ObjectHeaders, Precondition

_LAST_CHARACTER = "~"
"""No owner of a reservation uses a greater character in its own part of a key."""


class TargetGuard:
    """The `MirrorGuard` of a node. `list_reservations` reads the cluster's current reservations."""

    def __init__(
        self,
        *,
        view: ControlView,
        places: BucketOpener,
        remotes: Remotes,
        list_reservations: Callable[[], Awaitable[Sequence[Reservation]]],
    ) -> None:
        self._view, self._places, self._remotes, self._list_reservations = view, places, remotes, list_reservations

    async def check(self, spec: MirrorSpec) -> list[str]:
        """Returns the plan's warnings about a new mirror's target. Raises Conflict remote.overlap."""
        warnings = [
            f"keys that mirror {job_name(other.job.job)} also copies to this target are skipped, and count as failures"
            for other in self._find_earlier_mirrors(spec, None)
        ]
        for reservation in await self._find_reservations(spec):
            if reservation.holds(spec.between.prefix):
                raise make_overlap_error(_describe_target(spec), reservation.owner)
            if spec.deletes and not reservation.is_retired:
                hint = "choose another bucket or prefix, or omit `--delete`"
                raise make_overlap_error(_describe_target(spec), reservation.owner, hint=hint)
            warnings.append(f"the target also holds {reservation.owner}, whose keys are neither written nor deleted")
        return warnings

    async def protect(self, spec: MirrorSpec, job: JobId, target: RemoteBucket) -> RemoteBucket:
        """Returns the target for one pass. Raises Conflict remote.overlap if an earlier mirror forbids the pass."""
        sources = {}
        for other in self._find_earlier_mirrors(spec, job):
            open_source = self._places.here if other.spec.outward else self._places.there
            sources[other.job.job] = (other.spec.between.prefix, partial(open_source, other.spec.between))
        if not spec.outward and not sources:
            return target
        return _GuardedTarget(
            target, await self._find_reservations(spec), partial(self._find_reservations, spec), sources
        )

    async def _find_reservations(self, spec: MirrorSpec) -> list[Reservation]:
        between = spec.between
        return [
            reservation
            for reservation in (await self._list_reservations() if spec.outward else ())
            if reservation.overlaps(between.prefix)
            and await is_reserved_in(reservation, between.remote, between.there, self._view, self._remotes)
        ]

    def _find_earlier_mirrors(self, spec: MirrorSpec, job: JobId | None) -> list[Mirror]:
        """Returns the mirrors before `job` that copy another source to the same keys.

        Raises Conflict remote.overlap if the two cannot share the target, because one deletes or copies versions.
        """
        earlier = []
        for other in list_mirrors(self._view):
            if (job is not None and other.job.job >= job) or not self._share_target(spec, other.spec):
                continue
            has_same_source = (
                self._share_remote_bucket(spec, other.spec) and spec.between.here == other.spec.between.here
            )
            if has_same_source and spec.deletes == other.spec.deletes:
                continue
            if spec.deletes or other.spec.deletes or spec.versions or other.spec.versions:
                name = job_name(other.job.job)
                hint = f"choose another bucket or prefix, or end that mirror first: `dwctl job cancel {name}`"
                raise make_overlap_error(_describe_target(spec), f"mirror {name}", hint=hint)
            earlier.append(other)
        return earlier

    def _share_target(self, first: MirrorSpec, second: MirrorSpec) -> bool:
        shorter, longer = sorted((first.between.prefix, second.between.prefix))
        if first.outward != second.outward or not longer.startswith(shorter):
            return False
        return self._share_remote_bucket(first, second) if first.outward else first.between.here == second.between.here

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
    """A mirror's target, which lists no reserved key, and refuses to change the keys of others.

    `sources` gives the prefix of each earlier mirror to this target, and opens its source.
    """

    def __init__(
        self,
        whole: RemoteBucket,
        reservations: Sequence[Reservation],
        refresh: Callable[[], Awaitable[Sequence[Reservation]]],
        sources: Mapping[JobId, tuple[str, Callable[[], Awaitable[RemoteBucket]]]],
    ) -> None:
        super().__init__(whole, "")
        self._reservations, self._refresh, self._sources = reservations, refresh, sources

    async def pages(self, *, prefix: str = "", after: str = "") -> AsyncGenerator[tuple[RemoteObject, ...], None]:
        """Lists the keys that are not reserved. It jumps over a reserved prefix, which may hold millions."""
        start: str | None = after
        while start is not None:
            listing, passed, start = self._whole.pages(prefix=prefix, after=start), start, None
            async with aclosing(listing) as pages:
                async for page in pages:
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
        """Deletes the objects, except those that were reserved since they were listed."""
        self._reservations = await self._refresh()
        owners = {entry.key: owner for entry in objects if (owner := self._find_owner(entry.key))}
        free = [entry for entry in objects if entry.key not in owners]
        kept = (Undeleted(key=key, why=f"it belongs to {owner}") for key, owner in owners.items())
        return (*kept, *(await super().delete(free) if free else ()))

    async def _require_own(self, key: str) -> None:
        if owner := self._find_owner(key):
            raise Conflict(OVERLAP, f"in the target, this key belongs to {owner}")
        for job, (prefix, open_source) in self._sources.items():
            with suppress(NotFound):  # that mirror's source bucket or remote has been deleted
                if key.startswith(prefix) and await (await open_source()).find(key):
                    raise Conflict(OVERLAP, f"in the target, this key belongs to mirror {job_name(job)}")

    def _find_owner(self, key: str) -> str | None:
        return next((reservation.owner for reservation in self._reservations if reservation.holds(key)), None)

    def _find_end_of_reservation(self, key: str) -> str:
        """Returns a key that sorts after the reserved ones around `key`, or "" if `key` is not reserved."""
        prefixes = (prefix for reservation in self._reservations for prefix in reservation.prefixes)
        return next((prefix + _LAST_CHARACTER for prefix in prefixes if key.startswith(prefix)), "")


def _describe_target(spec: MirrorSpec) -> str:
    return f"the mirror's target, {spec.between.url if spec.outward else f'bucket {spec.between.here}'},"
