"""Reads the cluster-wide state that a backup saves, such as buckets, users and settings.

This is called the control state, because the control Raft group stores it.
"""

import json
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import product
from operator import attrgetter

from dwd.api.admin.kinds.declaration import load_kinds
from dwd.base.errors import Corrupt, InvariantViolation, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.settings.frameworks import ENABLED
from dwd.base.settings.keys import Level, split_key
from dwd.base.work import Work, collect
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
from dwd.meta.core.control.iam.entities import CREATED, Entity
from dwd.meta.core.control.queries import ListApiTokens, ListNamedKeys, ListRemotes
from dwd.meta.core.control.records.commands import ListRecords, RecordRow
from dwd.meta.core.control.rows import ApiTokenRow, BucketRow, RemoteRow, Standing
from dwd.meta.core.control.state import Part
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
SAVED_PARTS = frozenset({Part.TOPOLOGY, Part.BUCKETS, Part.USERS, Part.API_TOKENS, Part.REMOTES, Part.QUOTAS})
_MIRROR = "bucket.mirror"
_NAMED_ENTITIES = tuple(kind for kind in Entity if not kind.has_own_table)
_get_entity_key = attrgetter("kind", "name")

_RecordsByKind = dict[str, tuple[int, list[SavedRecord]]]
"""The records of each kind, with the kind's revision from before they were read."""


@frozen
class Outdated:
    """What has changed since a `ControlReader` was last told `mark_read`."""

    is_everything: bool
    buckets: frozenset[str]
    users: frozenset[str]
    revision: int
    position: int
    portable: Mapping[str, list[tuple[str, str]]]
    local: tuple[tuple[str, str], ...]
    """The current settings are in `portable` and `local`, as `_split_settings` returns them."""


class ControlReader:
    """Reads the control state of the whole cluster from the local replica: first all of it, and then what changes.

    Read buckets, then users, then the rest. In that order, whatever an item refers to is read after the item.
    """

    def __init__(self, dr: DrContext) -> None:
        self._dr = dr
        self._last: Outdated | None = None
        self._rest = SavedControl()
        self._rest_revisions: dict[str, object] = {}
        self._entities_position: int | None = None
        self._records: _RecordsByKind = {}

    def read_revision(self) -> int:
        """Returns a number that rises whenever the state may have changed."""
        view = self._dr.meta.view
        return view.revision(SAVED_PARTS | {Part.RECORDS}) + view.list_changes(None).position

    def find_outdated(self) -> Outdated | None:
        """Returns what must be read again, or None if nothing has changed."""
        view, last, revision = self._dr.meta.view, self._last, self.read_revision()
        if last is not None and last.revision == revision:
            return None
        changes = view.list_changes(last.position if last else None)
        portable, local = _split_settings(self._dr)
        earlier = last.portable if last else portable
        configured = (name for name in {*portable, *earlier} if name and portable.get(name) != earlier.get(name))
        keys = (view.access_key(key).key for key in changes.keys)
        return Outdated(
            is_everything=not changes.is_complete,
            buckets=changes.buckets.union(configured),
            users=changes.users.union(key.user for key in keys if key),
            revision=revision,
            position=changes.position,
            portable=dict(portable),
            local=tuple(local),
        )

    def mark_read(self, outdated: Outdated) -> None:
        self._last = outdated

    def start_over(self) -> None:
        self._last = None

    def iter_buckets(self, outdated: Outdated) -> Iterator[tuple[str, SavedBucket | None]]:
        """Yields the outdated buckets in name order, with None for those that are gone."""
        for name, row in self.iter_bucket_rows(outdated):
            yield name, snapshot_bucket(self._dr.meta.view, row, outdated.portable.get(name, ())) if row else None

    def iter_bucket_rows(self, outdated: Outdated) -> Iterator[tuple[str, BucketRow | None]]:
        view = self._dr.meta.view
        if outdated.is_everything:
            return ((row.name, row) for page in view.iter_bucket_pages(limit=BUCKETS_A_TURN) for row in page)
        return ((name, view.bucket(name)) for name in sorted(outdated.buckets))

    def iter_users(self, outdated: Outdated, owners: Iterable[str] = ()) -> Iterator[tuple[str, SavedUser | None]]:
        """Yields the outdated users and the `owners` in name order, with None for those that are gone."""
        names = self._dr.meta.view.iter_user_names() if outdated.is_everything else sorted(outdated.users.union(owners))
        return ((name, _snapshot_user(self._dr, name)) for name in names)

    async def read_rest(self, outdated: Outdated) -> SavedControl:
        """Returns the state without users and buckets. Its large parts are read only if they have changed."""
        dr, view, rest = self._dr, self._dr.meta.view, self._rest
        revisions = {
            "keys": view.revision(SAVED_PARTS),
            "tokens": view.revision({Part.API_TOKENS}),
            "records": (view.revision({Part.RECORDS}), tuple(_list_omissions(view))),
        }
        changed = {part for part, revision in revisions.items() if revision != self._rest_revisions.get(part)}
        changes = view.list_changes(self._entities_position)
        if "keys" in changed:
            keys, remotes = await _snapshot_keys(dr), await dr.meta.read(ListRemotes(), deadline=dr.deadline())
            rest = replace(rest, named_keys=keys.named_keys, vault_keys=keys.vault_keys, as_minio=keys.as_minio)
            rest = replace(rest, remotes=tuple(_snapshot_remote(dr, row) for row in remotes.remotes))
        if "tokens" in changed:
            rest = replace(rest, tokens=tuple([token async for token in _list_tokens(dr)]))
        if not changes.is_complete:
            entities = await run_in_steps(collect(_snapshot_iam_entities(view), BUCKETS_A_TURN))
            rest = replace(rest, entities=tuple(entities))
        elif changes.entities:
            rest = replace(rest, entities=await run_in_steps(_update_entities(view, rest.entities, changes.entities)))
        if "records" in changed:
            rest = replace(rest, records=await snapshot_records(dr, self._records))
        self._rest, self._rest_revisions, self._entities_position = rest, revisions, changes.position
        return replace(
            rest,
            settings=tuple(outdated.portable.get("", ())),
            deleted_buckets=tuple(
                (name, tuple(own)) for name, own in outdated.portable.items() if name and not view.has_bucket(name)
            ),
            local_settings=outdated.local,
        )


