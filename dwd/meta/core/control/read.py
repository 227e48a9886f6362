"""Answers the queries of the control group, the Raft group for cluster-wide state, from its SQLite tables."""

from dataclasses import replace
from typing import LiteralString

from dwd.base.errors import VersionRefused
from dwd.base.ids import ClusterId, DeviceId, JobId, LayoutEpoch, NodeId, Stamp
from dwd.base.policy import Criticality, Tier
from dwd.base.settings.cluster_name import CLUSTER_NAME
from dwd.base.versions import Versioning
from dwd.meta.core.control import api_tokens, authorities, documents, keys, operators, queries, remotes, reshardings
from dwd.meta.core.control.events import read as events
from dwd.meta.core.control.events.commands import GetEvent, ListEvents
from dwd.meta.core.control.iam import table as iam
from dwd.meta.core.control.iam.entities import DIGEST_KEY_PREFIX, LDAP_LOGIN, STS_USER, Attributes, Entity
from dwd.meta.core.control.job_rows import OVER, JobRow, JobState, decode_arguments, decode_plan
from dwd.meta.core.control.queries import JobAnswer, JobsAnswer, ListJobs
from dwd.meta.core.control.records import table as records
from dwd.meta.core.control.records.commands import ListRecords
from dwd.meta.core.control.replication import apply as shared
from dwd.meta.core.control.replication.commands import FederationQuery
from dwd.meta.core.control.rows import (
    AccessKeyRow,
    AtRest,
    BucketRow,
    BucketState,
    ClusterRow,
    DeviceRow,
    DeviceState,
    Domain,
    Encryption,
    JoinTokenRow,
    LayoutRow,
    Liveness,
    NodeAddresses,
    NodeRow,
    NodeStanding,
    RemovedNodeRow,
    SettingRow,
    StagedLayoutRow,
    Standing,
    UserRow,
)
from dwd.meta.core.control.settings import table as settings
from dwd.meta.core.control.settings.commands import GetSettingsHistory
from dwd.meta.core.control.slo_counters import table
from dwd.meta.core.control.slo_counters.commands import ListTallies, SumTallies
from dwd.meta.core.query import Query
from dwd.meta.core.tx import Reader, Row

PAGE_MAX = 1_000
JOBS_PAGE_MAX = 100
_SELECT_JOBS = (
    "SELECT job, kind, arguments, plan, plan_hash, state, step, done, total, blocker, cursor, result, error_code,"
    " error, runner, epoch, lease_until, attempts, asked_by, created, updated FROM jobs"
)


def run_query(reader: Reader, query: Query[object]) -> object:  # noqa: C901, PLR0911, PLR0912 - a table
    """Runs a query. Raises VersionRefused if the control group does not support it."""
    match query:
        case queries.GetTopology():
            return topology(reader)
        case GetSettingsHistory():
            return settings.history(reader, query)
        case queries.GetBucket():
            return queries.BucketAnswer(bucket=bucket(reader, query.name))
        case queries.ListBuckets():
            return buckets(reader, query)
        case queries.GetBucketDocuments():
            return documents.documents(reader, query.bucket)
        case queries.ListNamedKeys():
            return queries.NamedKeysAnswer(keys=keys.named_keys(reader))
        case queries.ListBoxes():
            return keys.list_secrets(reader, query)
        case queries.GetUser():
            return queries.UserAnswer(user=user(reader, query.name))
        case queries.ListUsers():
            return users(reader, query)
        case queries.GetAccessKey():
            return access_key(reader, query.access_key)
        case queries.ListAccessKeys():
            return access_keys(reader, query.user)
        case queries.ListOperators():
            return operators.list_operators(reader)
        case queries.GetApiToken():
            return api_tokens.find_api_token(reader, query.token)
        case queries.ListApiTokens():
            return api_tokens.list_api_tokens(reader, query)
        case queries.ListRemotes():
            return remotes.list_remotes(reader)
        case SumTallies() | ListTallies():
            return table.run_query(reader, query)
        case ListRecords():
            return records.list_records(reader, query)
        case ListEvents() | GetEvent():
            return events.run_query(reader, query)
        case queries.GetJoinToken():
            return read_join_token(reader, query.token)
        case queries.GetJob():
            return job(reader, query.job)
        case queries.ListJobs():
            return jobs(reader, query)
        case _ if isinstance(query, FederationQuery):
            return shared.run_query(reader, query)
        case _:
            raise VersionRefused(
                "meta.query_unknown", f"the control group does not support the query {type(query).__name__}"
            )


