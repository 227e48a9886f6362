"""POST /bucket/key?uploadId: CompleteMultipartUpload. Source: AWS CompleteMultipartUpload."""

from __future__ import annotations

from dwd.api.s3.core.conditions import write_precondition
from dwd.api.s3.core.documents import completed
from dwd.api.s3.core.encryption import customer_key, encryption_headers
from dwd.api.s3.core.lifecycle import expiry_headers
from dwd.api.s3.core.parameters import object_size
from dwd.api.s3.core.uploads import DOCUMENT_BYTES_MAX, claims_composite, completion_checksum, read_completion
from dwd.api.s3.core.versions import written_headers
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.objects.values import Claim


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    # Here x-amz-checksum-* speaks of the whole object, not of this document.
    parts = await exchange.document(read_completion, DOCUMENT_BYTES_MAX, own_checksum=False)
    info = await exchange.objects.complete_upload(
        exchange.caller,
        head.bucket,
        head.key,
        head.query["uploadId"],
        parts,
        claim=Claim(
            checksum=completion_checksum(head.headers),
            checksum_composite=claims_composite(head.headers),
            size=object_size(head.headers),
            customer_key=customer_key(head.headers, secure=exchange.secure),
        ),
        precondition=write_precondition(head.headers),
        deadline=exchange.deadline(),
    )
    headers = {
        **encryption_headers(info.encryption, {}, info.headers.kms),
        **written_headers(info.version),
        **expiry_headers(exchange.objects.expiry(info)),
    }
    return xml_reply(completed(exchange.url_of(head.key), info), headers)
