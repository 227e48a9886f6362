"""Defines the interface through which gateways read and change the access settings of buckets and objects."""

from collections.abc import AsyncIterator
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.base.seen import ANYTHING
from dwd.objects.access.acl import Acl, AclSpec
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import Decision, ObjectRules
from dwd.objects.access.facts import NOTHING_SAID, Said
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.public import PublicAccessBlock
from dwd.objects.values import Caller


@frozen
class OwnedAcl:
    """The owner and ACL of a bucket or object."""

    owner: str
    acl: Acl


@frozen
class KeyRules:
    """The owners and ACLs of those versions of one key that are not private to the bucket's owner."""

    key: str
    latest: ObjectRules | None = None
    earlier: tuple[ObjectRules, ...] = ()


@frozen
class PolicyEdit:
    """An operator's change of a bucket policy. The message SetBucketPolicyRequest describes the fields."""

    document: bytes
    seen: str
    allow_public: bool = False
    seen_block: str = ""
    keep_block: bool = False


class AccessControl(Protocol):
    """Manages policies, ACLs, object ownership and public access blocks.

    Every method may raise NotFound objects.no_such_bucket, PermissionDenied, and the common errors of `Objects`.
    Those that take `seen` raise as `dwd.base.seen.require_seen` does.
    """

    async def hash_settings(self, bucket: str, *, deadline: float) -> dict[str, str]:
        """Returns `hash_access_settings` for a bucket, without an access check.

        Call it before reading the settings, so that a concurrent change makes the digests too old, and never too new.
        """
        ...

    def iter_object_rules(self, bucket: str, after: str = "") -> AsyncIterator[KeyRules]:
        """Yields the owners and ACLs of each key after `after`, without an access check, unless ACLs are disabled.

        Raises Conflict geo.bucket_elsewhere or Unavailable unless this region has all of the bucket's objects.
        """
        ...

    async def policy(self, caller: Caller, bucket: str, *, deadline: float) -> bytes:
        """Returns the bucket policy verbatim. Raises NotFound objects.no_policy."""
        ...

    async def set_policy(
        self, caller: Caller, bucket: str, document: bytes, *, may_unblock: bool = False, deadline: float
    ) -> None:
        """Stores the bucket policy.

        Raises InvalidArgument access.malformed_policy if the policy is invalid or lists unknown users. With
        `may_unblock`, a public policy lifts the default public access block of a MinIO-compatible bucket.
        """
        ...

    async def edit_policy(self, caller: Caller, bucket: str, edit: PolicyEdit, *, deadline: float) -> None:
        """Replaces or removes the policy, and lets the public access block follow. Raises as `set_policy` does."""
        ...

    async def remove_policy(self, caller: Caller, bucket: str, *, deadline: float) -> None: ...

    async def is_open(self, caller: Caller, bucket: str, *, deadline: float) -> bool:
        """Returns whether the bucket's policy or ACL makes it public."""
        ...

    async def bucket_acl(self, caller: Caller, bucket: str, *, deadline: float) -> OwnedAcl: ...

    async def set_bucket_acl(
        self, caller: Caller, bucket: str, wish: AclSpec, *, seen: str = ANYTHING, deadline: float
    ) -> None:
        """Replaces the bucket's ACL with the one that `wish` specifies.

        Raises InvalidArgument objects.acl_not_supported, objects.no_such_grantee, objects.no_such_address or
        access.malformed_acl.
        """
        ...

    async def object_acl(
        self, caller: Caller, bucket: str, key: str, *, version: str = "", deadline: float
    ) -> OwnedAcl:
        """Returns the object's owner and ACL. Raises NotFound objects.no_such_key or objects.no_such_version."""
        ...

    async def set_object_acl(
        self, caller: Caller, bucket: str, key: str, wish: AclSpec, *, version: str = "", deadline: float
    ) -> None:
        """Replaces the object's ACL. Raises as `set_bucket_acl` and `object_acl` do."""
        ...

    async def ownership(self, caller: Caller, bucket: str, *, deadline: float) -> Ownership:
        """Returns the object ownership setting. Raises NotFound objects.no_ownership."""
        ...

    async def set_ownership(
        self, caller: Caller, bucket: str, ownership: Ownership | None, *, seen: str = ANYTHING, deadline: float
    ) -> None:
        """Sets object ownership. None removes the setting, so that writers own their objects.

        Raises InvalidArgument objects.acl_in_the_way if this would disable ACLs while the bucket's ACL is not private.
        """
        ...

    async def public_access_block(self, caller: Caller, bucket: str, *, deadline: float) -> PublicAccessBlock:
        """Returns the bucket's public access block. Raises NotFound objects.no_public_access_block."""
        ...

    async def set_public_access_block(
        self, caller: Caller, bucket: str, block: PublicAccessBlock | None, *, seen: str = ANYTHING, deadline: float
    ) -> None:
        """Sets the public access block. None removes it, so that nothing is blocked."""
        ...

    async def explain(
        self,
        caller: Caller,
        action: Action,
        bucket: str,
        key: str,
        *,
        said: Said = NOTHING_SAID,
        deadline: float,
    ) -> Decision:
        """Returns whether a hypothetical request by `caller` would be allowed, and why.

        `said` gives explicit values for the request's condition keys.
        """
        ...
