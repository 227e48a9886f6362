"""Restores objects and buckets from the trash, and keeps what a deleted bucket needs for that. Callers check access."""

from collections.abc import Awaitable, Mapping
from dataclasses import replace
from functools import partial

from dwd.base import gates
from dwd.base.errors import AlreadyExists, NotFound, VersionRefused
from dwd.base.formats.bucket_owners import OWNER_GRANT, OWNERS
from dwd.base.formats.classification import CLASSIFICATION
from dwd.base.ids import CONTROL_GROUP, stamp_from_unix_ms
from dwd.base.json_form import from_json, to_json
from dwd.base.replication import SEEDED
from dwd.base.settings.frameworks import parse_framework_key
from dwd.base.settings.keys import Level, Scope, split_key
from dwd.base.units import KIB
from dwd.base.versions import Versioning
from dwd.base.writers import CLUSTER, Writer, add_writer, read_writer
from dwd.meta.core.control.commands import NO_QUOTA, CreateBucket, Holder, SetQuota
from dwd.meta.core.control.documents import VERSIONING
from dwd.meta.core.control.iam.entities import CREATED, STS_USER, Entity
from dwd.meta.core.control.records.commands import SetRecord
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import CopyInsideShard, Precondition
from dwd.meta.core.shard.replication.rows import Reservation
from dwd.meta.core.shard.trash.commands import TrashEntry, TrashSource, format_position
from dwd.meta.records import zero_padded_name
from dwd.meta.trash.buckets import PIECE_KIND, Configuration, DeletedBucket, DeletedBuckets, Piece
from dwd.meta.trash.client import Trash
from dwd.meta.trash.settings import TRASH_PERIOD
from dwd.meta.view import ControlView
from dwd.net.keys.data_keys import BUCKET_PURPOSE
from dwd.objects.access.deleted_names import remove_grants
from dwd.objects.access.owner_grant import is_created_only
from dwd.objects.access.principals import ROLE
from dwd.objects.access.stored_format import ACL, POLICY
from dwd.objects.at_rest import stale_keyring_error
from dwd.objects.buckets import BUCKET_REMOVER, create_shared_owner
from dwd.objects.conditional import reserve_keys_and_commit
from dwd.objects.context import Context, lock_for, propose, read_current_bucket
from dwd.objects.core.headers import decode_headers, encode_without_writer
from dwd.objects.documents import FENCED, MIGRATION

IF_ABSENT = Precondition(if_none_match=("*",))
PIECE_BYTES = 128 * KIB
RECORD_BYTES = 512
"""About what the records of a deleted bucket take besides its configuration."""
_NOT_KEPT = frozenset({SEEDED, MIGRATION, CLASSIFICATION})
"""The documents that record progress, and the classification, which returns by itself like the frameworks."""


async def restore_entry(
    context: Context,
    row: BucketRow,
    entry: TrashEntry,
    writer: Writer,
    *,
    precondition: Precondition = IF_ABSENT,
    in_place: bool = False,
    over_quota: bool = False,
    deadline: float,
) -> Receipt:
    """Makes the entry its key's latest version. With `in_place`, it gets its former ID, time and writer instead.

    Raises NotFound trash.no_such_entry, Conflict objects.precondition_failed, and the errors of a put.
    """
    old = entry.object
    headers = replace(decode_headers(old.headers), restored_until_ms=0)
    if in_place:
        writer = read_writer(old.headers)
    else:
        headers, writer = replace(headers, origin=None, lock=None), writer._replace(source=old.modified)

    def build_command(reservation: Reservation | None, now: BucketRow) -> CopyInsideShard:
        return CopyInsideShard(
            bucket=now.name,
            key=old.key,
            bucket_epoch=now.epoch,
            source_bucket=now.name,
            source_key=old.key,
            source_etag=old.etag,
            trashed=TrashSource(created=now.created, entry=entry.id, in_place=in_place),
            headers=add_writer(encode_without_writer(headers), writer),
            precondition=precondition,
            # As a null version, the copy would destroy a noncurrent one, which the precondition does not cover.
            versioning=Versioning.ENABLED if now.versioning is Versioning.SUSPENDED else now.versioning,
            lock=lock_for(context, now, old.key, headers),
            reservation=reservation,
        )

    def commit(reservations: Mapping[str, Reservation]) -> Awaitable[Receipt]:
        build = partial(build_command, reservations.get(old.key))
        return propose(context, row, build, deadline=deadline, over_quota=over_quota)

    keys = () if in_place and row.versioning is Versioning.ENABLED else (old.key,)  # an old version hides no write
    return await reserve_keys_and_commit(context, row, keys, commit, deadline=deadline)


