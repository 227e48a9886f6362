"""Reads the cluster-wide state that a backup saves, such as buckets, users and settings.

This is called the control state, because the control Raft group stores it.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace

from dwd.api.admin.kinds.declaration import load_kinds
from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.ids import CONTROL_GROUP
from dwd.base.settings.frameworks import ENABLED
from dwd.base.settings.keys import Level, split_key
from dwd.base.work import collect
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.core.saved_control import (
    SavedAccessKey,
    SavedBucket,
    SavedControl,
    SavedEntity,
    SavedRecord,
    SavedRecords,
    SavedRemote,
    SavedUser,
)
from dwd.features.backup.saved_kinds import collect_record_rules, collect_saved_kinds
from dwd.meta.core.control.backup_rules import LeftOut, Saved
from dwd.meta.core.control.commands import Holder
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.queries import ListAccessKeys, ListApiTokens, ListNamedKeys, ListRemotes, ListUsers
from dwd.meta.core.control.records.commands import ListRecords, RecordRow
from dwd.meta.core.control.rows import ApiTokenRow, BucketRow, RemoteRow, Standing, UserRow
from dwd.meta.records import iter_record_rows
from dwd.meta.view import ControlView
from dwd.net.keys import access_keys, remote_keys
from dwd.net.keys.vault import is_in_vault
from dwd.net.pki.rewrap import RECORD_PURPOSE
from dwd.objects import setting_history
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.runtime.turns import run_in_steps

BUCKETS_A_TURN = 64
RECORDS_A_TURN = 200
FRAMEWORKS = frozenset(switch.name for switch in ENABLED.values())
_MIRROR = "bucket.mirror"


async def snapshot_control(dr: DrContext, scope: Scope) -> SavedControl:
    """Returns the control state, including every change acknowledged before the call. Raises metadata read errors.

    If the scope is one bucket, the result holds only that bucket, its owner's name and the names of the encryption
    keys. It holds no secrets, because the owner's access keys would also give access to other buckets.
    """
    meta, view = dr.meta, dr.meta.view
    await meta.refresh_view(deadline=dr.deadline())
    named = await meta.read(ListNamedKeys(), deadline=dr.deadline())
    named_keys = tuple((row.name, row.standing) for row in named.keys)
    keys = SavedControl(
        named_keys=named_keys,
        vault_keys=tuple(k.name for k in named.keys if is_in_vault(k.sealed_key)),
        as_minio=stands_in_for_minio(view),
    )
    portable, local = _split_settings(dr)
    if scope.bucket:
        bucket = view.bucket(scope.bucket)
        if bucket is None:
            return keys
        owner = SavedUser(name=bucket.owner, admin=False, standing=Standing.ENABLED)
        return replace(keys, users=(owner,), buckets=(_snapshot_bucket(view, bucket, portable[bucket.name]),))
    buckets = (_snapshot_bucket(view, row, portable[row.name]) for page in view.bucket_pages() for row in page)
    remotes = await meta.read(ListRemotes(), deadline=dr.deadline())
    return replace(
        keys,
        buckets=tuple(await run_in_steps(collect(buckets, BUCKETS_A_TURN))),
        tokens=tuple([token async for token in _list_tokens(dr)]),
        users=tuple([user async for user in _snapshot_users(dr)]),
        entities=tuple(await run_in_steps(collect(_snapshot_iam_entities(view), BUCKETS_A_TURN))),
        settings=tuple(portable[""]),
        deleted_buckets=tuple((name, tuple(own)) for name, own in portable.items() if name and not view.bucket(name)),
        local_settings=tuple(local),
        records=await snapshot_records(dr),
        remotes=tuple(_snapshot_remote(dr, row) for row in remotes.remotes),
    )


async def snapshot_records(dr: DrContext) -> SavedRecords:
    """Returns the records that features keep in the control state, such as backup policies, from the local replica.

    The result also lists what a backup leaves out.
    """
    _ = await load_kinds()
    records, left_out = list[SavedRecord](), list(_list_omissions(dr.meta.view))
    for kind, rule in collect_saved_kinds().items():
        async for row in iter_local_records(dr, kind):
            try:
                records.append(decrypt_record(dr, row, rule))
            except (Corrupt, VersionRefused, ValueError):  # one damaged record must not stop every backup
                left_out.append(f"the damaged record {row.path}")
    return SavedRecords(records=tuple(records), left_out=tuple(left_out))


async def iter_local_records(dr: DrContext, kind: str) -> AsyncIterator[RecordRow]:
    """Yields the records of a kind from this node's replica of the control group."""
    if dr.meta.view.has_records(kind):
        query = ListRecords(prefix=f"{kind}/", limit=RECORDS_A_TURN)
        async for row in iter_record_rows(
            lambda page: dr.meta.read_nearby(CONTROL_GROUP, page, deadline=dr.deadline()), query
        ):
            yield row


