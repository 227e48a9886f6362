"""Authorizes object writes and determines the new object's owner.

The owner and ACL are stored in the object's headers, but only if they differ from the default. By default, an object is
private to the bucket's owner.
"""

from dataclasses import replace

from dwd.base.errors import InvalidArgument, PermissionDenied
from dwd.base.versions import LockMode
from dwd.meta.core.control.rows import BucketRow
from dwd.objects.access.acl import AclSpec, Canned, Grant, Permission, canned_acl
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import BucketRules, ObjectRules
from dwd.objects.access.facts import NOTHING_SAID, Said
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.principals import ROLE
from dwd.objects.access.stored_format import decode_object, encode_object
from dwd.objects.at_rest import bucket_encryption
from dwd.objects.authorisation import BucketAccess
from dwd.objects.context import Context
from dwd.objects.core.encryption_options import ENCRYPTION_OPTIONS, decode_options
from dwd.objects.documents import cached_document
from dwd.objects.encryption import Encryption, EncryptionMode, KmsOptions
from dwd.objects.grantees import is_ignored_acl, refuse_former_owners, resolve_requested_acl
from dwd.objects.iam.generations import record_generations
from dwd.objects.values import Caller, ObjectHeaders


async def authorize_new_object(
    context: Context,
    at: BucketAccess,
    key: str,
    headers: ObjectHeaders,
    wish: AclSpec | None,
    encryption: Encryption | None,
    *,
    said: Said = NOTHING_SAID,
    deadline: float,
) -> ObjectHeaders:
    """Authorizes a write to `key`, and returns the headers to store, including the owner and ACL.

    `wish` is the requested ACL. Raises PermissionDenied and the errors of `resolve_requested_acl`.
    """
    at.require(Action.PUT_OBJECT, key, said=said)
    if headers.tags and not context.rules.stands_in_for_minio():
        at.require(Action.PUT_OBJECT_TAGGING, key)
    if headers.lock is not None and headers.lock.mode is not LockMode.NONE:
        at.require(Action.PUT_OBJECT_RETENTION, key)
    if headers.lock is not None and headers.lock.hold:
        at.require(Action.PUT_OBJECT_LEGAL_HOLD, key)
    if wish is not None:
        rules = at.rules or await context.rules.load_rules(at.row)
        wish = None if is_ignored_acl(context, at.row.name, rules.ownership, wish) else wish
    if at.caller.rights is not None and grants_to_others(wish, at.row.owner):
        at.require(Action.PUT_OBJECT_ACL, key)
    if encryption is not None or headers.kms is not None or at.row.at_rest.named_key:
        kms = _check_encryption_options(
            context, at.row, encryption or bucket_encryption(at.row), headers.kms or KmsOptions()
        )
        if (encryption or bucket_encryption(at.row)).mode is EncryptionMode.NAMED_KEY:
            await context.keys.prefetch_named_key((encryption and encryption.named_key) or at.row.at_rest.named_key)
        headers = headers if kms == headers.kms else replace(headers, kms=kms)
    if at.rules is None and wish is None:
        return _without_access(headers)
    return await _apply_ownership(context, at, headers, wish, deadline=deadline)


def _check_encryption_options(
    context: Context, row: BucketRow, encryption: Encryption, requested: KmsOptions
) -> KmsOptions | None:
    """Checks the encryption, and returns the KMS options to store.

    Raises PermissionDenied or InvalidArgument.
    """
    options = decode_options(cached_document(context, row.name, ENCRYPTION_OPTIONS))
    if encryption.mode is EncryptionMode.CUSTOMER_KEY and options.blocks_customer_keys:
        raise PermissionDenied("objects.access_denied", "the bucket's encryption configuration blocks SSE-C")
    if encryption.mode is not EncryptionMode.NAMED_KEY:
        if requested.context:
            raise InvalidArgument("s3.invalid_argument", "An encryption context requires aws:kms encryption.")
        return None
    bucket_key = options.bucket_key if requested.bucket_key is None else requested.bucket_key
    if not (requested.context or bucket_key):
        return None
    return KmsOptions(context=requested.context, bucket_key=bucket_key)


async def _apply_ownership(
    context: Context, access: BucketAccess, headers: ObjectHeaders, requested_acl: AclSpec | None, *, deadline: float
) -> ObjectHeaders:
    rules = access.rules or await context.rules.load_rules(access.row)
    if rules.ownership is Ownership.ENFORCED and (
        requested_acl is None or _is_redundant_acl(requested_acl, access.caller, rules.owner)
    ):
        return _without_access(headers)
    owner = _choose_owner(access.caller, rules, requested_acl)
    acl = canned_acl(Canned.PRIVATE, owner, rules.owner)
    if requested_acl is not None:
        refuse_former_owners(rules, requested_acl)
        acl = await resolve_requested_acl(context, rules, requested_acl, owner, deadline=deadline)
    stored = record_generations(context.meta.view, ObjectRules(owner=owner, acl=acl), rules.owner)
    return replace(headers, access=encode_access(stored, rules.owner))


def _without_access(headers: ObjectHeaders) -> ObjectHeaders:
    return replace(headers, access="") if headers.access else headers


def _choose_owner(caller: Caller, rules: BucketRules, acl: AclSpec | None) -> str:
    """Returns the new object's owner.

    An object written by a role or an anonymous caller belongs to the bucket's owner, so that a real user can access it.
    """
    is_transferred = (
        rules.ownership is Ownership.PREFERRED and acl is not None and is_owner_full_control(acl, rules.owner)
    )
    return rules.owner if is_transferred or not caller.user or caller.user.startswith(ROLE) else caller.user


def _is_redundant_acl(acl: AclSpec, caller: Caller, bucket_owner: str) -> bool:
    """Returns whether the ACL grants only the access that a bucket with ACLs disabled already gives.

    AWS refuses `private` in such a bucket, which breaks clients that always send it, such as rclone 1.60. dwd accepts
    it from the bucket's owner or a caller with policies.
    """
    may_say_private = caller.user == bucket_owner or caller.rights is not None
    return is_owner_full_control(acl, bucket_owner) or (acl.canned is Canned.PRIVATE and may_say_private)


def grants_to_others(wish: AclSpec | None, bucket_owner: str) -> bool:
    """Returns whether the ACL grants access to anyone but the owners of the object and the bucket."""
    return wish is not None and wish.canned is not Canned.PRIVATE and not is_owner_full_control(wish, bucket_owner)


def is_owner_full_control(wish: AclSpec, bucket_owner: str) -> bool:
    """Returns whether the ACL only gives the bucket's owner full control."""
    if wish.canned is not None:
        return wish.canned is Canned.BUCKET_OWNER_FULL_CONTROL
    return wish.grants == (Grant(bucket_owner, Permission.FULL_CONTROL),)


def encode_access(rules: ObjectRules, bucket_owner: str) -> str:
    """Encodes an object's owner and ACL for its headers. The default encodes as an empty string."""
    return "" if rules == decode_object("", bucket_owner) else encode_object(rules)