async def restore_bucket(context: Context, deleted: DeletedBucket, *, deadline: float) -> BucketRow:
    """Brings back a deleted bucket with its settings, but without objects. Call it again if it was interrupted.

    If its owner has been deleted, it belongs to the shared owner STS_USER, which gives nobody access.
    Raises AlreadyExists trash.name_taken or NotFound trash.no_such_bucket.
    """
    meta, name = context.meta, deleted.name
    await context.gate.await_open(deadline=deadline)
    await meta.refresh_view(deadline=deadline)
    if (row := meta.view.bucket(name)) and row.created != deleted.created:
        hint = f"copy what you need from the new bucket {name}, delete it, and try again"
        raise AlreadyExists("trash.name_taken", f"another bucket named {name} has been created since", hint=hint)
    store = DeletedBuckets(meta, context.clock, context.keys.keyring)
    record = await store.records.find(deleted.record_name)
    encoded = b"".join([piece.value.data async for piece in store.pieces.each(f"{deleted.record_name}/")])
    if record and encoded and (row is None or record.value.is_returning):
        saved, owner = _end_former_grants(meta.view, from_json(Configuration, encoded), deleted.owner)
        if row is None:
            await store.records.put(record.name, replace(record.value, is_returning=True), expected=record.revision)
            key = store.records.decrypt_secret(record)
            await _create_again(context, replace(deleted, owner=owner), saved, key, deadline)
        await _configure_again(context, name, saved, deadline)
    elif row is None:
        raise NotFound("trash.no_such_bucket", f"bucket {name} is no longer in the trash")
    row = await read_current_bucket(context, name, deadline=deadline)
    await store.forget(deleted)
    await meta.refresh_view(deadline=deadline)
    return row


def keep_deleted_buckets(context: Context) -> None:
    """Makes every bucket deletion of this process save the bucket's key and settings, if the bucket has trash."""
    context.meta.deletion_finalizers.append(partial(_keep_bucket, context))


async def _keep_bucket(context: Context, row: BucketRow, deadline: float) -> list[SetRecord]:
    """Returns the records of a deleted bucket, or stores them itself if they do not fit in one command."""
    meta, ring = context.meta, context.keys.keyring
    totals = await Trash(meta, context.clock).totals(row.name, after=format_position(row.name, row.created - 1))
    if not (entries := sum(total.entries for total in totals if total.created == row.created)):
        return []
    try:
        key = ring.for_purpose(BUCKET_PURPOSE).open(row.sealed_key, context=row.name.encode())
    except VersionRefused as error:
        raise stale_keyring_error() from error
    if meta.view.bucket(row.name) is None:  # another caller has finished, and the settings are gone
        return []
    period, remover = TRASH_PERIOD.resolve(meta.view.topology(), Scope(bucket=row.name)), BUCKET_REMOVER.get()
    store, encoded = DeletedBuckets(meta, context.clock, ring), to_json(_read_configuration(meta.view, row))
    deleted = DeletedBucket(
        name=row.name,
        created=row.created,
        owner=row.owner,
        deleted=stamp_from_unix_ms(context.clock.unix_ms()),
        user=remover.user,
        access_key=remover.key,
        entries=entries,
        seconds=period.value if period.level is Level.BUCKET else None,
        record_bytes=RECORD_BYTES + len(to_json(Piece(data=encoded))),
    )
    pieces = [
        store.pieces.build_put(
            f"{deleted.record_name}/{zero_padded_name(at)}", Piece(data=encoded[at : at + PIECE_BYTES])
        )
        for at in range(0, len(encoded), PIECE_BYTES)
    ]
    left_over = set(meta.view.list_record_paths(f"{PIECE_KIND}/{deleted.record_name}/"))  # by a canceled deletion
    records = [
        store.records.build_put(deleted.record_name, deleted, secret=key),
        *pieces,
        *(SetRecord(path=path, body=b"") for path in left_over - {piece.path for piece in pieces}),
    ]
    if len(pieces) == 1 and meta.version(CONTROL_GROUP) >= gates.COMBINED_BUCKET_COMMANDS:
        return records
    for record in records:
        await meta.control(record, deadline=deadline)
    return []


