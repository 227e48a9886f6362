"""Reads this node's possibly stale copy of the control Raft group, for authentication, routing and placement.

Hazard: a disconnected node never learns of revoked keys, so authentication must also check `dwd.meta.freshness`.
"""

import asyncio
import threading
from bisect import bisect_right
from collections.abc import AsyncIterator, Callable, Container, Hashable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any

from dwd.base.crdt.notes import Notes
from dwd.base.errors import DwError, Unavailable
from dwd.base.formats.bucket_owners import list_former_owners
from dwd.base.formats.classification import CLASSIFICATION, Classification, decode_classification
from dwd.base.ids import CONTROL_GROUP, GroupId, JobId
from dwd.base.policy import Policy
from dwd.base.regions import Federation
from dwd.base.replication import REPLICATION, Replication, decode_replication
from dwd.base.settings.declaration import Setting
from dwd.base.store_names import DEFAULT_REGION, format_store_name
from dwd.base.strong_buckets import Pact
from dwd.meta.bucket_groups import BucketGroups, has_member
from dwd.meta.change_journal import ChangeJournal, Changes, Subject, Touched
from dwd.meta.core.control import api_tokens, bucket_names, documents, keys, operators, quotas, read, remotes
from dwd.meta.core.control.commands import Holder, Quota
from dwd.meta.core.control.events import read as events
from dwd.meta.core.control.events.commands import EventsAnswer, ListEvents
from dwd.meta.core.control.iam import regions as iam_regions
from dwd.meta.core.control.iam import table as iam
from dwd.meta.core.control.iam.entities import CREATED, Attributes, Entity
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.protections import regions as protections
from dwd.meta.core.control.queries import (
    AccessKeyAnswer,
    BucketDocument,
    BucketsAnswer,
    ListBuckets,
    OperatorsAnswer,
    Topology,
)
from dwd.meta.core.control.records import table as records
from dwd.meta.core.control.records.commands import ListRecords, RecordRow
from dwd.meta.core.control.replication import accounts, federation_config, named_keys, record_accounts
from dwd.meta.core.control.replication.commands import Account, AccountKind
from dwd.meta.core.control.rows import (
    AccessKeyRow,
    ApiTokenRow,
    BucketRow,
    BucketState,
    NamedKeyRow,
    RemoteRow,
    SettingRow,
    ShardRange,
    UserRow,
    shard_key,
)
from dwd.meta.core.control.settings.commands import GetSettingsHistory, SettingsHistory
from dwd.meta.core.control.settings.table import history
from dwd.meta.core.control.state import Part
from dwd.meta.core.control.user_state import UserState, list_user_names, read_user_state
from dwd.meta.core.tx import Reader
from dwd.meta.document_search import DocumentSearch
from dwd.meta.restore_targets import RECORD_KINDS, RestoreTargets, read_restore_targets
from dwd.meta.store.databases import Readable
from dwd.meta.versioned_cache import PreparedCache, RevisionCache, VersionedCache
from dwd.runtime.concurrency import ITEMS_PER_PAUSE
from dwd.runtime.throttle import Throttle

TOPOLOGY = frozenset({Part.TOPOLOGY})
"""The part of the control group that most watchers depend on: nodes, devices, shards, versions and settings."""
_CLIENT_PARTS = frozenset({Part.BUCKETS, Part.USERS, Part.QUOTAS, Part.ACCOUNTS, Part.RECORDS})
"""The parts that S3 and IAM requests change."""
CLIENT_CHANGE_SECONDS = 0.25
BUCKETS_A_TURN = 200
"""The buckets that `iter_buckets` reads between two pauses for the event loop."""


