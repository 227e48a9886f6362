"""Creates, configures, reads and deletes buckets.

By default, the bucket's owner owns every object and public access is blocked. The request or a cluster setting can
relax these defaults. The relaxed settings are stored after the bucket is created. In between, the bucket is more
restrictive than requested, never less.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import replace

from dwd.base import gates
from dwd.base.errors import AlreadyExists, Conflict, InvalidArgument, NotFound, PermissionDenied
from dwd.base.formats.bucket_owners import OWNER_GRANT
from dwd.base.ids import CONTROL_GROUP, stamp_ms
from dwd.base.policy import AUTO, Policy
from dwd.base.strong_buckets import strong_unsupported_error
from dwd.base.writers import UNKNOWN, Writer
from dwd.blocks.placement.goals import GOAL
from dwd.blocks.placement.settings import DEFAULT_PROFILE
from dwd.meta.core.control.commands import CreateBucket, CreateUser, SetUserState
from dwd.meta.core.control.iam.entities import MINIO_USER, STS_USER, Entity
from dwd.meta.core.control.rows import AtRest, BucketRow, Standing
from dwd.meta.core.receipt import Receipt
from dwd.meta.replicated.release_1_4 import require_ordinary
from dwd.net.middleware.current import record_audit_change
from dwd.objects.access.acl import AclSpec, Canned, canned_acl, is_public
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import BucketRules, decide_access, decide_cluster_access
from dwd.objects.access.owner_grant import build_grant_document, is_owner_granted
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.principals import ROLE
from dwd.objects.access.public import ALL_BLOCKED, NOTHING_BLOCKED
from dwd.objects.access.stored_format import ACL, BLOCK, OWNERSHIP, REMOVED, encode_acl
from dwd.objects.at_rest import build_at_rest, encryption_of
from dwd.objects.attribution import identify_writer
from dwd.objects.authorisation import (
    add_node_facts,
    authorize_bucket,
    build_access_request,
    load_bucket_access,
    require_allowed,
    require_expected_owner,
)
from dwd.objects.context import Context, bucket_info, bucket_row, read_current_bucket
from dwd.objects.core.encryption_options import ENCRYPTION_OPTIONS, EncryptionOptions, encode_options
from dwd.objects.core.names import NEW_BUCKET_NAME
from dwd.objects.documents import commit_document, read_document
from dwd.objects.encryption import NOT_ENCRYPTED, Encryption, EncryptionMode
from dwd.objects.grantees import is_ignored_acl, resolve_requested_acl
from dwd.objects.new_objects import grants_to_others
from dwd.objects.setting_history import AT_REST, record_setting_change
from dwd.objects.settings import CLASSIC_BUCKETS, DEFAULT_COMPRESSION, DEFAULT_ENCRYPTION
from dwd.objects.values import ANY_POLICY, BucketInfo, Caller

BUCKET_REMOVER: ContextVar[Writer] = ContextVar("bucket_remover", default=UNKNOWN)
"""Who has asked for the bucket deletion that the current task runs."""


async def create_bucket(
    context: Context,
    caller: Caller,
    bucket: str,
    *,
    policy: Policy = ANY_POLICY,
    compression: int | None = None,
    encryption: Encryption | None = None,
    ownership: Ownership | None = None,
    acl: AclSpec | None = None,
    then: Sequence[Action] = (),
    documents: Mapping[str, bytes] = frozendict(),
    deadline: float,
) -> BucketInfo:
    """Creates a bucket, if the caller may also perform the follow-up actions in `then` on it.

    Raises AlreadyExists objects.bucket_owned_by_you or objects.bucket_exists, InvalidArgument (name, profile, too few
    devices), NotFound objects.no_such_named_key, or the errors of `build_access_documents`.
    """
    if not caller.user:
        raise PermissionDenied("objects.access_denied", "anonymous requests cannot create buckets")
    caller = add_node_facts(context, caller)
    request = build_access_request(caller, Action.CREATE_BUCKET, bucket)
    require_allowed(request.action, decide_cluster_access(request))
    owner = _choose_owner(context, caller)
    if acl is not None and not CLASSIC_BUCKETS.effective_value(context.meta.view.topology()):
        acl = None if is_ignored_acl(context, bucket, ownership or Ownership.ENFORCED, acl) else acl
    rules = BucketRules(owner=owner, is_owner_granted=_is_granted(context, caller, owner))
    _authorize_initial_settings(caller, bucket, rules, ownership, acl, then)
    await context.gate.await_open(deadline=deadline)
    NEW_BUCKET_NAME.check(bucket)
    access_documents = await build_access_documents(context, owner, ownership, acl, deadline=deadline)
    topology, policy = context.meta.view.topology(), _resolve_profile(context, policy)
    at_rest = build_at_rest(
        DEFAULT_COMPRESSION.effective_value(topology) if compression is None else compression,
        default_encryption(context) if encryption is None else encryption,
    )
    command = CreateBucket(
        name=bucket,
        owner=owner,
        profile=policy.profile,
        tier=policy.tier,
        criticality=policy.criticality,
        allow_fallback=policy.allow_fallback,
        at_rest=at_rest,
        sealed_key=context.keys.new_bucket_key(bucket),
        without_grant=is_owner_granted(owner, {}) and not rules.is_owner_granted,
    )
    if rules.is_owner_granted and (grant := build_grant_document(owner, granted=True)):
        access_documents[OWNER_GRANT] = grant
    receipt = await _propose_bucket(context, caller, command, deadline)
    await _store_first_documents(context, caller, bucket, access_documents, documents, deadline=deadline)
    return BucketInfo(
        name=bucket,
        owner=owner,
        policy=policy,
        created_unix_ms=stamp_ms(receipt.stamp),
        compression=at_rest.compression,
        encryption=encryption_of(at_rest),
    )


async def _store_first_documents(
    context: Context,
    caller: Caller,
    bucket: str,
    access_documents: Mapping[str, bytes],
    documents: Mapping[str, bytes],
    *,
    deadline: float,
) -> None:
    """Stores a new bucket's documents. Only `documents` enter its history, so an undo leaves its access as created."""
    for kind, document in access_documents.items():
        await commit_document(context, bucket, kind, document, deadline=deadline)
    for kind, document in documents.items():
        await commit_document(context, bucket, kind, document, writer=identify_writer(caller), deadline=deadline)
    if access_documents or documents:
        await context.meta.freshness.refresh_or_expire()


