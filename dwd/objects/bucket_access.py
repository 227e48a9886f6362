"""Reads and changes a bucket's policy, ACL, object ownership and public access block.

Each of these is a separate configuration document of the bucket, which the control Raft group stores. A change is
visible on this node when the call returns, and on other nodes once it replicates.

Invariant: a public access block that was lifted for a public policy is on again once the policy is not public.
"""

from collections.abc import Mapping
from contextlib import suppress

from dwd.base.errors import Corrupt, InvalidArgument, NotFound
from dwd.base.seen import ANYTHING, require_seen
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.meta.core.control.iam.entities import Entity
from dwd.objects.access.acl import AclSpec, Canned, canned_acl, is_public
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import Reason
from dwd.objects.access.document import has_no_statements
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.policy_errors import PolicyRule, policy_error
from dwd.objects.access.principals import ROLE
from dwd.objects.access.public import NOTHING_BLOCKED, PublicAccessBlock, is_public_policy
from dwd.objects.access.stored_format import (
    ACL,
    BLOCK,
    OWNERSHIP,
    POLICY,
    REMOVED,
    encode_access_block,
    encode_acl,
    hash_access_settings,
    lift_policy_block,
    read_public_access_block,
    restore_policy_block,
    stored_ownership,
)
from dwd.objects.access_port import OwnedAcl, PolicyEdit
from dwd.objects.attribution import identify_writer
from dwd.objects.authorisation import authorize_bucket, load_bucket_access, require_expected_owner
from dwd.objects.context import Context, bucket_row
from dwd.objects.documents import store_document
from dwd.objects.grantees import is_ignored_acl, is_user, public_blocked_error, resolve_requested_acl
from dwd.objects.iam.stored_policies import read_policy_to_store
from dwd.objects.values import Caller


async def hash_settings(context: Context, bucket: str, *, deadline: float) -> dict[str, str]:
    await context.meta.refresh_view(deadline=deadline)
    return hash_access_settings(context.rules.documents(bucket))


async def get_bucket_policy(context: Context, caller: Caller, bucket: str, *, deadline: float) -> bytes:
    await _require_policy_access(context, caller, bucket, Action.GET_BUCKET_POLICY, deadline=deadline)
    document = context.rules.documents(bucket).get(POLICY)
    if document is None:
        raise NotFound("objects.no_policy", "The bucket policy does not exist", bucket=bucket)
    return document


async def set_policy(
    context: Context, caller: Caller, bucket: str, document: bytes, *, may_unblock: bool = False, deadline: float
) -> None:
    await _require_policy_access(context, caller, bucket, Action.PUT_BUCKET_POLICY, deadline=deadline)
    if context.rules.is_minio_compatible(bucket) and has_no_statements(document):  # so clients make a bucket private
        await store_document(context, bucket, POLICY, b"", writer=identify_writer(caller), deadline=deadline)
        await _restore_block(context, caller, bucket, always=False, deadline=deadline)
        return
    is_public_now = await _validate_policy(context, bucket, document, deadline=deadline)
    documents = context.rules.documents(bucket)
    lifts = is_public_now and (read_public_access_block(documents) or NOTHING_BLOCKED).block_public_policy
    if lifts and not (may_unblock and await _can_unblock_public_policy(context, caller, bucket, deadline=deadline)):
        raise public_blocked_error("policies", "BlockPublicPolicy")
    await store_document(context, bucket, POLICY, document, writer=identify_writer(caller), deadline=deadline)
    if lifts:  # last, so that a failure never exposes the previous policy
        await _replace_block(context, caller, bucket, documents, lift_policy_block(documents), deadline=deadline)
    elif not is_public_now:
        await _restore_block(context, caller, bucket, always=False, deadline=deadline)


