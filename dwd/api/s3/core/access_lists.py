"""Parses and renders S3 ACLs: the x-amz-acl and x-amz-grant-* headers, and the AccessControlPolicy document.

Source: AWS PutBucketAcl, PutObjectAcl, GetObjectAcl.
"""

import re
from collections.abc import Mapping

from dwd.api.s3.core.documents import render_owner as owner_element
from dwd.base.errors import InvalidArgument
from dwd.base.units import KIB
from dwd.base.work import Work
from dwd.objects.access.acl import GRANTS_MAX, Acl, AclSpec, Canned, Grant, Group, Permission
from dwd.objects.s3protocol.xml_read import Element, child_texts_by_name, children, find_child_text, parse_document
from dwd.objects.s3protocol.xml_write import document, element

DOCUMENT_BYTES_MAX = 64 * KIB
_CANNED = "x-amz-acl"
_GRANTS = {
    "x-amz-grant-read": Permission.READ,
    "x-amz-grant-write": Permission.WRITE,
    "x-amz-grant-read-acp": Permission.READ_ACP,
    "x-amz-grant-write-acp": Permission.WRITE_ACP,
    "x-amz-grant-full-control": Permission.FULL_CONTROL,
}
_GRANTEE = re.compile(r'\s*(id|uri|emailAddress)\s*=\s*"?([^"]+)"?\s*')
_LIST_ITEM = re.compile(r'((?:"[^"]*"|[^,])*),')
"""Matches an item and the comma after it. A quoted user name may contain commas."""
_XSI = 'xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"'


def read_acl_headers(headers: Mapping[str, str]) -> AclSpec | None:
    """Parses the ACL headers, or returns None if there are none.

    Raises InvalidArgument s3.invalid_argument, s3.invalid_request.
    """
    canned = headers.get(_CANNED)
    if canned is None and _GRANTS.keys().isdisjoint(headers):
        return None
    grants: list[Grant] = []
    emails: set[str] = set()
    for name, permission in _GRANTS.items():
        for part in _LIST_ITEM.findall(headers[name] + ",") if name in headers else ():
            match = _GRANTEE.fullmatch(part)
            if match is None or len(grants) == GRANTS_MAX:
                raise _argument_error(name, "Argument format not recognized")
            grants.append(Grant(_parse_group(match[2]) if match[1] == "uri" else match[2], permission))
            if match[1] == "emailAddress":
                emails.add(match[2])
    if canned is None:
        return AclSpec(grants=tuple(grants), addressed=frozenset(emails)) if grants else None
    if grants:
        raise InvalidArgument("s3.invalid_request", "Specifying both Canned ACLs and Header Grants is not allowed")
    try:
        return AclSpec(canned=Canned(canned))
    except ValueError:
        raise _argument_error(_CANNED, "") from None


def read_acl_document(data: bytes) -> Work[AclSpec]:
    """Parses an AccessControlPolicy.

    Raises InvalidArgument access.malformed_acl, s3.malformed_xml, s3.invalid_argument.
    """
    tree = yield from parse_document(data, "AccessControlPolicy")
    owners, lists = children(tree, "Owner"), children(tree, "AccessControlList")
    if len(owners) != 1 or len(lists) != 1:
        raise _malformed_error()
    grants: list[Grant] = []
    emails: set[str] = set()
    for grant in children(lists[0], "Grant"):
        if len(grants) == GRANTS_MAX:
            raise _malformed_error()
        grants.append(_read_grant(grant, emails))
    return AclSpec(
        grants=tuple(grants), addressed=frozenset(emails), owner=(find_child_text(owners[0], "ID") or "").strip()
    )


def acl_document(owner: str, acl: Acl) -> bytes:
    grants = "".join(
        f"<Grant>{_render_grantee(grant.grantee)}{element('Permission', grant.permission.value)}</Grant>"
        for grant in acl
    )
    return document("AccessControlPolicy", owner_element(owner), f"<AccessControlList>{grants}</AccessControlList>")


def _render_grantee(grantee: str | Group) -> str:
    if isinstance(grantee, Group):
        return f'<Grantee {_XSI} xsi:type="Group">{element("URI", grantee.value)}</Grantee>'
    content = element("ID", grantee) + element("DisplayName", grantee)
    return f'<Grantee {_XSI} xsi:type="CanonicalUser">{content}</Grantee>'


def _read_grant(grant: Element, emails: set[str]) -> Grant:
    grantees = children(grant, "Grantee")
    try:
        permission = Permission((find_child_text(grant, "Permission") or "").strip())
    except ValueError:
        raise _malformed_error() from None
    fields = (
        {name: text.strip() for name, text in child_texts_by_name(grantees[0]).items()} if len(grantees) == 1 else {}
    )
    if fields.get("ID"):
        return Grant(fields["ID"], permission)
    if fields.get("EmailAddress"):
        emails.add(fields["EmailAddress"])
        return Grant(fields["EmailAddress"], permission)
    if fields.get("URI"):
        return Grant(_parse_group(fields["URI"]), permission)
    raise _malformed_error()


def _parse_group(uri: str) -> Group:
    try:
        return Group(uri)
    except ValueError:
        raise _argument_error("uri", "Invalid group uri") from None


def _malformed_error() -> InvalidArgument:
    return InvalidArgument(
        "access.malformed_acl",
        "The XML you provided was not well-formed or did not validate against our published schema",
    )


def _argument_error(name: str, message: str) -> InvalidArgument:
    return InvalidArgument("s3.invalid_argument", message, argument_name=name)
