"""Lists a bucket's objects, versions and multipart uploads."""

from dwd.api.s3.core.listing import ListQuery, read_list_query, render_object_listing
from dwd.api.s3.core.routing import Operation
from dwd.api.s3.core.storage_classes import wants_restore_status
from dwd.api.s3.core.uploads import read_uploads_query, uploads_document
from dwd.api.s3.core.versions import read_versions_query, versions_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.api.s3.minio.listing_metadata import read_metadata, wants_metadata
from dwd.objects.access.actions import Action
from dwd.objects.values import ListPage, UploadPage, VersionPage
from dwd.runtime.turns import run_in_steps

_EMPTY_PAGE = VersionPage(versions=(), prefixes=(), truncated=False, next_key="", next_version="")


async def handle_objects(exchange: Exchange) -> Reply:
    """Handles ListObjects and ListObjectsV2 (GET /bucket)."""
    version = 2 if exchange.operation is Operation.LIST_OBJECTS_V2 else 1
    restores = wants_restore_status(exchange.head.headers)
    query = read_list_query(exchange.head.bucket, exchange.head.query, version=version)
    user = exchange.caller.user
    if query.with_owner or not query.wanted.limit:
        user = (await exchange.objects.bucket(exchange.caller, query.wanted.bucket, deadline=exchange.deadline())).owner
    page = await _fetch_page(exchange, query)
    metadata = await read_metadata(exchange, page.objects) if wants_metadata(exchange.head) else None
    return xml_reply(await run_in_steps(render_object_listing(query, page, user, restores=restores, metadata=metadata)))


async def handle_versions(exchange: Exchange) -> Reply:
    """Handles ListObjectVersions, which also works on unversioned buckets."""
    restores = wants_restore_status(exchange.head.headers)
    query = read_versions_query(exchange.head.bucket, exchange.head.query)
    info = await exchange.objects.bucket(
        exchange.caller, query.wanted.bucket, action=Action.LIST_BUCKET_VERSIONS, deadline=exchange.deadline()
    )
    page = _EMPTY_PAGE
    if query.wanted.limit:
        page = await exchange.objects.list_versions(exchange.caller, query.wanted, deadline=exchange.deadline())
    metadata = None
    if wants_metadata(exchange.head):
        listed = [version.object for version in page.versions if not version.marker]
        metadata = await read_metadata(exchange, listed, by_version=True)
    return xml_reply(
        await run_in_steps(versions_document(query, page, info.owner, restores=restores, metadata=metadata))
    )


async def handle_uploads(exchange: Exchange) -> Reply:
    """Handles ListMultipartUploads (GET /bucket?uploads)."""
    bucket = exchange.head.bucket
    query = read_uploads_query(exchange.head.query)
    await exchange.objects.bucket(
        exchange.caller, bucket, action=Action.LIST_BUCKET_MULTIPART_UPLOADS, deadline=exchange.deadline()
    )
    page = UploadPage(uploads=(), prefixes=(), truncated=False)
    if query.limit:
        page = await exchange.objects.list_uploads(
            exchange.caller,
            bucket,
            prefix=query.prefix,
            delimiter=query.delimiter,
            after_key=query.key_marker,
            after_upload=query.upload_marker,
            limit=query.limit,
            deadline=exchange.deadline(),
        )
    headers = {"x-dwd-missing-regions": ",".join(page.missing_regions)} if page.missing_regions else None
    return xml_reply(await run_in_steps(uploads_document(bucket, query, page)), headers)


async def _fetch_page(exchange: Exchange, query: ListQuery) -> ListPage:
    if not query.wanted.limit:
        return ListPage(objects=(), prefixes=(), truncated=False, next_after="")
    return await exchange.objects.list(exchange.caller, query.wanted, deadline=exchange.deadline())
