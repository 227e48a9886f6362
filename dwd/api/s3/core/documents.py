"""Renders S3's XML responses from the results of the object API.

Source: AWS API reference, the response syntax of each operation.
"""

import base64
import binascii
from contextlib import suppress

from dwd.base.errors import InvalidArgument
from dwd.objects.s3protocol.checksums import HEADER_OF
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.s3protocol.xml_write import document, element
from dwd.objects.values import Checksum, ChecksumKind, ObjectInfo

TOKEN_BYTES_MAX = 4_096
_CURSOR_FORM = "1"


def render_owner(user: str, name: str = "Owner") -> str:
    return f"<{name}>{element('ID', user)}{element('DisplayName', user)}</{name}>"


def etag_element(etag: str) -> str:
    return f"<ETag>&quot;{etag}&quot;</ETag>"


def checksum_elements(checksum: Checksum | None, *, with_type: bool = False) -> str:
    """Renders a checksum element such as <ChecksumCRC32>, or "" for None."""
    if checksum is None:
        return ""
    content = element(checksum_tag(checksum.kind), checksum.value)
    if with_type:
        content += element("ChecksumType", "COMPOSITE" if checksum.composite else "FULL_OBJECT")
    return content


def checksum_tag(kind: ChecksumKind) -> str:
    return _TAGS[kind]


_TAGS = {kind: "Checksum" + header.removeprefix("x-amz-checksum-").upper() for kind, header in HEADER_OF.items()}


def render_copy_result(name: str, etag: str, modified_unix_ms: int, checksum: Checksum | None) -> bytes:
    """Renders a CopyObjectResult or CopyPartResult, as `name` selects."""
    return document(
        name,
        element("LastModified", iso_date(modified_unix_ms)),
        etag_element(etag),
        checksum_elements(checksum, with_type=name == "CopyObjectResult"),
    )


def completion_document(location: str, info: ObjectInfo) -> bytes:
    return document(
        "CompleteMultipartUploadResult",
        element("Location", location),
        element("Bucket", info.bucket),
        element("Key", info.key),
        etag_element(info.etag),
        checksum_elements(info.checksum, with_type=True),
    )


def encode_token(after: str) -> str:
    """Encodes an opaque continuation token, which starts with its format version."""
    return base64.urlsafe_b64encode((_CURSOR_FORM + after).encode()).decode("ascii")


def decode_token(token: str) -> str:
    """Decodes a continuation token. Raises InvalidArgument s3.invalid_argument if it is malformed."""
    raw = b""
    if len(token) <= TOKEN_BYTES_MAX and token.isascii():
        with suppress(binascii.Error):
            raw = base64.urlsafe_b64decode(token)
    try:
        after = raw.decode()
    except UnicodeDecodeError:
        after = ""
    if not after.startswith(_CURSOR_FORM):
        raise InvalidArgument(
            "s3.invalid_argument",
            "The continuation token provided is incorrect",
            argument_name="continuation-token",
        )
    return after[1:]
