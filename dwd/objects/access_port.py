"""What gateways ask and change of who may use buckets and objects."""

from __future__ import annotations

from typing import Protocol

from dwd.base.frozen import frozen
from dwd.objects.access.acl import Acl, AclSpec
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import Decision
from dwd.objects.access.facts import NOTHING_SAID, Said
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.public import PublicAccessBlock
from dwd.objects.values import Caller


@frozen
class OwnedAcl:
    """The access control list of a bucket or object, and whose that is."""

    owner: str
    acl: Acl


class AccessControl(Protocol):
    """Every method raises NotFound objects.no_such_bucket, PermissionDenied, and what all of `Objects` raises."""

    async def policy(self, caller: Caller, bucket: str, *, deadline: float) -> bytes:
        """As it was given. Raises NotFound objects.no_policy."""
        ...

    async def set_policy(
        self, caller: Caller, bucket: str, document: bytes, *, may_unblock: bool = False, deadline: float
    ) -> None:
        """Raises InvalidArgument access.malformed_policy, also for users that do not exist.

        With `may_unblock`, a public policy lifts the default block of a MinIO-compatible bucket.
        """
        ...

    async def remove_policy(self, caller: Caller, bucket: str, *, deadline: float) -> None: ...

    async def is_open(self, caller: Caller, bucket: str, *, deadline: float) -> bool:
        """Whether the bucket's policy or its access control list lets in everybody."""
        ...

    async def bucket_acl(self, caller: Caller, bucket: str, *, deadline: float) -> OwnedAcl: ...

    async def set_bucket_acl(self, caller: Caller, bucket: str, wish: AclSpec, *, deadline: float) -> None:
        """Raises InvalidArgument objects.acl_not_supported, objects.no_such_grantee, objects.no_such_address,
        access.malformed_acl.
        """
        ...

    async def object_acl(
        self, caller: Caller, bucket: str, key: str, *, version: str = "", deadline: float
    ) -> OwnedAcl:
        """Raises NotFound objects.no_such_key, objects.no_such_version."""
        ...

    async def set_object_acl(
        self, caller: Caller, bucket: str, key: str, wish: AclSpec, *, version: str = "", deadline: float
    ) -> None:
        """Raises as `set_bucket_acl` and `object_acl` do."""
        ...

    async def ownership(self, caller: Caller, bucket: str, *, deadline: float) -> Ownership:
        """Raises NotFound objects.no_ownership."""
        ...

    async def set_ownership(self, caller: Caller, bucket: str, ownership: Ownership | None, *, deadline: float) -> None:
        """None removes it: then whoever writes an object owns it. Raises InvalidArgument objects.acl_in_the_way."""
        ...

    async def public_access_block(self, caller: Caller, bucket: str, *, deadline: float) -> PublicAccessBlock:
        """Raises NotFound objects.no_public_access_block."""
        ...

    async def set_public_access_block(
        self, caller: Caller, bucket: str, block: PublicAccessBlock | None, *, deadline: float
    ) -> None:
        """None removes it: then nothing is blocked."""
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
        """What would be decided on a request of `caller`, which would have what is `said` for conditions."""
        ...