async def snapshot_control(dr: DrContext, scope: Scope) -> SavedControl:
    """Returns the control state, including every change acknowledged before the call. Raises metadata read errors.

    If the scope is one bucket, the result holds only that bucket, its owner's name and the names of the encryption
    keys. It holds no secrets, because the owner's access keys would also give access to other buckets.
    """
    view, reader = dr.meta.view, ControlReader(dr)
    await dr.meta.refresh_view(deadline=dr.deadline())
    if scope.bucket:
        keys, bucket = await _snapshot_keys(dr), view.bucket(scope.bucket)
        if bucket is None:
            return keys
        owner = SavedUser(name=bucket.owner, admin=False, standing=Standing.ENABLED)
        settings = _split_settings(dr)[0][bucket.name]
        return replace(keys, users=(owner,), buckets=(snapshot_bucket(view, bucket, settings),))
    outdated = reader.find_outdated()
    if outdated is None:
        raise InvariantViolation("a new reader has read nothing")
    buckets = await run_in_steps(collect(reader.iter_buckets(outdated), BUCKETS_A_TURN))
    users = await run_in_steps(collect(reader.iter_users(outdated), BUCKETS_A_TURN))
    return replace(
        await reader.read_rest(outdated),
        buckets=tuple(bucket for _, bucket in buckets if bucket),
        users=tuple(user for _, user in users if user),
    )


async def run_through(items: Iterable[object]) -> None:
    """Consumes the items for their effects, and lets the event loop run other tasks after every few."""
    await run_in_steps(None for number, _ in enumerate(items, 1) if not number % BUCKETS_A_TURN)


async def _snapshot_keys(dr: DrContext) -> SavedControl:
    """Returns what a backup of any scope holds: the names of the encryption keys, and what the policies mean."""
    named = await dr.meta.read(ListNamedKeys(), deadline=dr.deadline())
    return SavedControl(
        named_keys=tuple((row.name, row.standing) for row in named.keys),
        vault_keys=tuple(row.name for row in named.keys if is_in_vault(row.sealed_key)),
        as_minio=stands_in_for_minio(dr.meta.view),
    )


async def snapshot_records(dr: DrContext, known: _RecordsByKind) -> SavedRecords:
    """Returns the records that features keep in the control state, such as backup policies, from the local replica.

    The result also lists what a backup leaves out. Unchanged kinds are taken from `known`, which is updated.
    """
    _ = await load_kinds()
    records, left_out = list[SavedRecord](), list(_list_omissions(dr.meta.view))
    for kind, rule in collect_saved_kinds().items():
        revision, of_kind = known.get(kind, (-1, []))
        if (current := dr.meta.view.record_revision(kind)) != revision:
            of_kind = []
            async for row in iter_local_records(dr, kind):
                try:
                    of_kind.append(decrypt_record(dr, row, rule))
                except Corrupt, VersionRefused, ValueError:  # one damaged record must not stop every backup
                    left_out.append(f"the damaged record {row.path}")
                    current = -1
            known[kind] = (current, of_kind)
        records += of_kind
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


def snapshot_bucket(view: ControlView, row: BucketRow, settings: Iterable[tuple[str, str]]) -> SavedBucket:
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


def _snapshot_user(dr: DrContext, name: str) -> SavedUser | None:
    if (state := dr.meta.view.read_user_state(name)) is None:
        return None
    ring, row = dr.ring.for_purpose(access_keys.PURPOSE), state.user
    keys = tuple(
        SavedAccessKey(
            access_key=key.access_key,
            secret=ring.open(key.sealed_secret, context=access_keys.secret_context(key.access_key)),
            standing=key.standing,
            iam=tuple(attributes.items()),
        )
        for key, attributes in state.keys
    )
    iam = tuple(state.attributes.items())
    return SavedUser(name=name, admin=row.admin, standing=row.standing, quota=state.quota, keys=keys, iam=iam)


def _snapshot_iam_entities(view: ControlView) -> Iterator[SavedEntity]:
    for kind in Entity:
        for name in view.iam_names(kind):
            if attributes := view.iam_attributes(kind, name):
                yield SavedEntity(kind=kind, name=name, iam=tuple(attributes.items()))


def _update_entities(
    view: ControlView, known: tuple[SavedEntity, ...], names: Iterable[str]
) -> Work[tuple[SavedEntity, ...]]:
    """Reads the entities of any kind that have these names again."""
    entities = list(known)
    for number, (name, kind) in enumerate(product(names, _NAMED_ENTITIES), 1):
        start, end = (find(entities, (kind, name), key=_get_entity_key) for find in (bisect_left, bisect_right))
        attributes = view.iam_attributes(kind, name)
        entity = SavedEntity(kind=kind, name=name, iam=tuple(attributes.items()))
        entities[start:end] = [entity] if CREATED in attributes else []
        if not number % BUCKETS_A_TURN:
            yield
    return tuple(entities)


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
