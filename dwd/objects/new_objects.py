"""Whether a caller may write an object, and whose it is then.

Owner and access control list ride in the object's headers, and only where they differ from what most objects have: the
bucket's owner, and nobody else.
"""

from __future__ import annotations

from dataclasses import replace

from dwd.base.errors import InvalidArgument, PermissionDenied
from dwd.base.ids import CONTROL_GROUP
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
from dwd.objects.core.encryption_options import ENCRYPTION_OPTIONS, OPTIONS_VERSION, decode_options
from dwd.objects.documents import known_document, require_known
from dwd.objects.encryption import Encryption, EncryptionMode, KmsOptions
from dwd.objects.grantees import list_wanted
from dwd.objects.values import Caller, ObjectHeaders


async def admit(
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
    """The headers of an object that the caller may write at `key`; they say whose it is. Raises PermissionDenied, and
    as `list_wanted` does.
    """
    at.require(Action.PUT_OBJECT, key, said=said)
    if headers.tags:
        at.require(Action.PUT_OBJECT_TAGGING, key)
    if headers.lock is not None and headers.lock.mode is not LockMode.NONE:
        at.require(Action.PUT_OBJECT_RETENTION, key)
    if headers.lock is not None and headers.lock.hold:
        at.require(Action.PUT_OBJECT_LEGAL_HOLD, key)
    if at.caller.rights is not None and grants_more(wish, at.row.owner):
        at.require(Action.PUT_OBJECT_ACL, key)
    if encryption is not None or headers.kms is not None or at.row.at_rest.named_key:
        kms = _admit_encryption(context, at.row, encryption or bucket_encryption(at.row), headers.kms or KmsOptions())
        if (encryption or bucket_encryption(at.row)).mode is EncryptionMode.NAMED_KEY:
            await context.keys.load((encryption and encryption.named_key) or at.row.at_rest.named_key)
        headers = headers if kms == headers.kms else replace(headers, kms=kms)
    if at.rules is None and wish is None:
        return replace(headers, access="") if headers.access else headers
    return await _owned(context, at, headers, wish, deadline=deadline)


def _admit_encryption(context: Context, row: BucketRow, chosen: Encryption, asked: KmsOptions) -> KmsOptions | None:
    """Returns the options that the object keeps. Raises PermissionDenied, InvalidArgument, Unavailable."""
    options = decode_options(known_document(context, row.name, ENCRYPTION_OPTIONS))
    if chosen.mode is EncryptionMode.CUSTOMER_KEY and options.blocks_customer_keys:
        raise PermissionDenied("objects.access_denied", "the bucket's encryption configuration blocks SSE-C")
    if chosen.mode is not EncryptionMode.NAMED_KEY:
        if asked.context:
            raise InvalidArgument("s3.invalid_argument", "An encryption context requires aws:kms encryption.")
        return None
    bucket_key = options.bucket_key if asked.bucket_key is None else asked.bucket_key
    if asked.context:
        require_known(context, OPTIONS_VERSION)
    elif not bucket_key or context.meta.version(CONTROL_GROUP) < OPTIONS_VERSION:
        return None  # release 1.1 accepts the flag without keeping it, and such writes must work during an upgrade
    return KmsOptions(context=asked.context, bucket_key=bucket_key)


async def _owned(
    context: Context, at: BucketAccess, headers: ObjectHeaders, wish: AclSpec | None, *, deadline: float
) -> ObjectHeaders:
    rules = at.rules or await context.rules.of(at.row)
    if rules.ownership is Ownership.ENFORCED and (wish is None or _changes_nothing(wish, at.caller, rules.owner)):
        return replace(headers, access="")
    owner = _owner(at.caller, rules, wish)
    acl = canned_acl(Canned.PRIVATE, owner, rules.owner)
    if wish is not None:
        acl = await list_wanted(context, rules, wish, owner, deadline=deadline)
    return replace(headers, access=access_of(ObjectRules(owner=owner, acl=acl), rules.owner))


def _owner(caller: Caller, rules: BucketRules, wish: AclSpec | None) -> str:
    """What nobody in particular writes belongs to the bucket's owner: somebody must be able to use it."""
    given = rules.ownership is Ownership.PREFERRED and wish is not None and gives_it_away(wish, rules.owner)
    return rules.owner if given or not caller.user or caller.user.startswith(ROLE) else caller.user


def _changes_nothing(wish: AclSpec, caller: Caller, bucket_owner: str) -> bool:
    """Whether a list says what is so in every bucket without lists. AWS refuses `private` there, and with it clients
    that always send it, like rclone 1.60; from the bucket's owner, or a caller with policies, it means what holds.
    """
    may_say_private = caller.user == bucket_owner or caller.rights is not None
    return gives_it_away(wish, bucket_owner) or (wish.canned is Canned.PRIVATE and may_say_private)


def grants_more(wish: AclSpec | None, bucket_owner: str) -> bool:
    """Returns whether a list lets in anybody but the owners of the object and the bucket."""
    return wish is not None and wish.canned is not Canned.PRIVATE and not gives_it_away(wish, bucket_owner)


def gives_it_away(wish: AclSpec, bucket_owner: str) -> bool:
    """Whether a list does no more than give the bucket's owner full control."""
    if wish.canned is not None:
        return wish.canned is Canned.BUCKET_OWNER_FULL_CONTROL
    return wish.grants == (Grant(bucket_owner, Permission.FULL_CONTROL),)


def access_of(rules: ObjectRules, bucket_owner: str) -> str:
    """For the headers of an object: nothing where its owner is the bucket's, and nobody else is let in."""
    return "" if rules == decode_object("", bucket_owner) else encode_object(rules)