def _resolve_profile(context: Context, policy: Policy) -> Policy:
    """Fills in the default profile. Raises InvalidArgument if the cluster cannot store a profile that was named."""
    topology = context.meta.view.topology()
    if policy.profile not in {"", AUTO}:
        context.blocks.validate(replace(policy, goal=GOAL.effective_value(topology)))
    return replace(policy, profile=policy.profile or DEFAULT_PROFILE.effective_value(topology))


def _authorize_initial_settings(
    caller: Caller,
    bucket: str,
    rules: BucketRules,
    ownership: Ownership | None,
    acl: AclSpec | None,
    then: Sequence[Action],
) -> None:
    """Raises PermissionDenied unless the caller may set the new bucket's ACL, ownership and other settings."""
    extra_actions = {
        Action.PUT_BUCKET_ACL: grants_to_others(acl, rules.owner),
        Action.PUT_BUCKET_OWNERSHIP_CONTROLS: ownership not in {None, Ownership.ENFORCED},
    }
    for action in (*then, *(extra for extra, is_needed in extra_actions.items() if is_needed)):
        require_allowed(action, decide_access(build_access_request(caller, action, bucket, owner=rules.owner), rules))


def _choose_owner(context: Context, caller: Caller) -> str:
    """Returns the user who will own a new bucket, which is normally the caller.

    A role is no user, and MinIO deletes a user whatever it has created. So the buckets that their policies let them
    create belong to the shared user STS_USER.
    """
    require_ordinary(Entity.USER, caller.user)
    if caller.user.startswith(ROLE):
        return STS_USER
    if caller.admin or caller.rights is None or caller.rights.has_own_buckets:
        return caller.user
    is_from_minio = caller.rights.as_minio or MINIO_USER in context.meta.view.iam_attributes(Entity.USER, caller.user)
    return STS_USER if is_from_minio else caller.user


def _is_granted(context: Context, caller: Caller, owner: str) -> bool:
    """Returns whether the new bucket is a grant to its owner. An operator creates it as that owner with `admin` set."""
    return caller.admin or (context.meta.version(CONTROL_GROUP) < gates.OWNER_GRANTS and is_owner_granted(owner, {}))


async def _propose_bucket(context: Context, caller: Caller, command: CreateBucket, deadline: float) -> Receipt:
    """Proposes the command that creates the bucket.

    Buckets created by roles all belong to one shared user. A name clash is therefore reported as "bucket exists", never
    as "owned by you".
    """
    try:
        return await context.meta.control(command, deadline=deadline)
    except AlreadyExists:
        if command.owner != STS_USER:
            raise
        message = f"the name {command.name} is taken"
        if caller.user.startswith(ROLE):
            raise AlreadyExists("objects.bucket_exists", message) from None
        raise AlreadyExists("objects.bucket_exists", message, as_minio=True) from None
    except NotFound:  # the shared owner is created on first use
        if command.owner != STS_USER:
            raise
    await create_shared_owner(context, deadline)
    return await context.meta.control(command, deadline=deadline)


async def create_shared_owner(context: Context, deadline: float) -> None:
    """Creates the disabled user STS_USER, unless it exists."""
    with suppress(AlreadyExists):
        await context.meta.control(CreateUser(name=STS_USER), deadline=deadline)
        await context.meta.control(SetUserState(name=STS_USER, standing=Standing.DISABLED), deadline=deadline)


def default_encryption(context: Context) -> Encryption:
    """Returns the cluster's default encryption for buckets."""
    encrypted = DEFAULT_ENCRYPTION.effective_value(context.meta.view.topology())
    return Encryption(mode=EncryptionMode.CLUSTER) if encrypted else NOT_ENCRYPTED