def topology(reader: Reader) -> queries.Topology:
    stored = queries.Topology(
        cluster=cluster(reader),
        nodes=tuple(_decode_node(row) for row in reader.rows("SELECT * FROM nodes ORDER BY node")),
        devices=tuple(_decode_device(row) for row in reader.rows("SELECT * FROM devices ORDER BY device")),
        layouts=tuple(
            LayoutRow(epoch=LayoutEpoch(e), layout=layout, applied=Stamp(applied), retired=bool(retired))
            for e, layout, applied, retired in reader.rows(
                "SELECT epoch, layout, applied, retired FROM layouts ORDER BY epoch"
            )
        ),
        shard_map=reshardings.shard_map(reader),
        settings=tuple(
            SettingRow(name=name, value=value, changed=Stamp(changed))
            for name, value, changed in reader.rows("SELECT name, value, changed FROM settings ORDER BY name")
        ),
        removed=tuple(
            RemovedNodeRow(node=NodeId(node), name=name, removed=Stamp(removed))
            for node, name, removed in reader.rows("SELECT node, name, removed FROM removed_nodes ORDER BY node")
        ),
        staged_layout=_read_staged_layout(reader),
        authority_rows=authorities.list_authorities(reader),
    )
    if stored.cluster is not None and (name := CLUSTER_NAME.effective_value(stored)):
        return replace(stored, cluster=replace(stored.cluster, name=name))
    return stored


def _read_staged_layout(reader: Reader) -> StagedLayoutRow | None:
    row = reader.row("SELECT epoch, layout, staged FROM staged_layout")
    return None if row is None else StagedLayoutRow(epoch=LayoutEpoch(row[0]), layout=row[1], staged=Stamp(row[2]))


def cluster(reader: Reader) -> ClusterRow | None:
    row = reader.row(
        "SELECT cluster, name, authority_certificate, sealed_authority_key, keyring_version, created FROM cluster"
    )
    if row is None:
        return None
    return ClusterRow(
        cluster=ClusterId(row[0]),
        name=row[1],
        authority_certificate=row[2],
        sealed_authority_key=row[3],
        keyring_version=row[4],
        created=Stamp(row[5]),
    )


def _decode_node(row: Row) -> NodeRow:
    return NodeRow(
        node=NodeId(row[0]),
        name=row[1],
        addresses=NodeAddresses(grpc=row[2], s3=row[3], admin=row[4]),
        domain=Domain(region=row[5], zone=row[6], rack=row[7]),
        sealing_key=row[8],
        sealed_keyring=row[9],
        liveness=Liveness(row[10]),
        liveness_since=Stamp(row[11]),
        joined=Stamp(row[12]),
        version_newest=row[13],
        standing=NodeStanding(row[14]),
        standing_since=Stamp(row[15]),
    )


def _decode_device(row: Row) -> DeviceRow:
    state = DeviceState(row[4])
    return DeviceRow(
        device=DeviceId(row[0]),
        node=NodeId(row[1]),
        weight=row[2],
        capacity_bytes=row[3],
        state=DeviceState.DRAINING if row[9] and state is DeviceState.ACTIVE else state,
        state_since=Stamp(row[5]),
        reason=row[6],
        rack=row[7],
        zone=row[8],
        draining=bool(row[9]),
    )


_BUCKETS = (
    "SELECT name, owner, profile, state, epoch, created, compression, encryption, named_key, sealed_key,"
    " tier, criticality, allow_fallback, {} FROM buckets"
)
_DOCUMENT_COLUMN = "(SELECT {} FROM bucket_documents WHERE bucket = name AND kind = '{}')"
_PLAIN_BUCKETS = _BUCKETS.format("NULL, NULL, NULL")
_BUCKETS_WITH_DOCUMENTS = _BUCKETS.format(
    ", ".join(
        (
            _DOCUMENT_COLUMN.format("document", documents.VERSIONING),
            _DOCUMENT_COLUMN.format("document", documents.OBJECT_LOCK),
            _DOCUMENT_COLUMN.format("changed", documents.RULES),
        )
    )
)
_VERSIONING = {None: Versioning.OFF, documents.ENABLED: Versioning.ENABLED, documents.SUSPENDED: Versioning.SUSPENDED}