def _read_configuration(view: ControlView, row: BucketRow) -> Configuration:
    names = {row.owner}

    def note(name: str) -> bool:
        names.add(name)
        return False

    for kind in view.documents(row.name).keys() & {POLICY, ACL}:
        remove_grants(kind, view.documents(row.name)[kind], note, only_verified=False)
    return Configuration(
        policy=row.policy,
        at_rest=row.at_rest,
        quota=view.quota(Holder.BUCKET, row.name),
        federal_quota=view.federal_quota(Holder.BUCKET, row.name),
        documents={kind: document for kind, document in view.documents(row.name).items() if kind not in _NOT_KEPT},
        identities={name: _identify(view, name) for name in names},
        settings={
            setting.name: setting.value
            for setting in view.topology().settings
            if split_key(setting.name)[1].bucket == row.name and not parse_framework_key(setting.name)
        },
    )


def _identify(view: ControlView, name: str) -> str:
    """Returns what tells the user or role apart from others that have had its name. It is empty if there is none."""
    if name.startswith(ROLE):
        return view.iam_attributes(Entity.ROLE, name.removeprefix(ROLE)).get(CREATED, "")
    return str(user.created) if (user := view.user(name)) else ""


def _end_former_grants(view: ControlView, saved: Configuration, owner: str) -> tuple[Configuration, str]:
    """Returns the configuration and the owner, without the users and roles that were deleted after the bucket."""
    changed = {name for name, identity in saved.identities.items() if identity != _identify(view, name)}
    gone = {name for name in changed if saved.identities[name]}
    documents = dict(saved.documents)
    for kind in documents.keys() & {POLICY, ACL}:
        documents[kind] = remove_grants(kind, documents[kind], gone.__contains__, only_verified=False)
        # Creating a name removes the grants left under it, but only from buckets that exist.
        documents[kind] = remove_grants(kind, documents[kind], changed.__contains__, only_verified=True)
    if owner in gone:
        owner = STS_USER
        documents.pop(OWNERS, None)
        documents.pop(OWNER_GRANT, None)
    return replace(saved, documents=documents), owner


async def _create_again(
    context: Context, deleted: DeletedBucket, saved: Configuration, key: bytes, deadline: float
) -> None:
    if deleted.owner == STS_USER:
        await create_shared_owner(context, deadline)
    command = CreateBucket(
        name=deleted.name,
        owner=deleted.owner,
        created=deleted.created,
        without_grant=is_created_only(deleted.owner, saved.documents)
        and context.meta.version(CONTROL_GROUP) >= gates.OWNER_GRANTS,
        profile=saved.policy.profile,
        tier=saved.policy.tier,
        criticality=saved.policy.criticality,
        allow_fallback=saved.policy.allow_fallback,
        at_rest=saved.at_rest,
        sealed_key=context.keys.keyring.for_purpose(BUCKET_PURPOSE).seal(key, context=deleted.name.encode()),
    )
    await context.meta.control(command, deadline=deadline)
    await context.meta.refresh_view(deadline=deadline)


async def _configure_again(context: Context, name: str, saved: Configuration, deadline: float) -> None:
    """Stores the saved settings that the bucket lacks."""
    meta, view = context.meta, context.meta.view
    unset = (key for key in saved.settings if not view.topology().setting(key))
    if edits := tuple(SettingEdit(key=key, value=saved.settings[key]) for key in unset):
        change = ChangeSettings(edits=edits, by=CLUSTER.user, reason="the bucket returned from the trash")
        await meta.control(change, deadline=deadline)
    missing = saved.documents.keys() - view.documents(name).keys()
    for kind in sorted(missing, key=lambda kind: (kind != VERSIONING, kind)):  # object lock needs versioning
        await meta.set_bucket_document(name, kind, saved.documents[kind], fenced=kind in FENCED, deadline=deadline)
    for quota, all_regions in ((saved.quota, False), (saved.federal_quota if view.federation() else NO_QUOTA, True)):
        if quota != NO_QUOTA:
            command = SetQuota(holder=Holder.BUCKET, name=name, quota=quota, all_regions=all_regions)
            await meta.control(command, deadline=deadline)
