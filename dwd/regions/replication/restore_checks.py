"""Keeps this region from showing a bucket as whole while another region restores it, or before it knows all buckets.

Only the restoring region can read the backup, so it is asked about each miss. A listing fails until all that was
restored has arrived here. After that, the restoring region is asked whether the page lacks something there too.
"""

from collections.abc import Awaitable, Sequence
from contextlib import suppress
from typing import Protocol

from dwd.base.errors import DwError, InvariantViolation, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name
from dwd.base.regions import Region, RegionState
from dwd.meta.core.control.replication.commands import SumAccounts
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.restore_targets import RestoreNotice
from dwd.objects.completeness import list_notices
from dwd.objects.context import Context
from dwd.objects.restores_port import (
    NOT_HERE_YET,
    OBJECT_LOST,
    KeySpan,
    MissingObject,
    end_of_prefix,
    find_restores,
    find_single_key,
    read_present,
)
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication.object_replicator import LOCAL_SECONDS
from dwd.regions.replication.read_through_server import require_shared_bucket

ASK_SECONDS = 10.0


@frozen
class RestoredAnswer:
    """The fields of a `MissingObject` error. `code` is empty if nothing is missing."""

    code: str = ""
    message: str = ""
    headers: bytes = b""


@frozen
class AskRestored(Ask[RestoredAnswer]):
    """Asks a restoring region what the caller lacks in the spans of keys from each of `starts` up to each of `ends`.

    With `is_awaited`, the caller lacks the only key that it asks about, and the region may have yet to send that.
    """

    bucket: str
    identity: int
    starts: tuple[str, ...]
    ends: tuple[str, ...]
    version: int
    is_awaited: bool


class CompareAccounts(Protocol):
    """Returns whether a region has the same users, keys and buckets as this one. Raises DwError."""

    def __call__(self, region: Region, *, deadline: float) -> Awaitable[bool]: ...


