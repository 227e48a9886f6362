"""GET /bucket?uploads: ListMultipartUploads. Source: AWS ListMultipartUploads."""

from __future__ import annotations

from dwd.api.s3.core.uploads import read_uploads_query, uploads_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.objects.access.actions import Action
from dwd.objects.values import UploadPage
from dwd.runtime.turns import in_turns


async def handle(exchange: Exchange) -> Reply:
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
    return xml_reply(await in_turns(uploads_document(bucket, query, page)), headers)