def decrypt_record(dr: DrContext, row: RecordRow, fate: Saved | None = None) -> SavedRecord:
    """Returns a record in the form that a backup saves, with its secret decrypted.

    Drops the fields that `fate` lists as the progress of ongoing work. Raises Corrupt, VersionRefused or ValueError.
    """
    body = row.body
    if fate and fate.progress:
        fields = {name: value for name, value in dict(json.loads(body)).items() if name not in fate.progress}
        body = json.dumps(fields).encode()
    secret = row.sealed and dr.ring.for_purpose(RECORD_PURPOSE).open(row.sealed, context=row.path.encode())
    return SavedRecord(path=row.path, body=body, secret=secret)


def _list_omissions(view: ControlView) -> Iterator[str]:
    if len(view.operators().operators) > 1:
        yield "operators"
    if view.federation():
        yield "charter"
    if any(job.kind == _MIRROR for job in view.live_jobs()):
        yield "jobs"
    for kind, rule in collect_record_rules().items():
        if isinstance(rule, LeftOut) and rule.to_do and view.has_records(kind):
            yield kind


def _split_settings(dr: DrContext) -> tuple[dict[str, list[tuple[str, str]]], list[tuple[str, str]]]:
    """Splits the settings into those that another cluster can use and those that fit only this cluster.

    The first result maps bucket names to (name, value) pairs, with cluster-wide settings under "". The second is a list
    of (key, value) pairs, where a key combines a setting's name and scope.
    """
    portable, local = defaultdict[str, list[tuple[str, str]]](list), []
    for row in dr.meta.view.topology().settings:
        name, scope = split_key(row.name)
        if (name in dr.portable or name in FRAMEWORKS) and scope.level in {Level.CLUSTER, Level.BUCKET}:
            portable[scope.bucket].append((name, row.value))
        elif name in dr.portable or name in dr.local:
            local.append((row.name, row.value))
    return portable, local


def _snapshot_bucket(view: ControlView, row: BucketRow, settings: list[tuple[str, str]]) -> SavedBucket:
    return SavedBucket(
        name=row.name,
        owner=row.owner,
        created=row.created,
        policy=row.policy,
        at_rest=row.at_rest,
        quota=view.quota(Holder.BUCKET, row.name),
        documents=tuple(
            sorted(pair for pair in view.documents(row.name).items() if not pair[0].startswith(setting_history.PREFIX))
        ),
        settings=tuple(settings),
    )


async def _snapshot_users(dr: DrContext) -> AsyncIterator[SavedUser]:
    after, more = "", True
    while more:
        page = await dr.meta.read(ListUsers(after=after), deadline=dr.deadline())
        more = page.more
        for row in page.users:
            after = row.name
            yield await _snapshot_user(dr, row)


async def _snapshot_user(dr: DrContext, row: UserRow) -> SavedUser:
    ring = dr.ring.for_purpose(access_keys.PURPOSE)
    listing = await dr.meta.read(ListAccessKeys(user=row.name), deadline=dr.deadline())
    view = dr.meta.view
    if any(view.access_key(key.access_key).key is None for key in listing.keys):  # else a new key would lack its limits
        await dr.meta.refresh_view(deadline=dr.deadline())
    keys = tuple(
        SavedAccessKey(
            access_key=key.access_key,
            secret=ring.open(key.sealed_secret, context=access_keys.secret_context(key.access_key)),
            standing=key.standing,
            iam=tuple(view.iam_attributes(Entity.KEY, key.access_key).items()),
        )
        for key in listing.keys
        if view.access_key(key.access_key).key is not None
    )
    quota, iam = view.quota(Holder.USER, row.name), tuple(view.iam_attributes(Entity.USER, row.name).items())
    return SavedUser(name=row.name, admin=row.admin, standing=row.standing, quota=quota, keys=keys, iam=iam)


def _snapshot_iam_entities(view: ControlView) -> Iterator[SavedEntity]:
    for kind in Entity:
        for name in view.iam_names(kind):
            if attributes := view.iam_attributes(kind, name):
                yield SavedEntity(kind=kind, name=name, iam=tuple(attributes.items()))


async def _list_tokens(dr: DrContext) -> AsyncIterator[ApiTokenRow]:
    after, more = "", True
    while more:
        page = await dr.meta.read(ListApiTokens(after=after), deadline=dr.deadline())
        more = page.more
        for row in page.tokens:
            after = row.token
            if row.standing is Standing.ENABLED:
                yield row


def _snapshot_remote(dr: DrContext, row: RemoteRow) -> SavedRemote:
    ring = dr.ring.for_purpose(remote_keys.PURPOSE)
    keys = row.sealed_keys and ring.open(row.sealed_keys, context=remote_keys.remote_key_context(row.name))
    return SavedRemote(row=replace(row, sealed_keys=b""), keys=keys)
