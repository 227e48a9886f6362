"""Lists objects and multipart uploads."""

from collections.abc import Callable, Sequence
from functools import partial
from operator import attrgetter

from dwd.base.ids import stamp_ms
from dwd.base.limits import LIST_PAGE_MAX
from dwd.meta.core.shard.queries import ListAnswer, ListObjects, ListUploads
from dwd.meta.core.shard.rows import ObjectRow, PartRow, UploadRow
from dwd.objects.access.actions import Action
from dwd.objects.at_rest import object_encryption
from dwd.objects.authorisation import authorize_bucket, load_bucket_access
from dwd.objects.completeness import PageExtent, read_whole_page
from dwd.objects.consistency import begin_listing, require_listable, skipped_prefix
from dwd.objects.context import ROWS_A_PIECE, Context, collect_yielding, listing_headers, object_info
from dwd.objects.core.checksums import parse_checksum, parse_checksum_spec
from dwd.objects.core.headers import decode_if_extended, initiator_of
from dwd.objects.values import Caller, ListPage, ListRequest, PartInfo, UploadInfo, UploadPage

LIGHT_BYTES_MAX = 256
LIGHT_ROWS_A_PIECE = 256
"""The number of rows with small headers that are converted between yields to the event loop.

Such rows are cheap to convert, so yielding more often would cost more than the conversion itself.
"""


async def list_objects(context: Context, caller: Caller, request: ListRequest, *, deadline: float) -> ListPage:
    """Returns one page of at most LIST_PAGE_MAX items. Raises as `read_whole_page` does."""
    row = await authorize_bucket(context, caller, Action.LIST_BUCKET, request.bucket, deadline=deadline)
    unavailable = await begin_listing(context, caller, row, request.prefix, request.after, deadline=deadline)
    query = ListObjects(
        bucket=request.bucket,
        prefix=request.prefix,
        delimiter=request.delimiter,
        after=request.after,
        limit=min(request.limit, LIST_PAGE_MAX),
    )

    def measure(page: ListAnswer) -> PageExtent:
        return PageExtent(
            prefix=query.prefix,
            start=query.after and query.after + "\0",
            last=page.next_after if page.truncated else None,
            folded=page.prefixes + skipped_prefix(query.prefix, query.delimiter, query.after),
        )

    read = partial(context.meta.list_objects, query, deadline=deadline)
    answer = await read_whole_page(context, row, read, measure, with_versions=False, deadline=deadline)
    if unavailable:
        extent = measure(answer)
        require_listable(unavailable, prefixes=extent.folded, last=extent.last)
    return ListPage(
        objects=await convert_rows(answer.objects, lambda row: object_info(row, listing_headers(row))),
        prefixes=answer.prefixes,
        truncated=answer.truncated,
        next_after=answer.next_after,
    )


async def convert_rows[Entry](rows: Sequence[ObjectRow], convert: Callable[[ObjectRow], Entry]) -> tuple[Entry, ...]:
    """Converts the rows of a listing, and yields to the event loop as often as the size of their headers requires."""
    longest_bytes = max(map(len, map(attrgetter("headers"), rows)), default=0)
    piece = ROWS_A_PIECE if longest_bytes > LIGHT_BYTES_MAX else LIGHT_ROWS_A_PIECE
    return await collect_yielding(map(convert, rows), piece)


async def list_uploads(
    context: Context,
    caller: Caller,
    bucket: str,
    *,
    prefix: str = "",
    delimiter: str = "",
    after_key: str = "",
    after_upload: str = "",
    limit: int = LIST_PAGE_MAX,
    deadline: float,
) -> UploadPage:
    """Returns one page of incomplete multipart uploads, ordered by key."""
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    access.require(Action.LIST_BUCKET_MULTIPART_UPLOADS)
    query = ListUploads(
        bucket=bucket,
        prefix=prefix,
        delimiter=delimiter,
        after_key=after_key,
        after_upload=after_upload,
        limit=min(limit, LIST_PAGE_MAX),
    )
    if context.regions.uploads is not None and (federation := context.meta.view.federation()):
        answer, missing = await context.regions.uploads.page(federation, query, deadline=deadline)
    else:
        answer, missing = await context.meta.list_uploads(query, deadline=deadline), ()
    infos = (upload_info(row, access.owner_of(decode_if_extended(row.headers))) for row in answer.uploads)
    uploads = await collect_yielding(infos)
    return UploadPage(uploads=uploads, prefixes=answer.prefixes, truncated=answer.truncated, missing_regions=missing)


def upload_info(row: UploadRow, owner: str = "") -> UploadInfo:
    """Converts an upload's metadata row to an `UploadInfo`. `owner` will own the completed object."""
    kind, composite = parse_checksum_spec(row.checksum)
    return UploadInfo(
        upload_id=row.upload,
        bucket=row.bucket,
        key=row.key,
        initiated_unix_ms=stamp_ms(row.initiated),
        checksum_kind=kind,
        checksum_composite=composite,
        encryption=object_encryption(row.sealing),
        owner=owner,
        initiator=initiator_of(row.headers) or owner,
        storage_class=decode_if_extended(row.headers).storage_class,
    )


def build_part_info(row: PartRow) -> PartInfo:
    return PartInfo(
        number=row.number,
        size=row.size,
        etag=row.etag,
        modified_unix_ms=stamp_ms(row.modified),
        checksum=parse_checksum(row.checksum),
    )
