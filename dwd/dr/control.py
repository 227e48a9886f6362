"""Reads what a backup holds of control."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace

from dwd.base.work import collect
from dwd.dr.core.saved import Scope
from dwd.dr.core.saved_control import SavedAccessKey, SavedBucket, SavedControl, SavedRemote, SavedUser
from dwd.dr.parts import DrParts
from dwd.meta.core.control.api_token_rows import ApiTokenRow
from dwd.meta.core.control.queries import ListAccessKeys, ListApiTokens, ListNamedKeys, ListRemotes, ListUsers
from dwd.meta.core.control.quota_commands import Holder
from dwd.meta.core.control.remote_rows import RemoteRow
from dwd.meta.core.control.rows import BucketRow, Standing, UserRow
from dwd.meta.view import ControlView
from dwd.runtime.turns import in_turns
from dwd.security import access_keys, remote_keys

BUCKETS_A_TURN = 64


async def save_control(parts: DrParts, scope: Scope) -> SavedControl:
    """Returns control with every change that was acknowledged before the call. Raises what asking control raises.

    The scope of one bucket holds that bucket, its owner's name and the names of the named keys. It holds no secret,
    because the owner's access keys open other buckets too.
    """
    meta, view = parts.meta, parts.meta.view
    named = await meta.read(ListNamedKeys(), deadline=parts.deadline())  # brings this node's copy up to date
    named_keys = tuple((row.name, row.standing) for row in named.keys)
    if scope.bucket:
        bucket = view.bucket(scope.bucket)
        if bucket is None:
            return SavedControl(named_keys=named_keys)
        owner = SavedUser(name=bucket.owner, admin=False, standing=Standing.ENABLED)
        return SavedControl(users=(owner,), named_keys=named_keys, buckets=(_bucket(view, bucket),))
    buckets = (_bucket(view, row) for page in view.bucket_pages() for row in page)
    remotes = await meta.read(ListRemotes(), deadline=parts.deadline())
    return SavedControl(
        named_keys=named_keys,
        buckets=tuple(await in_turns(collect(buckets, BUCKETS_A_TURN))),
        tokens=tuple([token async for token in _tokens(parts)]),
        users=tuple([user async for user in _users(parts)]),
        settings=tuple((row.name, row.value) for row in view.topology().settings if row.name in parts.portable),
        remotes=tuple(_remote(parts, row) for row in remotes.remotes),
    )


def _bucket(view: ControlView, row: BucketRow) -> SavedBucket:
    return SavedBucket(
        name=row.name,
        owner=row.owner,
        created=row.created,
        policy=row.policy,
        at_rest=row.at_rest,
        quota=view.quota(Holder.BUCKET, row.name),
        documents=tuple(sorted(view.documents(row.name).items())),
    )


async def _users(parts: DrParts) -> AsyncIterator[SavedUser]:
    after, more = "", True
    while more:
        page = await parts.meta.read(ListUsers(after=after), deadline=parts.deadline())
        more = page.more
        for row in page.users:
            after = row.name
            yield await _user(parts, row)


async def _user(parts: DrParts, row: UserRow) -> SavedUser:
    ring = parts.ring.for_purpose(access_keys.PURPOSE)
    found = await parts.meta.read(ListAccessKeys(user=row.name), deadline=parts.deadline())
    keys = tuple(
        SavedAccessKey(
            access_key=key.access_key,
            secret=ring.open(key.sealed_secret, context=access_keys.context_of(key.access_key)),
            standing=key.standing,
        )
        for key in found.keys
    )
    quota = parts.meta.view.quota(Holder.USER, row.name)
    return SavedUser(name=row.name, admin=row.admin, standing=row.standing, quota=quota, keys=keys)


async def _tokens(parts: DrParts) -> AsyncIterator[ApiTokenRow]:
    after, more = "", True
    while more:
        page = await parts.meta.read(ListApiTokens(after=after), deadline=parts.deadline())
        more = page.more
        for row in page.tokens:
            after = row.token
            if row.standing is Standing.ENABLED:
                yield row


def _remote(parts: DrParts, row: RemoteRow) -> SavedRemote:
    ring = parts.ring.for_purpose(remote_keys.PURPOSE)
    keys = row.sealed_keys and ring.open(row.sealed_keys, context=remote_keys.context_of(row.name))
    return SavedRemote(row=replace(row, sealed_keys=b""), keys=keys)
