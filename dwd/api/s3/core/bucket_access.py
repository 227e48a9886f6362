"""Parses and renders the XML for object ownership, Block Public Access and bucket policy status.

Source: AWS PutBucketOwnershipControls, PutPublicAccessBlock, GetBucketPolicyStatus.
"""

from collections.abc import Mapping

from dwd.base.errors import InvalidArgument
from dwd.base.units import KIB
from dwd.base.work import Work
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.public import BLOCK_NAMES, PublicAccessBlock
from dwd.objects.s3protocol.xml_read import (
    child_texts_by_name,
    children,
    find_child_text,
    malformed_xml_error,
    parse_document,
)
from dwd.objects.s3protocol.xml_write import document, element

DOCUMENT_BYTES_MAX = 16 * KIB
_BOOLEANS = {"true": True, "false": False}
_OWNERSHIP = "x-amz-object-ownership"


def read_ownership(data: bytes) -> Work[Ownership]:
    """Parses an OwnershipControls document. Raises InvalidArgument s3.malformed_xml."""
    tree = yield from parse_document(data, "OwnershipControls")
    rules = children(tree, "Rule")
    if len(rules) != 1:
        raise malformed_xml_error("exactly one Rule is required")
    try:
        return Ownership((find_child_text(rules[0], "ObjectOwnership") or "").strip())
    except ValueError:
        raise malformed_xml_error(
            "ObjectOwnership must be BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter"
        ) from None


def read_ownership_header(headers: Mapping[str, str]) -> Ownership | None:
    """Parses CreateBucket's ownership header. Raises InvalidArgument s3.invalid_argument."""
    value = headers.get(_OWNERSHIP)
    try:
        return None if value is None else Ownership(value)
    except ValueError:
        raise InvalidArgument(
            "s3.invalid_argument",
            f"Invalid {_OWNERSHIP} header: {value[:64] if value else ''}",
            argument_name=_OWNERSHIP,
        ) from None


def ownership_document(ownership: Ownership) -> bytes:
    return document("OwnershipControls", f"<Rule>{element('ObjectOwnership', ownership.value)}</Rule>")


def read_public_access_block(data: bytes) -> Work[PublicAccessBlock]:
    """Parses a PublicAccessBlockConfiguration. Omitted flags are off. Raises InvalidArgument s3.malformed_xml."""
    tree = yield from parse_document(data, "PublicAccessBlockConfiguration")
    flags = {name: _BOOLEANS.get(text) for name, text in child_texts_by_name(tree).items()}
    if not flags.keys() <= BLOCK_NAMES.keys() or None in flags.values():
        raise malformed_xml_error(f"only {', '.join(BLOCK_NAMES)} are allowed, each true or false")
    return PublicAccessBlock(**{BLOCK_NAMES[name]: bool(value) for name, value in flags.items()})


def public_access_block_document(block: PublicAccessBlock) -> bytes:
    return document(
        "PublicAccessBlockConfiguration", *(element(name, getattr(block, field)) for name, field in BLOCK_NAMES.items())
    )


def policy_status_document(*, public: bool) -> bytes:
    return document("PolicyStatus", element("IsPublic", public))