class ControlView:
    """Point reads and cached snapshots of the local control database. All calls are on the event loop and short.

    Every method raises Unavailable while this node has no copy of the control group.
    """

    def __init__(self, databases: Readable) -> None:
        self._databases = databases
        self._loop = asyncio.get_running_loop()
        self._versions = dict.fromkeys(Part, 0)
        self._prepared: list[tuple[frozenset[Part], frozenset[str], PreparedCache[Any, Any]]] = []
        """Each cache, after the parts and the kinds of record that it depends on."""
        self._prepared_lock = threading.Lock()
        self._journal = ChangeJournal()
        self._starts: tuple[Topology, list[bytes]] | None = None
        self._topology = self._prepare_whole(Part.TOPOLOGY, read.topology)
        self._jobs = self._prepare_whole(Part.JOBS, read.live_jobs)
        self._restore_targets: PreparedCache[None, RestoreTargets] = self.prepare(
            {Part.JOBS, Part.REGIONS},
            lambda _: self._read(lambda reader: read_restore_targets(reader, _read_federation(reader))),
            record_kinds=RECORD_KINDS,
        )
        self._federation = self._prepare_whole(Part.REGIONS, _read_federation)
        self._first_buckets: PreparedCache[str, BucketsAnswer] = self.prepare(
            {Part.BUCKETS},
            lambda owner: self._read(partial(read.buckets, query=ListBuckets(owner=owner, limit=read.PAGE_MAX))),
        )
        self._buckets = PreparedCache[str, BucketRow | None](lambda name: self._read(partial(read.bucket, name=name)))
        self._documents = PreparedCache[str, Mapping[str, bytes]](
            lambda name: self._read(partial(_read_documents, bucket=name))
        )
        self._classifications = PreparedCache(self._decode_classification)
        self._by_bucket: tuple[PreparedCache[str, Any], ...] = (self._buckets, self._documents, self._classifications)
        """The caches whose values depend only on the rows of the bucket that is their key."""
        self._bucket_settings: PreparedCache[str, dict[str, Any]] = self.prepare({Part.TOPOLOGY}, lambda _: {})
        self._operators: tuple[int, OperatorsAnswer] | None = None
        self._remotes: tuple[int, dict[str, RemoteRow]] | None = None
        self._named_keys: tuple[int, dict[str, NamedKeyRow]] | None = None
        self._outlook = VersionedCache[bytes]()
        self._record_kinds = RevisionCache[bool]()
        self._records = RevisionCache[tuple[RecordRow, ...]]()
        self._single_records = RevisionCache[RecordRow | None]()
        self._identities = VersionedCache[int]()
        self._search = DocumentSearch(
            self.list_changes, lambda after: self._read(partial(bucket_names.list_documents, after=after))
        )
        self._holders: dict[str, BucketGroups[bool]] = {}
        self._by_policy = BucketGroups[Policy](
            self.list_changes,
            partial(self._read, bucket_names.group_by_policy),
            lambda name: row.policy if (row := self._read(partial(read.bucket, name=name))) else None,
        )
        self._deleting = self._select_buckets(
            lambda reader: tuple(row.name for row in read.list_deleting_buckets(reader)), _is_deleting
        )
        self._quotas = VersionedCache[Quota]()
        self._federal_quotas = VersionedCache[Quota]()
        self._users = VersionedCache[UserRow | None]()
        self._keys = VersionedCache[AccessKeyAnswer]()
        self._iam = VersionedCache[Attributes]()
        self._logins = VersionedCache[dict[str, list[str]]]()
        self._api_tokens = VersionedCache[ApiTokenRow | None]()
        self._watchers: dict[int, tuple[frozenset[Part], Callable[[], None]]] = {}
        self._next_watcher = 0
        self._changed_parts: set[Part] = set()
        databases.on_changed(self._on_commit)

    def topology(self) -> Topology:
        """Returns the topology. The same cached object is returned until the topology changes."""
        return self._topology[None]

    def topology_or_none(self) -> Topology | None:
        """Returns the topology, or None while this node has no copy of the control group."""
        try:
            return self.topology()
        except DwError:
            return None

    def stored_settings(self) -> tuple[tuple[SettingRow, ...], SettingsHistory]:
        """Reads the settings and their history in one transaction, without caching."""
        return self._read(lambda reader: (read.topology(reader).settings, history(reader, GetSettingsHistory())))

    def bucket(self, name: str) -> BucketRow | None:
        return self._buckets[name]

    def bucket_setting[A](self, setting: Setting[A], bucket: str) -> A:
        """Returns a setting's effective value for the bucket, cached until any setting changes."""
        values: dict[str, A] = self._bucket_settings[bucket]
        if setting.name not in values:
            values[setting.name] = setting.effective_value(self.topology(), bucket=bucket)
        return values[setting.name]

    def documents(self, bucket: str) -> Mapping[str, bytes]:
        """Returns the bucket's configuration documents by kind, cached until the bucket changes."""
        return self._documents[bucket]

    def has_owned(self, user: str, bucket: BucketRow) -> bool:
        """Returns whether the user owns the bucket, or did until an admin changed its owner."""
        return user == bucket.owner or user in list_former_owners(self.documents(bucket.name))

    def replication(self, bucket: str) -> Replication:
        """Returns the bucket's replication settings. Raises VersionRefused for the settings of a later release."""
        return decode_replication(self.documents(bucket).get(REPLICATION, b""))

    def classification(self, bucket: str) -> Classification:
        """Returns the data classes of the bucket's objects. Raises Corrupt."""
        return self._classifications[bucket]

    def federation(self) -> Federation | None:
        """Returns the federation that this region belongs to, or None. It is cached until its config changes."""
        return self._federation[None]

    def region_name(self) -> str:
        """Returns this region's name in its federation, or else the `node.region` that operators chose, or ""."""
        if (federation := self.federation()) is not None:
            return federation.own.name
        return next((row.domain.region for row in self.topology().nodes if row.domain.region != DEFAULT_REGION), "")

    def store_name(self) -> str:
        """Returns the cluster's name and region, for people."""
        cluster = self.topology().cluster
        return format_store_name(cluster.name if cluster else "", self.region_name())

    def region_reports(self) -> bytes:
        """Returns the regions' encoded health reports for `dwd.regions.failover`, cached until they change."""
        return self._outlook.get(
            "", self._versions[Part.OUTLOOK], lambda: self._read(federation_config.read_region_health)
        )

    def shared_bucket_id(self, name: str) -> int:
        """Returns the bucket's federation-wide ID, or 0 if it is not shared with other regions."""
        return self._identities.get(
            name, self._versions[Part.BUCKETS], lambda: self._read(lambda reader: accounts.identity_of(reader, name))
        )

    def get_strong_config(self, bucket: str) -> Pact | None:
        """Returns the bucket's configuration for strong consistency across regions, if it has one."""
        federation = self.federation()
        if federation is None or not federation.charter.pacts:
            return None
        return federation.charter.find_strong_config(bucket, self.shared_bucket_id(bucket))

    def replicated_bucket_state(self, name: str, identity: int) -> Notes:
        """Reads the bucket's cross-region replicated state, without caching. It is empty for an unknown bucket."""
        return self._read(lambda reader: accounts.find(reader, AccountKind.BUCKET, name, identity)).notes

    def has_bucket_state(self, name: str, identity: int) -> bool:
        """Returns whether this region has replication state for the bucket.

        The state can exist even if the bucket was deleted, or another bucket has its name.
        """
        return bool(self.replicated_bucket_state(name, identity).seen)

    def find_undelete_write_id(self, name: str, identity: int) -> int:
        """Returns the ID of the replicated write that last undid a deletion of the bucket, or 0."""
        notes = self.replicated_bucket_state(name, identity)
        return max((note.dot for note in notes.kept if note.name == accounts.LIVE and note.dot != identity), default=0)

    def iter_unapplied_protections(self) -> Iterator[Account | None]:
        """Yields the replicated bucket protections and IAM entities that this region has not fully applied yet.

        Some items are None, and the caller must skip them.
        """
        yield from self._read(iam_regions.list_unapplied)
        for name in self._read(protections.list_protected_names):
            yield self._read(partial(protections.find_unapplied_account, name=name))

    def events(self, query: ListEvents) -> EventsAnswer:
        """Returns a page of the cluster's event history, without caching."""
        return self._read(lambda reader: events.list_events(reader, query))

    def buckets_with_document(self, kind: str) -> tuple[str, ...]:
        """Returns the names of the buckets that have a configuration document of this kind, in sorted order.

        The result is a new object after any change of one of these buckets.
        """
        if kind not in self._holders:
            self._holders[kind] = self._select_buckets(
                partial(documents.buckets_with_document, kind=kind),
                lambda reader, name: kind in _read_documents(reader, name),
            )
        return self._holders[kind].get().get(True, ())

    async def iter_buckets_mentioning(
        self, kinds: Container[str], texts: Iterable[str], *, after: str = ""
    ) -> AsyncIterator[str]:
        """Yields, in name order, the buckets with a document of these kinds that has one of the texts.

        A text must not adjoin a letter or digit, and the case of ASCII letters is ignored. It pauses between pages.
        """
        for names in self._search.iter_pages(kinds, texts, after):
            for name in names:
                yield name
            await asyncio.sleep(0)

    def buckets_by_policy(self) -> Mapping[Policy, tuple[str, ...]]:
        """Returns the sorted names of the buckets with each storage policy. The policies lack the survival goal."""
        return self._by_policy.get()

    def has_bucket(self, name: str) -> bool:
        """Returns whether the bucket exists. Unlike `bucket`, it needs no read after other buckets have changed."""
        return any(has_member(names, name) for names in self.buckets_by_policy().values())

    def count_buckets(self) -> int:
        return sum(map(len, self.buckets_by_policy().values()))

    def quota(self, holder: Holder, name: str) -> Quota:
        """Returns a bucket's or user's quota in this region, or NO_QUOTA."""
        return self._quotas.get(
            f"{holder} {name}",
            self._versions[Part.QUOTAS],
            lambda: self._read(lambda reader: quotas.read_quota(reader, holder, name)),
        )

    def federal_quota(self, holder: Holder, name: str) -> Quota:
        """Returns a bucket's or user's quota over all regions, or NO_QUOTA."""
        return self._federal_quotas.get(
            f"{holder} {name}",
            self._versions[Part.ACCOUNTS],
            lambda: self._read(lambda reader: quotas.read_federation_quota(reader, holder, name)),
        )

    def document(self, bucket: str, kind: str) -> BucketDocument | None:
        """Returns one of the bucket's configuration documents and when it changed, without caching."""
        rows = self._read(lambda reader: documents.documents(reader, bucket)).documents
        return next((row for row in rows if row.kind == kind), None)

    def log_index(self) -> int:
        """Returns the applied log index. Unlike `MetaClient.position`, it works in gateway workers too."""
        return int((self._read(lambda reader: reader.row("SELECT log_index FROM position")) or (0,))[0])

    def buckets(self, owner: str = "") -> tuple[BucketRow, ...]:
        """Returns all buckets, or those of one owner, sorted by name. It blocks, so prefer `iter_buckets`."""
        return tuple(row for page in self.bucket_pages(owner) for row in page)

    async def iter_buckets(self, owner: str = "", *, after: str = "") -> AsyncIterator[BucketRow]:
        """Yields the buckets in name order, and lets the event loop run other tasks after every few."""
        for page in self.iter_bucket_pages(owner, after=after, limit=BUCKETS_A_TURN):
            for row in page:
                yield row
            await asyncio.sleep(0)

    def bucket_pages(self, owner: str = "") -> Iterator[tuple[BucketRow, ...]]:
        """Yields all buckets, or those of one owner, in the largest pages."""
        return self.iter_bucket_pages(owner)

    def iter_bucket_pages(
        self, owner: str = "", *, after: str = "", limit: int = read.PAGE_MAX
    ) -> Iterator[tuple[BucketRow, ...]]:
        """Yields the buckets in pages, so that the caller can yield to the event loop between them."""
        more = True
        while more:
            page = self.read_bucket_page(owner, after=after, limit=limit)
            after, more = page.buckets[-1].name if page.buckets else "", page.more
            yield page.buckets

    def read_bucket_page(self, owner: str, *, after: str, limit: int) -> BucketsAnswer:
        """Returns a page of all buckets, or of one owner's. A full-size first page is cached until a bucket changes."""
        if not after and limit >= read.PAGE_MAX:
            return self._first_buckets[owner]
        return self._read(partial(read.buckets, query=ListBuckets(owner=owner, after=after, limit=limit)))

    def deleting_buckets(self) -> tuple[BucketRow, ...]:
        """Returns the buckets that are being deleted, sorted by name."""
        rows = filter(None, map(self.bucket, self._deleting.get().get(True, ())))
        return tuple(row for row in rows if row.state is BucketState.DELETING)

    def named_key(self, name: str) -> NamedKeyRow | None:
        return self.named_keys().get(name)

    def named_keys(self) -> Mapping[str, NamedKeyRow]:
        version = self._versions[Part.BUCKETS]
        if self._named_keys is None or self._named_keys[0] != version:
            self._named_keys = (version, {row.name: row for row in self._read(keys.named_keys)})
        return self._named_keys[1]

    def find_key_account(self, name: str) -> Account:
        """Returns the cross-region replication state of a named encryption key."""
        return self._read(partial(named_keys.find_account, name=name))

    def list_pending_key_accounts(self) -> list[Account]:
        return self._read(named_keys.list_pending)

    def operators(self) -> OperatorsAnswer:
        """Returns the operators. The same cached object is returned until an operator changes."""
        version = self._versions[Part.OPERATORS]
        if self._operators is None or self._operators[0] != version:
            self._operators = (version, self._read(operators.list_operators))
        return self._operators[1]

    def remote(self, name: str) -> RemoteRow | None:
        version = self._versions[Part.REMOTES]
        if self._remotes is None or self._remotes[0] != version:
            self._remotes = (version, {row.name: row for row in self._read(remotes.list_remotes).remotes})
        return self._remotes[1].get(name)

    def has_records(self, kind: str) -> bool:
        """Returns whether any record of this kind exists, so that an idle worker can skip its queries."""

        def load(reader: Reader) -> bool:
            return bool(records.list_records(reader, ListRecords(prefix=f"{kind}/", limit=1)).records)

        return self._record_kinds.get(kind, self.record_revision(kind), lambda: self._read(load))

    def records(self, prefix: str) -> tuple[RecordRow, ...]:
        """Returns the first page of records under `prefix`. The result is cached until a record of its kind changes."""
        load = partial(records.list_records, query=ListRecords(prefix=prefix))
        revision = self.record_revision(prefix) if "/" in prefix else self._versions[Part.RECORDS]
        return self._records.get(prefix, revision, lambda: self._read(load).records)

    async def iter_records(self, prefix: str) -> AsyncIterator[RecordRow]:
        """Yields all records under `prefix` without the cache, and lets the event loop run between small pages."""
        after, more = "", True
        while more:
            query = ListRecords(prefix=prefix, after=after, limit=ITEMS_PER_PAUSE)
            page = self._read(partial(records.list_records, query=query))
            for row in page.records:
                after = row.path
                yield row
            if more := page.more:
                await asyncio.sleep(0)

    def find_record(self, path: str) -> RecordRow | None:
        return self._single_records.get(path, self.record_revision(path), lambda: self.read_record(path))

    def read_record(self, path: str) -> RecordRow | None:
        """Reads a record without the cache, which is cleared only a moment after other reads can see a commit."""
        return self._read(partial(records.find_record, path=path))

    def read_last_record(self, prefix: str) -> RecordRow | None:
        return self._read(partial(records.find_last_record, prefix=prefix))

    def list_record_paths(self, prefix: str) -> list[str]:
        return self._read(partial(records.list_paths, prefix=prefix))

    def count_records(self, kind: str) -> int:
        return self._read(partial(records.count_records, kind=kind))

    def iter_unapplied_records(self) -> Iterator[Account | None]:
        """Yields for each replicated record its account if the local row lags behind, and otherwise None."""
        for path in self._read(record_accounts.list_paths):
            yield self._read(partial(record_accounts.find_unapplied, path=path))

    def user(self, name: str) -> UserRow | None:
        return self._users.get(
            name, self._versions[Part.USERS], lambda: self._read(lambda reader: read.user(reader, name))
        )

    def read_user_state(self, name: str) -> UserState | None:
        """Reads a user with their keys, attributes and quota in one transaction, without caching."""
        return self._read(partial(read_user_state, name=name))

    def iter_user_names(self) -> Iterator[str]:
        """Yields the names of all users in sorted order, reading a page at a time."""
        after = ""
        while names := self._read(partial(list_user_names, after=after)):
            yield from names
            after = names[-1]

    def list_users_with_login(self, login: str) -> list[str]:
        """Returns the users who last had this case-folded directory login. The first call after a change reads all."""
        users = self._logins.get("", self._versions[Part.USERS], lambda: self._read(iam.group_users_by_login))
        return users.get(login, [])

    def list_admin_users(self) -> list[str]:
        return self._read(read.list_admin_users)

    def access_key(self, access_key: str) -> AccessKeyAnswer:
        return self._keys.get(
            access_key,
            self._versions[Part.USERS],
            lambda: self._read(lambda reader: read.access_key(reader, access_key)),
        )

    def iam_attributes(self, kind: Entity, name: str) -> Attributes:
        """Returns an IAM entity's attributes, which are empty if the entity does not exist."""
        load = partial(iam.read_attributes, kind=kind, name=name)
        return self._iam.get(f"{kind:d}:{name}", self._versions[Part.USERS], lambda: self._read(load))

    def read_key_with_attributes(self, access_key: str) -> tuple[AccessKeyAnswer, Attributes, Attributes]:
        """Reads an access key, its attributes and its user's attributes in one transaction, without caching."""
        return self._read(partial(read.read_key_with_attributes, name=access_key))

    def was_access_key_replicated(self, access_key: str) -> bool:
        return self._read(partial(iam_regions.was_key_replicated, name=access_key))

    def list_key_accounts(self, prefix: str) -> list[Account]:
        return self._read(partial(iam_regions.list_key_accounts, prefix=prefix))

    def iam_names(self, kind: Entity, attribute: str = CREATED) -> list[str]:
        """Returns the names of the IAM entities of a kind that have the attribute, without caching."""
        return self._read(partial(iam.list_names, kind=kind, attribute=attribute))

    def list_users_with_attribute(self, *prefixes: str) -> list[str]:
        """Returns the users that have an IAM attribute with one of these prefixes, without caching."""
        lists = (self._read(partial(iam.list_with_prefix, prefix=prefix, only=Entity.USER)) for prefix in prefixes)
        return sorted({name for users in lists for _, name in users})

    def list_iam_holders(self, *prefixes: str) -> list[tuple[Entity, str]]:
        """Returns the IAM entities that have an attribute with one of these prefixes, without caching."""
        lists = (self._read(partial(iam.list_with_prefix, prefix=prefix)) for prefix in prefixes)
        return sorted({entity for entities in lists for entity in entities})

    def list_iam_page(self, kind: Entity, start: str, limit: int, path_prefix: str = "/") -> list[str]:
        """Returns the names of entities from `start` on, sorted without regard to case, and without caching."""
        return self._read(partial(iam.list_page, kind=kind, start=start, path_prefix=path_prefix, limit=limit))

    def iam_entities(self) -> list[str]:
        return self._read(iam.describe_entities)

    def summarize_users(self, after: str, limit: int) -> list[tuple[UserRow, str, str]]:
        """Returns a page of users with their directory logins and key IDs, without caching."""
        return self._read(partial(read.summarize_users, after=after, limit=limit))

    def user_keys(self, user: str) -> tuple[AccessKeyRow, ...]:
        """Returns a user's access keys, without caching."""
        return self._read(partial(read.access_keys, name=user)).keys

    def oldest_access_key(self) -> AccessKeyRow | None:
        """Returns the oldest enabled access key, without caching."""
        return self._read(read.oldest_access_key)

    def api_token(self, token: str) -> ApiTokenRow | None:
        return self._api_tokens.get(
            token,
            self._versions[Part.API_TOKENS],
            lambda: self._read(lambda reader: api_tokens.find_api_token(reader, token)).token,
        )

    def admin_credentials(self, limit: int) -> tuple[tuple[AccessKeyAnswer, ...], tuple[ApiTokenRow, ...]]:
        """Returns up to `limit` access keys and `limit` tokens of administrators, without caching."""
        return self._read(lambda reader: (read.admin_keys(reader, limit), api_tokens.admin_tokens(reader, limit)))

    def group_of(self, bucket: str, key: str) -> GroupId:
        """Returns the shard that owns (bucket, key). Raises Unavailable as `shard_ranges` does."""
        topology = self.topology()
        if self._starts is None or self._starts[0] is not topology:
            self._starts = (topology, [r.start for r in _require_ranges(topology)])
        return topology.shard_map.ranges[bisect_right(self._starts[1], shard_key(bucket, key)) - 1].group

    def shard_ranges(self) -> tuple[ShardRange, ...]:
        """Returns each shard's key range.

        Raises Unavailable if this replica has not yet applied the cluster's initialization. That can happen just after
        a restart.
        """
        return _require_ranges(self.topology())

    def live_jobs(self) -> tuple[JobRow, ...]:
        """Returns the unfinished jobs, oldest first. The same cached object is returned until a job changes."""
        return self._jobs[None]

    def restore_targets(self) -> RestoreTargets:
        """Returns the buckets that restores have left incomplete. The object changes with any job."""
        return self._restore_targets[None]

    def job(self, job: JobId) -> JobRow | None:
        return self._read(lambda reader: read.job(reader, job)).job

    def revision(self, parts: Iterable[Part]) -> int:
        """Returns a number that rises whenever one of these parts changes in this copy."""
        return sum(map(self._versions.__getitem__, parts))

    def list_changes(self, since: int | None) -> Changes:
        """Returns the buckets, users and keys that changed after the `position` of an earlier result.

        Call it before reading them. The result is incomplete for None, after a snapshot, after very many changes, and
        after any change in a gateway worker. It covers every change that `revision` has shown.
        """
        with self._prepared_lock:
            return self._journal.list_since(since)

    def record_revision(self, kind: str) -> int:
        """Returns a number that rises whenever a record of this kind may have changed. Call it before reading them."""
        with self._prepared_lock:
            return self._journal.count_record_changes(kind)

    def prepare[K: Hashable, A](
        self, parts: Iterable[Part], compute: Callable[[K], A], *, record_kinds: Iterable[str] = ()
    ) -> PreparedCache[K, A]:
        """Returns a mapping that calls `compute` once for each key, and again only after one of `parts` has changed.

        `parts` must cover everything that `compute` reads, except for the records of `record_kinds`. Unlike a watcher,
        the mapping is current as soon as the change is applied. The view keeps it forever, so create it once.
        """
        cache = PreparedCache(compute)
        with self._prepared_lock:
            self._prepared.append((frozenset(parts), frozenset(record_kinds), cache))
        return cache

    def watch(self, callback: Callable[[], None], parts: frozenset[Part]) -> Callable[[], None]:
        """Calls `callback` on the event loop after any of `parts` changes. Returns a function that unsubscribes.

        Several changes may result in a single call.
        """
        number = self._next_watcher
        self._next_watcher += 1
        self._watchers[number] = (parts, callback)

        def stop() -> None:
            self._watchers.pop(number, None)

        return stop

    def watch_throttled(self, callback: Callable[[], None], parts: frozenset[Part]) -> Callable[[], None]:
        """Like `watch`, for background work. A series of changes by clients causes only a few calls a second."""
        throttle = Throttle(callback, CLIENT_CHANGE_SECONDS)
        stops = (self.watch(callback, parts - _CLIENT_PARTS), self.watch(throttle.call, parts & _CLIENT_PARTS))

        def stop() -> None:
            for each in (*stops, throttle.cancel):
                each()

        return stop

    def _prepare_whole[A](self, part: Part, load: Callable[[Reader], A]) -> PreparedCache[None, A]:
        return self.prepare({part}, lambda _: self._read(load))

    def _select_buckets(
        self, list_all: Callable[[Reader], tuple[str, ...]], is_selected: Callable[[Reader, str], bool]
    ) -> BucketGroups[bool]:
        return BucketGroups[bool](
            self.list_changes,
            lambda: {True: self._read(list_all)},
            lambda name: self._read(lambda reader: is_selected(reader, name)) or None,
        )

    def _decode_classification(self, bucket: str) -> Classification:
        return decode_classification(self.documents(bucket).get(CLASSIFICATION, b""))

    def _read[A](self, work: Callable[[Reader], A]) -> A:
        return self._databases.readers(CONTROL_GROUP).run_in_transaction(work)

    def _on_commit(self, parts: frozenset[Part]) -> None:
        """Invalidates the caches and schedules the watchers. Runs on the group's thread after a commit.

        Caches are filled from each other, so all of them are emptied before any may keep a value again.
        """
        with self._prepared_lock:
            outdated = [cache for sources, kinds, cache in self._prepared if _is_affected(sources, kinds, parts)]
            for cache in outdated:
                cache.begin_change()
            if Part.BUCKETS in parts:
                outdated += self._by_bucket
                for cache in self._by_bucket:
                    cache.begin_change(parts.list_names(Subject.BUCKET) if isinstance(parts, Touched) else None)
            for part in parts:
                self._versions[part] += 1
            for cache in outdated:
                cache.end_change()
            self._journal.record(parts)
        if not self._loop.is_closed():
            self._loop.call_soon_threadsafe(self._schedule_notification, parts)

    def _schedule_notification(self, parts: frozenset[Part]) -> None:
        if not self._changed_parts:
            self._loop.call_soon(self._notify_watchers)
        self._changed_parts |= parts

    def _notify_watchers(self) -> None:
        changed = frozenset(self._changed_parts)
        self._changed_parts.clear()
        for parts, callback in list(self._watchers.values()):
            if parts & changed:
                callback()


def _is_affected(sources: frozenset[Part], record_kinds: frozenset[str], changed: frozenset[Part]) -> bool:
    """Returns whether a commit has changed one of these parts, or may have changed a record of one of these kinds."""
    if not sources.isdisjoint(changed):
        return True
    if not record_kinds or Part.RECORDS not in changed:
        return False
    return not (isinstance(changed, Touched) and record_kinds.isdisjoint(changed.list_names(Subject.RECORDS)))


def _read_federation(reader: Reader) -> Federation | None:
    return federation_config.decode_federation(federation_config.read_config_row(reader))


def _read_documents(reader: Reader, bucket: str) -> Mapping[str, bytes]:
    return {row.kind: row.document for row in documents.documents(reader, bucket).documents}


def _is_deleting(reader: Reader, bucket: str) -> bool:
    row = read.bucket(reader, bucket)
    return row is not None and row.state is BucketState.DELETING


def _require_ranges(topology: Topology) -> tuple[ShardRange, ...]:
    if not topology.shard_map.ranges:
        raise Unavailable("meta.no_shards", "this node has not loaded the shard map yet")
    return topology.shard_map.ranges
