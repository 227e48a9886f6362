"""Adds many buckets, users, versions or parts to a stopped store, as copies of one that was made through S3."""

import itertools
import secrets
import sys
from collections.abc import Iterator, Sequence
from typing import Any
from unittest.mock import patch

from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.base.versions import CURRENT
from dwd.meta.core.apply import Command
from dwd.meta.core.control.commands import CreateAccessKey, CreateBucket, CreateUser, SetBucketDocument
from dwd.meta.core.control.queries import GetBucket, GetBucketDocuments
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import PutObject, SharePart
from dwd.meta.core.shard.queries import GetObject
from dwd.meta.store.database import SqliteTx
from dwd.net.keys.access_keys import encrypt_secret, new_access_key
from dwd.net.keys.keyring import decrypt_keyring
from dwd.objects.at_rest import ObjectKeys
from perf.harness.seeding import StoppedCluster
from perf.limits.store import NODE, apply_offline

FIRST_SHARD = GroupId(1)
_COUNTS = {"SELECT count(*) FROM buckets", "SELECT count(*) FROM users"}
"""Each creation checks the limit with one of these. Seeding skips them, or it would take quadratic time."""


def add_customers(cluster: StoppedCluster, model: str, names: Sequence[str]) -> None:
    """Adds for each name a user with an access key, and the user's bucket with the settings of the bucket `model`."""
    row = _read_bucket(cluster, model)
    with cluster.open_replica(CONTROL_GROUP, cluster.list_replicas(CONTROL_GROUP)[0]) as (_, reader):
        documents = reader.answer(GetBucketDocuments(bucket=model), index_min=0).documents
    sealed = (cluster.folder.identity_dir(NODE) / "keyring.sealed").read_bytes()
    keyring = decrypt_keyring(cluster.identity.sealing, sealed)
    object_keys = ObjectKeys(keyring, None)

    def build_commands() -> Iterator[Command]:
        for name in names:
            key, bucket_key = new_access_key(), object_keys.new_bucket_key(name)
            yield CreateUser(name=name)
            yield CreateAccessKey(access_key=key.id, user=name, sealed_secret=encrypt_secret(keyring, key))
            yield CreateBucket(
                name=name, owner=name, profile=row.policy.profile, at_rest=row.at_rest, sealed_key=bucket_key
            )
            for stored in documents:
                document = stored.document.replace(model.encode(), name.encode())
                yield SetBucketDocument(bucket=name, kind=stored.kind, document=document)

    def read_row(tx: SqliteTx, statement: str, *parameters: Any) -> Any:
        return (0,) if statement in _COUNTS else plain(tx, statement, *parameters)

    plain = SqliteTx.row
    with patch.object(SqliteTx, "row", read_row):
        apply_offline(cluster, CONTROL_GROUP, build_commands())


def add_versions(cluster: StoppedCluster, bucket: str, key: str, count: int) -> None:
    """Repeats the key's newest version, which must be stored inline."""
    row = _read_bucket(cluster, bucket)
    with cluster.open_replica(FIRST_SHARD, cluster.list_replicas(FIRST_SHARD)[0]) as (_, reader):
        answer = reader.answer(GetObject(bucket=bucket, key=key), index_min=0)
    model = answer.object or sys.exit(f"{bucket}/{key} does not exist")
    put = PutObject(
        bucket=bucket,
        key=key,
        bucket_epoch=row.epoch,
        size=model.size,
        etag=model.etag,
        headers=model.headers,
        sealing=model.sealing,
        versioning=row.versioning,
        inline=answer.inline,
    )
    apply_offline(cluster, FIRST_SHARD, itertools.repeat(put, count))


def add_shared_parts(cluster: StoppedCluster, bucket: str, source: str, key: str, upload: str, count: int) -> str:
    """Adds parts to an upload, each of which shares all blocks of the object `source`. Returns their ETag."""
    row = _read_bucket(cluster, bucket)
    with cluster.open_replica(FIRST_SHARD, cluster.list_replicas(FIRST_SHARD)[0]) as (_, reader):
        answer = reader.answer(GetObject(bucket=bucket, key=source), index_min=0)
    model = answer.object or sys.exit(f"{bucket}/{source} does not exist")
    parts = (
        SharePart(
            bucket=bucket,
            key=key,
            bucket_epoch=row.epoch,
            upload=upload,
            number=number,
            size=model.size,
            etag=model.etag,
            staged=secrets.randbits(62),
            source_key=source,
            source_version=CURRENT,
            source_seen=model.changed,
            offset=0,
        )
        for number in range(1, count + 1)
    )
    apply_offline(cluster, FIRST_SHARD, parts)
    return model.etag


def _read_bucket(cluster: StoppedCluster, name: str) -> BucketRow:
    with cluster.open_replica(CONTROL_GROUP, cluster.list_replicas(CONTROL_GROUP)[0]) as (_, reader):
        return reader.answer(GetBucket(name=name), index_min=0).bucket or sys.exit(f"bucket {name} does not exist")