async def edit_policy(context: Context, caller: Caller, bucket: str, edit: PolicyEdit, *, deadline: float) -> None:
    await context.meta.refresh_view(deadline=deadline)
    await _require_policy_access(context, caller, bucket, Action.PUT_BUCKET_POLICY, deadline=deadline)
    is_public_now = bool(edit.document) and await _validate_policy(context, bucket, edit.document, deadline=deadline)
    documents, was_public = context.rules.documents(bucket), False
    block = read_public_access_block(documents) or NOTHING_BLOCKED
    lifts = is_public_now and edit.allow_public and (block.block_public_policy or block.restrict_public_buckets)
    if lifts:
        require_seen(documents.get(BLOCK, b""), edit.seen_block, f"the public access block of bucket {bucket}")
    elif is_public_now and block.block_public_policy:
        raise public_blocked_error("policies", "BlockPublicPolicy")
    elif is_public_now and not (edit.allow_public or edit.keep_block):
        hint = "name the users in the policy, or choose to make the bucket public (allow_public)"
        raise InvalidArgument("bucket.document", "the policy makes the bucket public", hint=hint)
    with suppress(Corrupt, InvalidArgument):  # an unreadable policy can be replaced
        row = await bucket_row(context, bucket, deadline=deadline)
        was_public = (await context.rules.load_rules(row)).policy_is_public
    writer = identify_writer(caller)
    await store_document(context, bucket, POLICY, edit.document, seen=edit.seen, writer=writer, deadline=deadline)
    if lifts:
        await _replace_block(context, caller, bucket, documents, lift_policy_block(documents), deadline=deadline)
    elif not (is_public_now or edit.keep_block):
        await _restore_block(context, caller, bucket, always=was_public, deadline=deadline)


async def _restore_block(context: Context, caller: Caller, bucket: str, *, always: bool, deadline: float) -> None:
    documents = await context.meta.read_documents(bucket, deadline=deadline)
    restored = restore_policy_block(documents, always=always)
    await _replace_block(context, caller, bucket, documents, restored, deadline=deadline)


async def _replace_block(
    context: Context, caller: Caller, bucket: str, documents: Mapping[str, bytes], block: bytes, *, deadline: float
) -> None:
    if block != (stored := documents.get(BLOCK, b"")):
        writer = identify_writer(caller)
        await store_document(context, bucket, BLOCK, block, replaces=stored, writer=writer, deadline=deadline)


async def _can_unblock_public_policy(context: Context, caller: Caller, bucket: str, *, deadline: float) -> bool:
    """Returns whether storing a public policy may turn off the bucket's default public access block.

    This is allowed only for MinIO-compatible buckets, because MinIO has no such block. The block stays if it was set
    explicitly, or if a compliance framework is enabled for the bucket. It also stays if a policy denies the caller the
    right to change it.
    """
    if BLOCK in context.rules.documents(bucket) or not context.rules.is_minio_compatible(bucket):
        return False
    if enabled_frameworks(context.meta.view.topology(), bucket):
        return False
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    reason = access.decide(Action.PUT_BUCKET_PUBLIC_ACCESS_BLOCK, None).reason
    return reason not in {Reason.IDENTITY_DENIES, Reason.POLICY_DENIES}


async def remove_policy(context: Context, caller: Caller, bucket: str, *, deadline: float) -> None:
    await _require_policy_access(context, caller, bucket, Action.DELETE_BUCKET_POLICY, deadline=deadline)
    await store_document(context, bucket, POLICY, b"", writer=identify_writer(caller), deadline=deadline)
    await _restore_block(context, caller, bucket, always=False, deadline=deadline)


async def is_bucket_public(context: Context, caller: Caller, bucket: str, *, deadline: float) -> bool:
    """Returns whether the bucket's policy or ACL makes it public."""
    row = await authorize_bucket(context, caller, Action.GET_BUCKET_POLICY_STATUS, bucket, deadline=deadline)
    rules = await context.rules.load_rules(row)
    acl_is_public = (
        rules.ownership is not Ownership.ENFORCED and not rules.block.ignore_public_acls and is_public(rules.acl)
    )
    return rules.policy_is_public or acl_is_public


async def get_bucket_acl(context: Context, caller: Caller, bucket: str, *, deadline: float) -> OwnedAcl:
    row = await authorize_bucket(context, caller, Action.GET_BUCKET_ACL, bucket, deadline=deadline)
    rules = await context.rules.load_rules(row)
    return OwnedAcl(owner=rules.owner, acl=rules.acl)