class RestoreChecks:
    """Implements `RemoteRestores`, and answers `AskRestored`."""

    def __init__(self, context: Context, links: Links, has_same_accounts: CompareAccounts) -> None:
        self._context, self._meta, self._links = context, context.meta, links
        self._has_same_accounts = has_same_accounts
        self._has_all_buckets = False
        self._compared: set[tuple[str, JobId]] = set()
        """The restores of other regions whose buckets have all arrived."""
        links.serve(AskRestored, self._report_missing)

    async def require_complete(
        self, row: BucketRow, spans: Sequence[KeySpan], version: int, *, deadline: float
    ) -> None:
        for notice in list_notices(self._meta.view, row.name):
            if not (inside := [span for span in spans if _may_lack(notice, row.name, span)]):
                continue
            key = find_single_key(inside, version)
            if key is None and notice.is_awaited:
                raise _make_awaited_error(notice, f"bucket {row.name}")
            if key is None or not await read_present(self._meta, row, key, version, deadline=deadline):
                await self._ask(notice, row, inside, version, deadline)

    async def require_buckets(self, name: str, *, deadline: float) -> None:
        for notice in self._meta.view.restore_targets().notices:
            if notice.place.overlaps(name) and not await self._has_restored_buckets(notice, deadline):
                raise _make_awaited_error(notice, f"bucket {name}" if name else "a bucket")
        federation = self._meta.view.federation()
        if federation is None or not federation.own.seeding or federation.own.witness or self._has_all_buckets:
            return
        sources = [peer for peer in federation.peers() if not peer.seeding and peer.state is not RegionState.FENCED]
        for source in sources:
            with suppress(Unavailable):
                if await self._has_buckets_of(source, deadline):
                    self._has_all_buckets = True
                    break
        if sources and not self._has_all_buckets:
            message = f"region {federation.own.name} has just joined, and does not know all buckets yet"
            raise Unavailable("geo.not_here_yet", message, hint="try again, or send the request to another region")

    async def _has_restored_buckets(self, notice: RestoreNotice, deadline: float) -> bool:
        """The notice can overtake the buckets, so the regions compare their accounts until those have matched once."""
        place, cluster = notice.place, notice.region.cluster
        if place.bucket and self._meta.view.bucket(place.bucket):
            return True
        if not (place.has_buckets and notice.is_awaited) or (cluster, place.job) in self._compared:
            return place.has_buckets
        with suppress(Unavailable):
            if await self._has_buckets_of(notice.region, deadline):
                self._compared &= {(n.region.cluster, n.place.job) for n in self._meta.view.restore_targets().notices}
                self._compared.add((cluster, place.job))
                return True
        return False

    async def _has_buckets_of(self, region: Region, deadline: float) -> bool:
        if not await self._has_same_accounts(region, deadline=self._limit(deadline)):
            return False
        unsettled = (await self._meta.read(SumAccounts(), deadline=deadline)).unsettled
        await self._meta.refresh_view(deadline=deadline)
        return all(self._meta.view.bucket(bucket.name) for bucket in unsettled)

    async def _ask(
        self, notice: RestoreNotice, row: BucketRow, spans: Sequence[KeySpan], version: int, deadline: float
    ) -> None:
        request = AskRestored(
            bucket=row.name,
            identity=self._meta.view.shared_bucket_id(row.name),
            starts=tuple(span.start for span in spans),
            ends=tuple(span.end for span in spans),
            version=version,
            is_awaited=notice.is_awaited,
        )
        try:
            answer = await self._links.ask(notice.region, request, deadline=self._limit(deadline))
        except InvariantViolation:
            raise
        except DwError as error:
            message = f"region {notice.region.name} restores bucket {row.name}, and cannot be asked what is missing"
            raise Unavailable(NOT_HERE_YET, message, hint="try again; if it is lost, fail it over") from error
        if answer.code:
            missing = MissingObject(answer.code, f"in region {notice.region.name}, {answer.message}")
            raise missing.with_headers(answer.headers)

    async def _report_missing(self, asking: Region, ask: AskRestored) -> RestoredAnswer:
        view, deadline = self._meta.view, self._context.clock.monotonic() + LOCAL_SECONDS
        row = require_shared_bucket(view, asking, ask.bucket, ask.identity, allows_pause=True)
        spans = [KeySpan(start=start, end=end) for start, end in zip(ask.starts, ask.ends, strict=False)]
        try:
            if restores := find_restores(view, self._context.restores, row.name):
                await restores.require_complete(row, spans, ask.version, deadline=deadline)
        except Unavailable as error:
            if error.code not in {NOT_HERE_YET, OBJECT_LOST}:
                raise
            headers = error.headers if isinstance(error, MissingObject) else b""
            return RestoredAnswer(code=error.code, message=error.message, headers=headers)
        key = find_single_key(spans, ask.version) if ask.is_awaited else None
        if key is not None and (found := await read_present(self._meta, row, key, ask.version, deadline=deadline)):
            message = f"object {key!r} exists, but it has yet to be replicated"
            return RestoredAnswer(code=NOT_HERE_YET, message=message, headers=found.headers)
        return RestoredAnswer()

    def _limit(self, deadline: float) -> float:
        return min(deadline, self._context.clock.monotonic() + ASK_SECONDS)


def _may_lack(notice: RestoreNotice, bucket: str, span: KeySpan) -> bool:
    place = notice.place
    if span.end <= place.prefix or end_of_prefix(place.prefix) <= span.start:
        return False
    if notice.is_awaited or place.last is None:
        return True
    last_bucket, last_prefix = place.last
    return place.first < (bucket, span.end) and (bucket, span.start) < (last_bucket, end_of_prefix(last_prefix))


def _make_awaited_error(notice: RestoreNotice, subject: str) -> Unavailable:
    message = f"{subject} may lack what restore {job_name(notice.place.job)} writes in region {notice.region.name}"
    return Unavailable(NOT_HERE_YET, message, hint="try again, or send the request to that region")
