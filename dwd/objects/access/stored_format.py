"""Encodes and decodes access settings for storage.

A bucket stores its policy, ACL, ownership setting and public access block as separate documents. An ACL is a JSON list
of [grantee, permission] pairs. A group's name begins with a star, which no user name does:

    [["*AllUsers", "R"], ["ann", "F"]]

An object stores its owner and its ACL. The text is empty if the object is private to the bucket's owner:

    ["bob", [["bob", "F"]]]
"""

import json
from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Any

from dwd.base.errors import Corrupt
from dwd.base.formats.bucket_owners import list_former_owners
from dwd.base.seen import hash_seen
from dwd.base.work import Work
from dwd.objects.access.acl import Acl, Canned, Grant, Group, Permission, canned_acl
from dwd.objects.access.decide import BucketRules, ObjectRules
from dwd.objects.access.document import read_policy
from dwd.objects.access.owner_grant import is_owner_granted
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.public import ALL_BLOCKED, BLOCK_NAMES, NOTHING_BLOCKED, PublicAccessBlock, is_public_policy

POLICY, ACL, OWNERSHIP, BLOCK = "policy", "acl", "ownership", "public-access-block"
"""The kinds of bucket documents that control access. POLICY is stored verbatim."""
KINDS = frozenset({POLICY, ACL, OWNERSHIP, BLOCK})
OWNERS_CACHED_MAX = 1_024
REMOVED = b"removed"
"""The document stored when the ownership setting or public access block is deleted.

A marker is needed because an absent document means the restrictive default.
"""

_LIFTED = b"\nwas:"
"""Precedes the former document, with commas for spaces, in a block that was lifted for a public policy."""

_PERMISSIONS = {
    "R": Permission.READ,
    "W": Permission.WRITE,
    "RA": Permission.READ_ACP,
    "WA": Permission.WRITE_ACP,
    "F": Permission.FULL_CONTROL,
}
_GROUPS = {f"*{group.value.rpartition('/')[2]}": group for group in Group}
_PERMISSION_NAMES = {permission: name for name, permission in _PERMISSIONS.items()}
_GROUP_NAMES = {group: name for name, group in _GROUPS.items()}


def parse_bucket_rules(
    bucket: str, owner: str, documents: Mapping[str, bytes], *, as_minio: bool = False
) -> Work[BucketRules]:
    """Combines a bucket's documents into its access rules. Raises Corrupt."""
    policy = None
    if POLICY in documents:
        policy = yield from read_policy(documents[POLICY], bucket, as_minio=as_minio)
    return BucketRules(
        owner=owner,
        ownership=stored_ownership(documents) or Ownership.WRITER,
        policy=policy,
        policy_is_public=policy is not None and is_public_policy(policy),
        acl=_decode_grants(_load_json(documents[ACL]))
        if ACL in documents
        else canned_acl(Canned.PRIVATE, owner, owner),
        block=read_public_access_block(documents) or NOTHING_BLOCKED,
        former_owners=list_former_owners(documents),
        is_owner_granted=is_owner_granted(owner, documents),
    )


def hash_access_settings(documents: Mapping[str, bytes]) -> dict[str, str]:
    """Returns what an edit of each setting passes as `seen`, by the name that the setting has in a cluster file."""
    kinds = {"policy": POLICY, "acl": ACL, "ownership": OWNERSHIP, "block_public_access": BLOCK}
    return {name: hash_seen(documents.get(kind, b"")) for name, kind in kinds.items()}


def stored_ownership(documents: Mapping[str, bytes]) -> Ownership | None:
    """Returns the ownership setting, or None if it was removed, in which case writers own their objects."""
    text = documents.get(OWNERSHIP, Ownership.ENFORCED.value.encode())
    return None if text == REMOVED else Ownership(text.decode())


def read_public_access_block(documents: Mapping[str, bytes]) -> PublicAccessBlock | None:
    """Returns the public access block, or None if it was removed, in which case nothing is blocked."""
    text = documents.get(BLOCK)
    if text is None:
        return ALL_BLOCKED
    return (
        None
        if text == REMOVED
        else PublicAccessBlock(**{name: name in text.decode().split() for name in BLOCK_NAMES.values()})
    )


def encode_access_block(block: PublicAccessBlock) -> bytes:
    return " ".join(["blocks", *(name for name in BLOCK_NAMES.values() if getattr(block, name))]).encode()


def lift_policy_block(documents: Mapping[str, bytes]) -> bytes:
    """Returns the public access block that lets a public policy take effect, and that remembers the present one."""
    stored, block = documents.get(BLOCK, b""), read_public_access_block(documents) or NOTHING_BLOCKED
    lifted = replace(block, block_public_policy=False, restrict_public_buckets=False)
    return stored if lifted == block else encode_access_block(lifted) + _LIFTED + stored.replace(b" ", b",")


def restore_policy_block(documents: Mapping[str, bytes], *, always: bool) -> bytes:
    """Undoes `lift_policy_block`. With `always`, also blocks public policies if somebody else has allowed them."""
    stored, was_lifted, former = documents.get(BLOCK, b"").partition(_LIFTED)
    if was_lifted:
        return former.replace(b",", b" ")
    block = read_public_access_block(documents) or NOTHING_BLOCKED
    closed = replace(block, block_public_policy=True, restrict_public_buckets=True)
    if closed == block or not always:
        return stored
    return b"" if closed == ALL_BLOCKED else encode_access_block(closed)


def encode_acl(acl: Acl) -> bytes:
    return _dump_json(_encode_grants(acl)).encode()


def encode_object(rules: ObjectRules) -> str:
    return _dump_json([rules.owner, _encode_grants(rules.acl)])


def decode_object(text: str, bucket_owner: str) -> ObjectRules:
    """Decodes an object's owner and ACL. Empty text means private to the bucket's owner. Raises Corrupt."""
    if not text:
        return _build_private_rules(bucket_owner)
    owner, rows = _load_json(text)
    return ObjectRules(owner=owner, acl=_decode_grants(rows))


@lru_cache(OWNERS_CACHED_MAX)
def _build_private_rules(owner: str) -> ObjectRules:
    return ObjectRules(owner=owner, acl=canned_acl(Canned.PRIVATE, owner, owner))


def _encode_grants(acl: Acl) -> list[list[str]]:
    return [
        [
            _GROUP_NAMES[grant.grantee] if isinstance(grant.grantee, Group) else grant.grantee,
            _PERMISSION_NAMES[grant.permission],
        ]
        for grant in acl
    ]


def _decode_grants(rows: Any) -> Acl:
    try:
        return tuple(Grant(_GROUPS.get(grantee, grantee), _PERMISSIONS[name]) for grantee, name in rows)
    except (KeyError, TypeError, ValueError) as error:
        raise _build_corruption_error() from error


def _dump_json(value: object) -> str:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)


def _load_json(text: str | bytes) -> Any:
    try:
        return json.loads(text)
    except ValueError as error:
        raise _build_corruption_error() from error


def _build_corruption_error() -> Corrupt:
    return Corrupt("access.acl_damaged", "a stored access control list is corrupt")
