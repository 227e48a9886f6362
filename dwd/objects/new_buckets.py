"""What a new bucket says on access.

A bucket is its owner's alone unless its maker, or the cluster, says otherwise: everything in it is the owner's, and
public access is blocked. What differs is kept in documents, which come after the bucket: until they are there it lets
in fewer, not more.
"""

from __future__ import annotations

from dwd.base.errors import InvalidArgument
from dwd.objects.access.acl import Canned, canned_acl, is_public
from dwd.objects.access.acl_spec import AclSpec
from dwd.objects.access.decide import BucketRules
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.public import ALL_BLOCKED, NOTHING_BLOCKED
from dwd.objects.access.stored_format import ACL, BLOCK, OWNERSHIP, REMOVED, encode_acl
from dwd.objects.context import Context
from dwd.objects.grantees import list_wanted
from dwd.objects.settings import CLASSIC_BUCKETS


async def access_documents(
    context: Context, owner: str, ownership: Ownership | None, wish: AclSpec | None, *, deadline: float
) -> dict[str, bytes]:
    """By kind. Raises InvalidArgument objects.acl_in_the_way, objects.acl_blocked, and as `list_wanted` does."""
    classic = CLASSIC_BUCKETS.of(context.meta.view.topology())
    documents: dict[str, bytes] = {}
    if classic:
        documents[BLOCK] = REMOVED
    if ownership is None and classic:
        documents[OWNERSHIP] = REMOVED
    elif ownership not in {None, Ownership.ENFORCED}:
        documents[OWNERSHIP] = ownership.value.encode()
    private = canned_acl(Canned.PRIVATE, owner, owner)
    if wish is None or wish.acl(owner, owner) == private:
        return documents
    if OWNERSHIP not in documents:
        raise InvalidArgument(
            "objects.acl_in_the_way",
            "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting",
        )
    if not classic and is_public(wish.acl(owner, owner)):
        raise InvalidArgument(
            "objects.acl_blocked", "Bucket cannot have public ACLs set with BlockPublicAccess enabled"
        )
    block = NOTHING_BLOCKED if classic else ALL_BLOCKED
    rules = BucketRules(owner=owner, ownership=ownership or Ownership.WRITER, block=block)
    documents[ACL] = encode_acl(await list_wanted(context, rules, wish, owner, deadline=deadline))
    return documents
