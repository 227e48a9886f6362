"""Lists a bucket's multipart uploads from all regions, since an upload can be continued through any region.

A listing also works during a partition. It then omits the uploads of the regions that do not answer, and names those
regions.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import ClassVar

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.regions import Federation, Region
from dwd.base.upload_ids import can_continue_uploads, find_upload_region
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import ListUploads, UploadsAnswer
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication.object_replicator import LOCAL_SECONDS
from dwd.regions.replication.receiver import unknown_bucket_error
from dwd.regions.replication.shard_config import require_holders, try_get_replication
from dwd.runtime.concurrency import for_each_concurrent

LIST_SECONDS = 2.0


@frozen
class AskUploads(Ask[UploadsAnswer]):
    """Asks a region for a page of the multipart uploads that began there. The reply omits their data keys."""

    bulk: ClassVar[bool] = True
    identity: int
    query: ListUploads


class UploadLister:
    """Lists multipart uploads across regions, and reports this region's uploads to the others. Implements `Uploads`."""

    def __init__(self, *, meta: MetaClient, links: Links, clock: Clock) -> None:
        self._meta, self._links, self._clock = meta, links, clock
        links.serve(AskUploads, self._list_local_uploads)

    async def page(
        self, federation: Federation, query: ListUploads, *, deadline: float
    ) -> tuple[UploadsAnswer, tuple[str, ...]]:
        """Returns one page of uploads merged from all regions, and the names of the regions that did not answer."""
        pages = [await self._meta.list_uploads(query, deadline=deadline)]
        settings = try_get_replication(self._meta.view, query.bucket)
        if settings is None or not settings.is_stored_in(federation.own):
            return pages[0], ()
        call_deadline = min(deadline, self._clock.monotonic() + LIST_SECONDS)
        missing: list[str] = []

        async def query_region(region: Region) -> None:
            try:
                pages.append(await self._fetch_page(federation, region, query, call_deadline))
            except DwError:
                missing.append(region.name)

        homes = [
            peer
            for peer in federation.peers()
            if settings.is_stored_in(peer) and can_continue_uploads(peer, federation)
        ]
        await for_each_concurrent(homes, query_region, at_once=len(homes))
        return _merge_pages(pages, query.limit), tuple(sorted(missing))

    async def _fetch_page(
        self, federation: Federation, home: Region, query: ListUploads, deadline: float
    ) -> UploadsAnswer:
        """Fetches a page of the uploads that began in the region `home`.

        Uploads whose ID names no region are skipped, because requests for them cannot be forwarded.
        """
        identity = self._meta.view.shared_bucket_id(query.bucket)
        while True:
            page = await self._links.ask(home, AskUploads(identity=identity, query=query), deadline=deadline)
            uploads = tuple(row for row in page.uploads if find_upload_region(row.upload, federation) == home)
            if uploads or page.prefixes or not (page.truncated and page.uploads):
                return replace(page, uploads=uploads)
            query = replace(query, after_key=page.uploads[-1].key, after_upload=page.uploads[-1].upload)

    async def _list_local_uploads(self, asker: Region, ask: AskUploads) -> UploadsAnswer:
        view, bucket = self._meta.view, ask.query.bucket
        require_holders(view, bucket, asker)
        if not ask.identity or view.shared_bucket_id(bucket) != ask.identity:
            raise unknown_bucket_error(bucket)
        page = await self._meta.list_uploads(ask.query, deadline=self._clock.monotonic() + LOCAL_SECONDS)
        return replace(page, uploads=tuple(replace(row, sealing=b"") for row in page.uploads))


def _merge_pages(pages: Sequence[UploadsAnswer], limit: int) -> UploadsAnswer:
    """Merges the regions' pages into one.

    The result stops at the earliest end of a truncated page, because later entries of that region are unknown.
    """
    ends = [max(keys) for page in pages if page.truncated and (keys := _list_sort_keys(page))]
    ordered = sorted({key for page in pages for key in _list_sort_keys(page)})
    shown = (ordered[: ordered.index(min(ends)) + 1] if ends else ordered)[:limit]
    rows = {(row.key, row.upload): row for page in pages for row in page.uploads}
    return UploadsAnswer(
        uploads=tuple(rows[key] for key in shown if key in rows),
        prefixes=tuple(key[0] for key in shown if key not in rows),
        truncated=bool(ends) or len(shown) < len(ordered),
    )


def _list_sort_keys(page: UploadsAnswer) -> list[tuple[str, str]]:
    return [*((row.key, row.upload) for row in page.uploads), *((prefix, "") for prefix in page.prefixes)]