def _bucket_select_sql(reader: Reader) -> LiteralString:
    """Returns the SELECT statement for buckets that fits the control group's current schema version."""
    return _BUCKETS_WITH_DOCUMENTS if documents.is_supported(reader) else _PLAIN_BUCKETS


def _decode_bucket(row: Row) -> BucketRow:
    return BucketRow(
        name=row[0],
        owner=row[1],
        profile=row[2],
        state=BucketState(row[3]),
        epoch=row[4],
        created=Stamp(row[5]),
        at_rest=AtRest(compression=row[6], encryption=Encryption(row[7]), named_key=row[8]),
        sealed_key=row[9],
        tier=Tier(row[10]),
        criticality=Criticality(row[11]),
        allow_fallback=bool(row[12]),
        versioning=_VERSIONING[row[13]],
        object_lock=row[14] or b"",
        rules=Stamp(row[15] or 0),
    )


def bucket(reader: Reader, name: str) -> BucketRow | None:
    row = reader.row(_bucket_select_sql(reader) + " WHERE name = ?", (name,))
    return None if row is None else _decode_bucket(row)


def list_deleting_buckets(reader: Reader) -> tuple[BucketRow, ...]:
    """Returns the buckets that are being deleted. There are few of them, so the result is not paged."""
    rows = reader.rows(
        _bucket_select_sql(reader) + " WHERE state = ? ORDER BY name",
        (BucketState.DELETING,),
    )
    return tuple(_decode_bucket(row) for row in rows)


def buckets(reader: Reader, query: queries.ListBuckets) -> queries.BucketsAnswer:
    limit = max(1, min(query.limit, PAGE_MAX))
    owned = "owner = ?2" if query.owner else "?2 = ''"
    statement = f"{_bucket_select_sql(reader)} WHERE name > ?1 AND {owned} ORDER BY name LIMIT ?3"
    rows = list(reader.rows(statement, (query.after, query.owner, limit + 1)))
    return queries.BucketsAnswer(buckets=tuple(_decode_bucket(row) for row in rows[:limit]), more=len(rows) > limit)


def _decode_user(row: Row) -> UserRow:
    return UserRow(name=row[0], admin=bool(row[1]), standing=Standing(row[2]), created=Stamp(row[3]))


def user(reader: Reader, name: str) -> UserRow | None:
    row = reader.row("SELECT name, admin, standing, created FROM users WHERE name = ?", (name,))
    return None if row is None else _decode_user(row)


def list_admin_users(reader: Reader) -> list[str]:
    return [name for (name,) in reader.rows("SELECT name FROM users WHERE admin ORDER BY 1")]


def users(reader: Reader, query: queries.ListUsers) -> queries.UsersAnswer:
    limit = max(1, min(query.limit, PAGE_MAX))
    rows = list(
        reader.rows(
            "SELECT name, admin, standing, created FROM users WHERE name > ? ORDER BY name LIMIT ?",
            (query.after, limit + 1),
        )
    )
    return queries.UsersAnswer(users=tuple(_decode_user(row) for row in rows[:limit]), more=len(rows) > limit)


def summarize_users(reader: Reader, after: str, limit: int) -> list[tuple[UserRow, str, str]]:
    """Returns a page of users, each with their directory login and their key IDs, which are separated by spaces."""
    statement = (
        "SELECT name, admin, standing, created,"
        " (SELECT group_concat(access_key, ' ') FROM access_keys WHERE user = users.name)"
        " FROM users WHERE name > ? ORDER BY name LIMIT ?"
    )
    rows, logins = list(reader.rows(statement, (after, limit))), dict[str, str]()
    if rows and iam.is_supported(reader):
        statement = "SELECT name, value FROM iam WHERE kind = ? AND name > ? AND name <= ? AND attribute = ?"
        logins = {row[0]: row[1] for row in reader.rows(statement, (Entity.USER, after, rows[-1][0], LDAP_LOGIN))}
    return [(_decode_user(row[:4]), logins.get(row[0], ""), row[4] or "") for row in rows]


_KEY = "SELECT access_key, user, sealed_secret, standing, created FROM access_keys"


def _decode_access_key(row: Row) -> AccessKeyRow:
    return AccessKeyRow(
        access_key=row[0], user=row[1], sealed_secret=row[2], standing=Standing(row[3]), created=Stamp(row[4])
    )


