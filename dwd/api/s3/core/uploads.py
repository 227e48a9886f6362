"""Parses multipart upload requests, and renders the listings of parts and uploads.

Source: AWS CompleteMultipartUpload, ListParts, ListMultipartUploads.
"""

from collections.abc import Callable, Mapping

from dwd.api.s3.core.digest_headers import parse_checksum_kind
from dwd.api.s3.core.documents import checksum_elements, checksum_tag, etag_element, render_owner
from dwd.api.s3.core.listing import choose_name_escaper, render_common_prefixes
from dwd.api.s3.core.parameters import PART_NUMBER_MAX, parse_page_limit, parse_part_number, wants_url_encoding
from dwd.api.s3.core.storage_classes import render_storage_class
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.base.work import Work
from dwd.objects.core.hashers import COMPOSITE_ONLY, FULL_OBJECT_ONLY
from dwd.objects.s3protocol.checksums import DIGEST_BYTES, KIND_OF_HEADER, decode_digest
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.s3protocol.xml_read import Element, child_texts_by_name, children, malformed_xml_error, parse_document
from dwd.objects.s3protocol.xml_write import collect_rows, document, element, escape
from dwd.objects.values import Checksum, ChecksumKind, CompletedPart, PartPage, UploadInfo, UploadPage

DOCUMENT_BYTES_MAX = 4 * 1024 * 1024
_PARTS_A_PIECE = 200
_NO_CHECKSUM = (None, True)
_KIND_OF_TAG = {checksum_tag(kind): kind for kind in ChecksumKind}


def read_completion(data: bytes) -> Work[tuple[CompletedPart, ...]]:
    """Parses a CompleteMultipartUpload into its parts, in order. Raises InvalidArgument s3.malformed_xml."""
    tree = yield from parse_document(data, "CompleteMultipartUpload")
    nodes = children(tree, "Part")
    if not nodes:
        raise malformed_xml_error("at least one Part is required")
    if len(nodes) > PART_NUMBER_MAX:
        raise malformed_xml_error("too many Parts")
    parts: list[CompletedPart] = []
    for start in range(0, len(nodes), _PARTS_A_PIECE):
        if start:
            yield
        parts += [_parse_part(node) for node in nodes[start : start + _PARTS_A_PIECE]]
    return tuple(parts)


def _parse_part(part: Element) -> CompletedPart:
    fields = child_texts_by_name(part)
    number, etag = fields.get("PartNumber"), fields.get("ETag")
    if number is None or etag is None:
        raise malformed_xml_error("a Part has no PartNumber or ETag")
    checksum = None
    for tag, text in fields.items():
        if tag in _KIND_OF_TAG and (value := text.strip()):
            if checksum is not None:
                raise InvalidArgument(
                    "s3.invalid_request", "Each Part must have one checksum that uses the upload's algorithm."
                )
            checksum = Checksum(kind=_KIND_OF_TAG[tag], value=value)
    return CompletedPart(number=parse_part_number(number), etag=etag.strip().strip('"'), checksum=checksum)


def parse_upload_checksum(headers: Mapping[str, str]) -> tuple[ChecksumKind | None, bool]:
    """Returns CreateMultipartUpload's checksum algorithm and whether it is composite.

    Raises InvalidArgument s3.invalid_request.
    """
    algorithm = headers.get("x-amz-checksum-algorithm")
    checksum_type = headers.get("x-amz-checksum-type", "").upper()
    if algorithm is None:
        if checksum_type:
            raise InvalidArgument("s3.invalid_request", "x-amz-checksum-type requires x-amz-checksum-algorithm.")
        return _NO_CHECKSUM
    kind = parse_checksum_kind(algorithm, "x-amz-checksum-algorithm")
    composite = bool(parse_is_composite(headers)) if checksum_type else kind not in FULL_OBJECT_ONLY
    if (composite and kind in FULL_OBJECT_ONLY) or (not composite and kind in COMPOSITE_ONLY):
        raise InvalidArgument(
            "s3.invalid_request",
            f"The {checksum_type} checksum type cannot be used with the {kind.value} checksum algorithm.",
        )
    return kind, composite


def parse_is_composite(headers: Mapping[str, str]) -> bool | None:
    """Returns whether x-amz-checksum-type is COMPOSITE, or None if the header is absent.

    Raises InvalidArgument s3.invalid_request.
    """
    checksum_type = headers.get("x-amz-checksum-type", "").upper()
    if checksum_type not in {"", "COMPOSITE", "FULL_OBJECT"}:
        raise InvalidArgument("s3.invalid_request", "Value for x-amz-checksum-type header is invalid.")
    return checksum_type == "COMPOSITE" if checksum_type else None


