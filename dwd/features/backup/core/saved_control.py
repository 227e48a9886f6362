"""Defines the control state, which is the cluster-wide metadata, in the form that a backup stores.

It consists of users, permissions, buckets, settings, and the records that features store, such as schedules. Each
`dwd.api.admin.kinds.declaration.Kind` says what is saved, and why the rest is not.

Secrets are plaintext here, because the repository encrypts the whole value. The encryption keys of buckets and the
named encryption keys are not saved. Each saved object version contains its own data key, unwrapped, so a restoring
cluster can wrap it with newly generated keys.

Hazard: later releases must still read old backups. These types may only gain fields, and new fields need defaults.
"""

from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.base.policy import Policy
from dwd.meta.core.control.commands import NO_QUOTA, Quota
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.rows import PLAIN, ApiTokenRow, AtRest, RemoteRow, Standing


@frozen
class SavedAccessKey:
    access_key: str
    secret: bytes = field(repr=False)
    standing: Standing
    iam: tuple[tuple[str, str], ...] = ()


@frozen
class SavedEntity:
    """An IAM policy, identity provider, group or role, with its attributes."""

    kind: Entity
    name: str
    iam: tuple[tuple[str, str], ...]


@frozen
class SavedUser:
    name: str
    admin: bool
    standing: Standing
    quota: Quota = NO_QUOTA
    keys: tuple[SavedAccessKey, ...] = ()
    iam: tuple[tuple[str, str], ...] = ()


@frozen
class SavedBucket:
    """A saved bucket.

    `documents` holds its S3 configurations, such as lifecycle rules, as (kind, content) pairs. `settings` holds the
    (name, value) pairs of the cluster settings that it overrides.
    """

    name: str
    owner: str
    created: Stamp
    policy: Policy
    at_rest: AtRest = PLAIN
    quota: Quota = NO_QUOTA
    documents: tuple[tuple[str, bytes], ...] = field(default=(), repr=False)
    settings: tuple[tuple[str, str], ...] = ()


@frozen
class SavedRemote:
    """The saved connection settings of a remote S3 server, with its credentials decrypted in `keys`."""

    row: RemoteRow
    keys: bytes = field(repr=False)


@frozen
class SavedRecord:
    """A saved record, with its secret decrypted."""

    path: str
    body: bytes
    secret: bytes = field(default=b"", repr=False)


@frozen
class SavedRecords:
    """The saved records. `left_out` names the unsaved or damaged state that operators must recreate."""

    records: tuple[SavedRecord, ...] = ()
    left_out: tuple[str, ...] = ()


@frozen
class SavedControl:
    """The saved control state. Its order is fixed, so that `to_json` is stable while nothing changes."""

    users: tuple[SavedUser, ...] = ()
    named_keys: tuple[tuple[str, Standing], ...] = ()
    buckets: tuple[SavedBucket, ...] = ()
    settings: tuple[tuple[str, str], ...] = ()
    remotes: tuple[SavedRemote, ...] = ()
    tokens: tuple[ApiTokenRow, ...] = ()
    deleted_buckets: tuple[tuple[str, tuple[tuple[str, str], ...]], ...] = ()
    """The names of deleted buckets, each with the settings that hold for the next bucket of that name."""
    local_settings: tuple[tuple[str, str], ...] = ()
    """The settings that fit only the saved cluster, as (key, value) pairs. A restore reports but never applies them."""
    entities: tuple[SavedEntity, ...] = ()
    """The IAM entities, each listed after the entities that it references."""
    vault_keys: tuple[str, ...] = ()
    """The names of the encryption keys that HashiCorp Vault protected. Vault's address and login are not saved."""
    records: SavedRecords | None = None
    """The saved records. None in a backup of one bucket, and in a backup written before dwd 1.2."""
    as_minio: bool = False
    """Whether the saved store stands in for MinIO, which decides what its policies mean."""