def access_key(reader: Reader, key: str) -> queries.AccessKeyAnswer:
    row = reader.row(_KEY + " WHERE access_key = ?", (key,))
    if row is None:
        return queries.AccessKeyAnswer(key=None, user=None)
    return queries.AccessKeyAnswer(key=_decode_access_key(row), user=user(reader, row[1]))


def access_keys(reader: Reader, name: str) -> queries.AccessKeysAnswer:
    rows = reader.rows(_KEY + " WHERE user = ? ORDER BY created, access_key", (name,))
    keys = (_decode_access_key(row) for row in rows if not row[0].startswith(DIGEST_KEY_PREFIX))
    return queries.AccessKeysAnswer(keys=tuple(keys))


def read_key_with_attributes(reader: Reader, name: str) -> tuple[queries.AccessKeyAnswer, Attributes, Attributes]:
    key_and_user = access_key(reader, name)
    user_attributes = iam.read_attributes(reader, Entity.USER, key_and_user.key.user) if key_and_user.key else {}
    return key_and_user, iam.read_attributes(reader, Entity.KEY, name), user_attributes


def oldest_access_key(reader: Reader) -> AccessKeyRow | None:
    row = reader.row(_KEY + " WHERE standing = ? AND user != ? ORDER BY created LIMIT 1", (Standing.ENABLED, STS_USER))
    return None if row is None else _decode_access_key(row)


def admin_keys(reader: Reader, limit: int) -> tuple[queries.AccessKeyAnswer, ...]:
    """Returns the enabled access keys of enabled administrators, those of the oldest users first."""
    rows = reader.rows(
        "SELECT access_key FROM users JOIN access_keys ON user = name WHERE admin AND users.standing = ?1"
        " AND access_keys.standing = ?1 ORDER BY users.created LIMIT ?2",
        (Standing.ENABLED, limit),
    )
    return tuple(access_key(reader, row[0]) for row in list(rows))


def read_join_token(reader: Reader, token: str) -> queries.JoinTokenAnswer:
    row = reader.row("SELECT token, digest, expires_unix_ms, used_by FROM join_tokens WHERE token = ?", (token,))
    if row is None:
        return queries.JoinTokenAnswer(token=None)
    token_row = JoinTokenRow(
        token=row[0], digest=row[1], expires_unix_ms=row[2], used_by=None if row[3] is None else NodeId(row[3])
    )
    return queries.JoinTokenAnswer(token=token_row)


def job(reader: Reader, wanted: JobId) -> JobAnswer:
    row = reader.row(_SELECT_JOBS + " WHERE job = ?", (wanted,))
    return JobAnswer(job=None if row is None else _decode_job(row))


def jobs(reader: Reader, query: ListJobs) -> JobsAnswer:
    limit = max(1, min(query.limit, JOBS_PAGE_MAX))
    rows = list(
        reader.rows(
            _SELECT_JOBS
            + " WHERE (?1 = 0 OR job < ?1) AND (?2 OR state NOT IN (?3, ?4, ?5)) AND (?6 = '' OR kind = ?6)"
            " ORDER BY job DESC LIMIT ?7",
            (query.before, int(query.over), *OVER, query.kind, limit + 1),
        )
    )
    return JobsAnswer(jobs=tuple(_decode_job(row) for row in rows[:limit]), more=len(rows) > limit)


def live_jobs(reader: Reader) -> tuple[JobRow, ...]:
    """Returns the unfinished jobs, oldest first."""
    rows = reader.rows(_SELECT_JOBS + " WHERE state NOT IN (?, ?, ?) ORDER BY job", OVER)
    return tuple(_decode_job(row) for row in rows)


def _decode_job(row: Row) -> JobRow:
    return JobRow(
        job=JobId(row[0]),
        kind=row[1],
        arguments=decode_arguments(row[2]),
        plan=decode_plan(row[3]),
        plan_hash=row[4],
        state=JobState(row[5]),
        step=row[6],
        done=row[7],
        total=row[8],
        blocker=row[9],
        cursor=row[10],
        result=row[11],
        error_code=row[12],
        error=row[13],
        runner=NodeId(row[14]),
        epoch=row[15],
        lease_until=row[16],
        attempts=row[17],
        asked_by=row[18],
        created=Stamp(row[19]),
        updated=Stamp(row[20]),
    )