async def set_bucket_at_rest(
    context: Context,
    caller: Caller,
    bucket: str,
    *,
    compression: int | None = None,
    encryption: Encryption | None = None,
    to_default: bool = False,
    options: EncryptionOptions | None = None,
    deadline: float,
) -> BucketInfo:
    """Changes the bucket's compression or encryption, and waits until all shards refuse writes with old settings.

    Raises NotFound objects.no_such_bucket or objects.no_such_named_key, InvalidArgument, or PermissionDenied.
    """
    await authorize_bucket(context, caller, Action.PUT_ENCRYPTION_CONFIGURATION, bucket, deadline=deadline)
    chosen = default_encryption(context) if to_default else encryption
    while True:  # retries until the deadline, so that a compression change never undoes an encryption change
        row = await read_current_bucket(context, bucket, deadline=deadline)
        at_rest = build_at_rest(
            row.at_rest.compression if compression is None else compression,
            encryption_of(row.at_rest) if chosen is None else chosen,
        )
        try:
            await context.meta.set_bucket_at_rest(row.name, at_rest, epoch=row.epoch, deadline=deadline)
            break
        except Conflict as error:
            if error.code != "meta.bucket_changed":
                raise
    before, after = _describe_at_rest(row.at_rest), _describe_at_rest(at_rest)
    writer = identify_writer(caller)
    record_audit_change(AT_REST, before, after)
    await record_setting_change(context, bucket, AT_REST, before.encode(), after.encode(), writer, deadline=deadline)
    if options is not None:
        document = encode_options(options)
        if document != await read_document(context, row.name, ENCRYPTION_OPTIONS, deadline=deadline):
            await commit_document(context, row.name, ENCRYPTION_OPTIONS, document, writer=writer, deadline=deadline)
    await context.meta.freshness.refresh_or_expire()
    return bucket_info(await read_current_bucket(context, row.name, deadline=deadline))


def _describe_at_rest(at_rest: AtRest) -> str:
    return (
        f"encryption {at_rest.encryption.name.lower()} {at_rest.named_key}".rstrip() + f", level {at_rest.compression}"
    )


async def delete_bucket(context: Context, caller: Caller, bucket: str, *, deadline: float) -> None:
    """Deletes a bucket. Raises NotFound objects.no_such_bucket, Conflict objects.bucket_not_empty, PermissionDenied."""
    row = await authorize_bucket(context, caller, Action.DELETE_BUCKET, bucket, deadline=deadline)
    await context.gate.await_open(deadline=deadline)
    if context.meta.view.get_strong_config(row.name):
        raise strong_unsupported_error(row.name, "deleting the bucket")
    token = BUCKET_REMOVER.set(identify_writer(caller))
    try:
        await context.meta.delete_bucket(row.name, deadline=deadline)
    finally:
        BUCKET_REMOVER.reset(token)


async def require_restored(context: Context, row: BucketRow, deadline: float) -> None:
    """Raises Conflict if the bucket has object lock and an unfinished restore. Runs before a bucket is deleted."""
    restores = context.restores.port
    if row.object_lock and restores and await restores.has_unplaced(row, deadline=deadline):
        message = f"bucket {row.name} has object lock enabled, and its restore has not finished"
        hint = "finish the restore, or abandon it by starting it again with --versions none"
        raise Conflict("objects.bucket_not_empty", message, hint=hint)


async def bucket(
    context: Context,
    caller: Caller,
    name: str,
    *,
    action: Action | None = Action.LIST_BUCKET,
    key: str | None = None,
    deadline: float,
) -> BucketInfo:
    """Authorizes `action`, if any, and returns the bucket. Raises NotFound objects.no_such_bucket, PermissionDenied."""
    if action is None:
        row = await bucket_row(context, name, deadline=deadline)
        require_expected_owner(caller, row)
        return bucket_info(row)
    return bucket_info(await authorize_bucket(context, caller, action, name, key, deadline=deadline))


async def require_writable(context: Context, caller: Caller, name: str, prefix: str, *, deadline: float) -> None:
    if not (await load_bucket_access(context, caller, name, deadline=deadline)).allows_all(
        Action.PUT_OBJECT, prefix, exact=False
    ):
        raise PermissionDenied("objects.access_denied", f"s3:PutObject is not allowed on all of {name}/{prefix}*")


async def build_access_documents(
    context: Context, owner: str, ownership: Ownership | None, wish: AclSpec | None, *, deadline: float
) -> dict[str, bytes]:
    """Returns a new bucket's encoded ACL, ownership and public access block, by document type, omitting defaults.

    `wish` is the requested ACL. Raises InvalidArgument objects.acl_in_the_way or objects.acl_blocked, or the errors of
    `resolve_requested_acl`.
    """
    classic = CLASSIC_BUCKETS.effective_value(context.meta.view.topology())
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
    documents[ACL] = encode_acl(await resolve_requested_acl(context, rules, wish, owner, deadline=deadline))
    return documents
