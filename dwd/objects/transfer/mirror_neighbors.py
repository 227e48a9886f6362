"""Finds the other mirrors whose objects a mirror could harm, also under another address of the same server.

Invariant: a mirror deletes nothing under the prefix of another mirror, unless their buckets have proved to differ, or
both delete for the same source. Of two mirrors that cannot share a target, the later one stops.
"""

from functools import partial

from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name
from dwd.meta.view import ControlView
from dwd.objects.s3client.ports import RemoteBucket
from dwd.objects.transfer.bucket_pair import BucketOpener
from dwd.objects.transfer.mirror_spec import MirrorSpec
from dwd.objects.transfer.mirrors import list_mirrors
from dwd.objects.transfer.reservations import is_same_server, make_overlap_error
from dwd.objects.transfer.same_bucket import (
    Opener,
    Unproven,
    check_probe_listing,
    compare_listings,
    shares_objects,
    shares_uploads,
)

RETEST_SECONDS = 600.0
"""How long a proof is used without a new look. A host name may come to lead to another server."""
_PROOFS_MAX = 1_000


@frozen
class Neighbor:
    """Another mirror that writes under the same prefix of the same bucket, or that may do so."""

    name: str
    prefix: str
    open_source: Opener | None
    """Opens its source, whose keys must not be written. None if it is the later mirror, or has the same source."""
    doubt: str
    """Why it is unproven that the targets are one bucket, or "" if they are."""

    def describe(self) -> str:
        return f"may belong to mirror {self.name}: {self.doubt}" if self.doubt else f"belongs to mirror {self.name}"


@frozen
class _Proof:
    is_shared: bool
    listings: bool | None
    """What `compare_listings` said at that time."""
    retest_at: float


class NeighborFinder:
    """Remembers which addresses lead to one bucket, so that an outage of another server holds nothing back."""

    def __init__(self, view: ControlView, places: BucketOpener) -> None:
        self._view, self._places = view, places
        self._proofs: dict[tuple[str, ...], _Proof] = {}

    async def find(self, spec: MirrorSpec, job: JobId | None) -> list[Neighbor]:
        """Returns the neighbors of a mirror. `job` is None for a plan, which writes nothing.

        Raises Conflict remote.overlap if it cannot share the target with an earlier mirror, because one of them deletes
        or copies versions. A mirror of versions cannot hold its deletions back, so it raises for a later mirror too.
        """
        neighbors, open_source = [], self._places.here if spec.outward else self._places.there
        for mirror in list_mirrors(self._view):
            if mirror.job.job == job:
                continue
            other, is_earlier = mirror.spec, job is None or mirror.job.job < job
            has_same_source = spec.between.here == other.between.here and (
                spec.outward or self._share_remote_bucket(spec, other)
            )
            is_alike = has_same_source and (spec.deletes, spec.versions) == (other.deletes, other.versions)
            if is_alike or not (is_earlier or spec.deletes):
                continue
            if (is_shared := await self._share_target(spec, other, may_write=job is not None)) is False:
                continue
            name, doubt = job_name(mirror.job.job), ""
            if isinstance(is_shared, Unproven):
                doubt = f"remote {other.between.remote} may lead to this bucket, and the test failed ({is_shared.why})"
            elif spec.versions or (is_earlier and (spec.deletes or other.deletes or other.versions)):
                hint = f"choose another bucket or prefix, or end that mirror first: `dwctl job cancel {name}`"
                raise make_overlap_error(describe_target(spec), f"mirror {name}", hint=hint)
            source = partial(open_source, other.between) if is_earlier and not has_same_source else None
            if source or spec.deletes:
                neighbors.append(Neighbor(name=name, prefix=other.between.prefix, open_source=source, doubt=doubt))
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

        Different listings prove two buckets. Equal ones do not prove one, because two mirrors can make the same writes
        within a second. That takes a write, which is repeated only if the listings say something new.
        """
        remotes = [self._view.remote(mirror.between.remote) for mirror in (spec, other)]
        pair = (spec.between.there, prefix, spec.between.remote, other.between.remote)
        key, now = (*pair, *(row.endpoint if row else "" for row in remotes)), self._places.clock.monotonic()
        if (proof := self._proofs.get(key)) and now < proof.retest_at:
            return proof.is_shared
        target, open_other = await self._places.there(spec.between), partial(self._places.there, other.between)
        listings = await compare_listings(target, open_other, prefix)
        is_shared: bool | Unproven = False
        if proof and (isinstance(listings, Unproven) or listings is proof.listings):
            is_shared, listings = proof.is_shared, proof.listings
        elif isinstance(listings, Unproven):
            return listings
        elif listings is not False:
            is_likely = bool(listings) and spec.between.here != other.between.here
            if not may_write:
                return is_likely
            is_shared = await _test_by_writing(target, open_other, prefix)
            if isinstance(is_shared, Unproven):
                return is_likely or is_shared
        if len(self._proofs) >= _PROOFS_MAX:
            self._proofs.clear()
        self._proofs[key] = _Proof(is_shared=bool(is_shared), listings=listings, retest_at=now + RETEST_SECONDS)
        return is_shared

    def _share_remote_bucket(self, first: MirrorSpec, second: MirrorSpec) -> bool:
        return first.between.there == second.between.there and is_same_server(
            self._view, first.between.remote, second.between.remote
        )


def describe_target(spec: MirrorSpec) -> str:
    return f"the target, {spec.between.url if spec.outward else f'bucket {spec.between.here}'},"


async def _test_by_writing(target: RemoteBucket, open_other: Opener, prefix: str) -> bool | Unproven:
    """A known upload proves one bucket. An unknown one proves nothing, because some gateways know only their own.

    A test that cannot succeed writes nothing, because each pass repeats it, and the target may keep every write.
    """
    if unproven := await check_probe_listing(open_other, prefix):
        return unproven
    return await shares_uploads(target, open_other, prefix) is True or await shares_objects(target, open_other, prefix)
