"""Tells an ownership that an operator gave, which is a grant, from one that only records who created the bucket."""

from collections.abc import Mapping

from dwd.base.formats.bucket_owners import OWNER_GRANT, encode_owner_grant
from dwd.meta.core.control.iam.entities import is_ldap_user


def is_owner_granted(owner: str, documents: Mapping[str, bytes]) -> bool:
    """Returns whether the bucket's owner has every right to it, whatever its policies are.

    Without a document about this owner, ownership means what it meant in release 1.5, whose stores, backups and regions
    write none: it is a grant, except to a person from a directory.
    """
    default = not is_ldap_user(owner)
    return not default if documents.get(OWNER_GRANT) == encode_owner_grant(owner, granted=not default) else default


def is_created_only(owner: str, documents: Mapping[str, bytes]) -> bool:
    """Returns whether a document says that the owner has only created the bucket, and so has no rights from that."""
    return documents.get(OWNER_GRANT) == encode_owner_grant(owner, granted=False)


def build_grant_document(owner: str, *, granted: bool) -> bytes:
    """Returns the document to store for the owner. It is empty if a bucket without one has that meaning."""
    return b"" if granted == is_owner_granted(owner, {}) else encode_owner_grant(owner, granted=granted)