async def set_acl(
    context: Context, caller: Caller, bucket: str, wish: AclSpec, *, seen: str = ANYTHING, deadline: float
) -> None:
    row = await authorize_bucket(context, caller, Action.PUT_BUCKET_ACL, bucket, deadline=deadline)
    owner, rules = row.owner, await context.rules.load_rules(row)
    if is_ignored_acl(context, bucket, rules.ownership, wish):
        return
    new_acl = await resolve_requested_acl(context, rules, wish, owner, deadline=deadline)
    document = b"" if new_acl == canned_acl(Canned.PRIVATE, owner, owner) else encode_acl(new_acl)
    await store_document(context, bucket, ACL, document, seen=seen, writer=identify_writer(caller), deadline=deadline)


async def get_ownership(context: Context, caller: Caller, bucket: str, *, deadline: float) -> Ownership:
    await authorize_bucket(context, caller, Action.GET_BUCKET_OWNERSHIP_CONTROLS, bucket, deadline=deadline)
    stored = stored_ownership(context.rules.documents(bucket))
    if stored is None:
        raise NotFound("objects.no_ownership", "The bucket ownership controls were not found", bucket=bucket)
    return stored


async def set_ownership(
    context: Context, caller: Caller, bucket: str, wanted: Ownership | None, *, seen: str = ANYTHING, deadline: float
) -> None:
    await authorize_bucket(context, caller, Action.PUT_BUCKET_OWNERSHIP_CONTROLS, bucket, deadline=deadline)
    if wanted is Ownership.ENFORCED and ACL in context.rules.documents(bucket):
        raise InvalidArgument(
            "objects.acl_in_the_way",
            "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting",
            hint="make the bucket's ACL private first",
        )
    document = REMOVED if wanted is None else b"" if wanted is Ownership.ENFORCED else wanted.value.encode()
    await store_document(
        context, bucket, OWNERSHIP, document, seen=seen, writer=identify_writer(caller), deadline=deadline
    )


async def get_public_access_block(
    context: Context, caller: Caller, bucket: str, *, deadline: float
) -> PublicAccessBlock:
    await authorize_bucket(context, caller, Action.GET_BUCKET_PUBLIC_ACCESS_BLOCK, bucket, deadline=deadline)
    stored = read_public_access_block(context.rules.documents(bucket))
    if stored is None:
        raise NotFound(
            "objects.no_public_access_block", "The public access block configuration was not found", bucket=bucket
        )
    return stored


async def set_public_access_block(
    context: Context,
    caller: Caller,
    bucket: str,
    wanted: PublicAccessBlock | None,
    *,
    seen: str = ANYTHING,
    deadline: float,
) -> None:
    await authorize_bucket(context, caller, Action.PUT_BUCKET_PUBLIC_ACCESS_BLOCK, bucket, deadline=deadline)
    document = REMOVED if wanted is None else encode_access_block(wanted)
    await store_document(context, bucket, BLOCK, document, seen=seen, writer=identify_writer(caller), deadline=deadline)


async def _require_policy_access(
    context: Context, caller: Caller, bucket: str, action: Action, *, deadline: float
) -> None:
    """Authorizes an action on the bucket policy.

    The owner and administrators are allowed without a check, unless they have policies of their own. They can therefore
    replace a bucket policy that locks them out or is unreadable.
    """
    row = await bucket_row(context, bucket, deadline=deadline)
    require_expected_owner(caller, row)
    if caller.rights is not None or not (caller.admin or caller.user == row.owner):
        await authorize_bucket(context, caller, action, bucket, deadline=deadline)


async def _validate_policy(context: Context, bucket: str, document: bytes, *, deadline: float) -> bool:
    """Returns whether the policy is public. Raises InvalidArgument access.malformed_policy, also for unknown users."""
    parsed_policy = await read_policy_to_store(context.meta, document, bucket)
    for name in parsed_policy.list_required_principals():
        is_role = name.startswith(ROLE) and context.meta.view.iam_attributes(Entity.ROLE, name.removeprefix(ROLE))
        if not is_role and not await is_user(context, name, deadline=deadline):
            raise policy_error(
                PolicyRule.PRINCIPAL,
                "Invalid principal in policy",
                hint="specify an existing user or role",
                principal=name,
            )
    return is_public_policy(parsed_policy)