def parse_completion_checksum(headers: Mapping[str, str]) -> Checksum | None:
    """Parses the object checksum that CompleteMultipartUpload declares.

    Raises InvalidArgument s3.bad_digest, s3.invalid_request.
    """
    if len(KIND_OF_HEADER.keys() & headers.keys()) > 1:
        raise InvalidArgument("s3.invalid_request", "Expecting a single x-amz-checksum- header")
    for name, kind in KIND_OF_HEADER.items():
        text = headers.get(name)
        if text is None:
            continue
        value, composite, count = text.strip().partition("-")
        if decode_digest(value, DIGEST_BYTES[kind]) is None or (composite and not parse_number(count)):
            raise InvalidArgument("s3.bad_digest", f"Value for {name} header is invalid.")
        return Checksum(kind=kind, value=text.strip(), composite=bool(composite))
    return None


def render_create_upload_result(info: UploadInfo) -> bytes:
    """Renders an InitiateMultipartUploadResult."""
    return document(
        "InitiateMultipartUploadResult",
        element("Bucket", info.bucket),
        element("Key", info.key),
        element("UploadId", info.upload_id),
    )


def parts_document(page: PartPage, *, after: int, limit: int) -> Work[bytes]:
    upload, parts = page.upload, page.parts[:limit]
    content = [
        element("Bucket", upload.bucket),
        element("Key", upload.key),
        element("UploadId", upload.upload_id),
        render_owner(upload.initiator, "Initiator"),
        render_owner(upload.owner),
        render_storage_class(upload.storage_class),
        element("PartNumberMarker", after),
        element("NextPartNumberMarker", parts[-1].number if parts else after),
        element("MaxParts", limit),
        element("IsTruncated", page.truncated and limit > 0),
        _render_checksum(upload),
    ]
    content += yield from collect_rows(
        f"<Part><PartNumber>{part.number}</PartNumber><LastModified>{iso_date(part.modified_unix_ms)}</LastModified>"
        f"{etag_element(part.etag)}{checksum_elements(part.checksum)}<Size>{part.size}</Size></Part>"
        for part in parts
    )
    return document("ListPartsResult", *content)


@frozen
class UploadsQuery:
    """A parsed ListMultipartUploads query."""

    prefix: str
    delimiter: str
    key_marker: str
    upload_marker: str
    limit: int
    url_encoded: bool


def read_uploads_query(query: Mapping[str, str]) -> UploadsQuery:
    """Parses a ListMultipartUploads query. Raises InvalidArgument s3.invalid_argument."""
    key_marker = query.get("key-marker", "")
    return UploadsQuery(
        prefix=query.get("prefix", ""),
        delimiter=query.get("delimiter", ""),
        key_marker=key_marker,
        # Without a key it means nothing; AWS ignores it.
        upload_marker=query.get("upload-id-marker", "") if key_marker else "",
        limit=parse_page_limit(query, "max-uploads"),
        url_encoded=wants_url_encoding(query),
    )


def uploads_document(bucket: str, query: UploadsQuery, page: UploadPage) -> Work[bytes]:
    escape_name = choose_name_escaper(url_encoded=query.url_encoded)
    content = [
        element("Bucket", bucket),
        f"<KeyMarker>{escape_name(query.key_marker)}</KeyMarker>",
        f"<UploadIdMarker>{escape(query.upload_marker)}</UploadIdMarker>",
        f"<Prefix>{escape_name(query.prefix)}</Prefix>",
    ]
    if query.delimiter:
        content.append(f"<Delimiter>{escape_name(query.delimiter)}</Delimiter>")
    content += [element("MaxUploads", query.limit), element("IsTruncated", page.truncated)]
    if query.url_encoded:
        content.append("<EncodingType>url</EncodingType>")
    if page.truncated:
        content += _render_next_markers(page, escape_name)
    content += yield from collect_rows(
        f"<Upload><Key>{escape_name(upload.key)}</Key><UploadId>{escape(upload.upload_id)}</UploadId>"
        f"{render_owner(upload.initiator, 'Initiator')}{render_owner(upload.owner)}"
        f"{render_storage_class(upload.storage_class)}"
        f"<Initiated>{iso_date(upload.initiated_unix_ms)}</Initiated>{_render_checksum(upload)}</Upload>"
        for upload in page.uploads
    )
    content += yield from collect_rows(render_common_prefixes(page.prefixes, escape_name))
    return document("ListMultipartUploadsResult", *content)


def _render_next_markers(page: UploadPage, escape_name: Callable[[str], str]) -> list[str]:
    """Renders the next page's markers from the last upload or common prefix, whichever sorts later."""
    last_key = page.uploads[-1].key if page.uploads else ""
    last_prefix = page.prefixes[-1] if page.prefixes else ""
    if page.uploads and last_key.encode() >= last_prefix.encode():
        return [
            f"<NextKeyMarker>{escape_name(last_key)}</NextKeyMarker>",
            f"<NextUploadIdMarker>{escape(page.uploads[-1].upload_id)}</NextUploadIdMarker>",
        ]
    return [f"<NextKeyMarker>{escape_name(last_prefix)}</NextKeyMarker>", "<NextUploadIdMarker></NextUploadIdMarker>"]


def _render_checksum(upload: UploadInfo) -> str:
    if upload.checksum_kind is None:
        return ""
    return element("ChecksumAlgorithm", upload.checksum_kind.value) + element(
        "ChecksumType", "COMPOSITE" if upload.checksum_composite else "FULL_OBJECT"
    )
