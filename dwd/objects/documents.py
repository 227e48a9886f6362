"""Reads and writes a bucket's configuration, such as its versioning, CORS and lifecycle settings.

Each setting is one document, and its `kind` says which setting it is. The documents are stored in the control group,
which is the Raft group for cluster-wide state.
"""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from hashlib import sha256

from dwd.base import gates
from dwd.base.errors import Conflict, Corrupt, InvalidArgument
from dwd.base.formats.audit.events import TEXT_BYTES_MAX
from dwd.base.formats.classification import CLASSIFICATION
from dwd.base.ids import CONTROL_GROUP, stamp_ms
from dwd.base.notifications import KIND as NOTIFICATION
from dwd.base.notifications import decode_rules
from dwd.base.redaction import redact_text
from dwd.base.replication import REPLICATION
from dwd.base.seen import ANYTHING, require_seen
from dwd.base.strong_buckets import strong_unsupported_error
from dwd.base.versions import Versioning
from dwd.base.writers import UNKNOWN, Writer
from dwd.meta.core.command_versions import TOO_EARLY
from dwd.meta.core.control.commands import HistoryUpdate
from dwd.meta.core.control.documents import ENABLED, OBJECT_LOCK, RULES, SUSPENDED, VERSIONING
from dwd.meta.core.control.queries import GetBucketDocuments
from dwd.net.middleware.current import attempt_audit_change, guard_change, has_current_request
from dwd.net.middleware.guard import DocumentChange, ReplicationChange
from dwd.objects.access.actions import Action
from dwd.objects.attribution import identify_writer
from dwd.objects.authorisation import authorize_bucket
from dwd.objects.context import Context, upgrade_pending_error
from dwd.objects.core.encryption_options import ENCRYPTION_OPTIONS
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.objects.setting_history import build_history_update, record_setting_change
from dwd.objects.strong_settings import find_incompatible_setting
from dwd.objects.values import Caller

MIGRATION = "migration"
"""The document kind that records the progress of `dwctl migrate` on a bucket. Only the admin API exposes it."""
FENCED = frozenset({VERSIONING, OBJECT_LOCK, RULES, CLASSIFICATION, NOTIFICATION})
"""The document kinds that affect object writes.

A change to such a document is acknowledged only once every shard rejects writes that are based on the old document.
"""


READS = {
    VERSIONING: Action.GET_BUCKET_VERSIONING,
    OBJECT_LOCK: Action.GET_BUCKET_OBJECT_LOCK_CONFIGURATION,
    RULES: Action.GET_BUCKET_POLICY,
    REPLICATION: Action.GET_REPLICATION_CONFIGURATION,
    ENCRYPTION_OPTIONS: Action.GET_ENCRYPTION_CONFIGURATION,
    "cors": Action.GET_BUCKET_CORS,
    "lifecycle": Action.GET_LIFECYCLE_CONFIGURATION,
    "logging": Action.GET_BUCKET_LOGGING,
    MIGRATION: Action.GET_BUCKET_TAGGING,
    "notification": Action.GET_BUCKET_NOTIFICATION,
    "tagging": Action.GET_BUCKET_TAGGING,
    "website": Action.GET_BUCKET_WEBSITE,
}
"""The permission needed to read each kind of document."""
WRITES = {
    VERSIONING: Action.PUT_BUCKET_VERSIONING,
    OBJECT_LOCK: Action.PUT_BUCKET_OBJECT_LOCK_CONFIGURATION,
    RULES: Action.PUT_BUCKET_POLICY,
    REPLICATION: Action.PUT_REPLICATION_CONFIGURATION,
    "cors": Action.PUT_BUCKET_CORS,
    "lifecycle": Action.PUT_LIFECYCLE_CONFIGURATION,
    "logging": Action.PUT_BUCKET_LOGGING,
    MIGRATION: Action.PUT_BUCKET_TAGGING,
    "notification": Action.PUT_BUCKET_NOTIFICATION,
    "tagging": Action.PUT_BUCKET_TAGGING,
    "website": Action.PUT_BUCKET_WEBSITE,
}
_REMOVALS = {**WRITES, "website": Action.DELETE_BUCKET_WEBSITE}


async def get_document(context: Context, caller: Caller, bucket: str, kind: str, *, deadline: float) -> bytes:
    """Checks access and reads the document from the control group. Returns empty bytes if there is none."""
    row = await authorize_bucket(context, caller, READS[kind], bucket, deadline=deadline)
    return await read_document(context, row.name, kind, deadline=deadline)


async def read_document(context: Context, bucket: str, kind: str, *, deadline: float) -> bytes:
    """Reads the document from the control group, without an access check."""
    return (await context.meta.read_documents(bucket, deadline=deadline)).get(kind, b"")


async def read_document_time(context: Context, bucket: str, kind: str, *, deadline: float) -> int:
    """Returns when the document was stored, in Unix milliseconds, or 0. There is no access check."""
    answer = await context.meta.read(GetBucketDocuments(bucket=bucket), deadline=deadline)
    return next((stamp_ms(row.changed) for row in answer.documents if row.kind == kind), 0)


def cached_document(context: Context, bucket: str, kind: str) -> bytes:
    """Reads the document from this node's replica of the control group. Raises Unavailable without a replica."""
    return context.meta.view.documents(bucket).get(kind, b"")


async def set_document(
    context: Context,
    caller: Caller,
    bucket: str,
    kind: str,
    document: bytes,
    *,
    replaces: bytes | None = None,
    deadline: float,
) -> None:
    """Checks access and stores the document. An empty document removes the setting."""
    row = await authorize_bucket(context, caller, (WRITES if document else _REMOVALS)[kind], bucket, deadline=deadline)
    if kind == NOTIFICATION and document and stands_in_for_minio(context.meta.view):
        await _require_known_targets(context, row.name, document, deadline=deadline)
    writer = UNKNOWN if kind == MIGRATION else identify_writer(caller)
    await store_document(context, row.name, kind, document, replaces=replaces, writer=writer, deadline=deadline)


async def store_document(
    context: Context,
    bucket: str,
    kind: str,
    document: bytes,
    *,
    replaces: bytes | None = None,
    seen: str = ANYTHING,
    writer: Writer = UNKNOWN,
    deadline: float,
) -> None:
    """Like `commit_document`, and then waits until this node no longer serves clients by the former document."""
    await commit_document(
        context, bucket, kind, document, replaces=replaces, seen=seen, writer=writer, deadline=deadline
    )
    await context.meta.freshness.refresh_or_expire()


async def commit_document(
    context: Context,
    bucket: str,
    kind: str,
    document: bytes,
    *,
    replaces: bytes | None = None,
    seen: str = ANYTHING,
    writer: Writer = UNKNOWN,
    deadline: float,
) -> None:
    """Stores the document without an access check. It succeeds even if this node's view of the control group lags.

    Raises Conflict meta.document_changed if another document is stored than `replaces` or `seen` states.
    """
    federation, pact = context.meta.view.federation(), context.meta.view.get_strong_config(bucket)
    if federation and pact and (setting := find_incompatible_setting(federation.charter, pact, {kind: document})):
        raise strong_unsupported_error(bucket, setting)
    must_read_previous = replaces is None and (has_current_request() or writer != UNKNOWN or seen != ANYTHING)
    while True:  # until the deadline; the record must name the document that this change has really replaced
        stored = await context.meta.read_documents(bucket, deadline=deadline)
        if must_read_previous:
            replaces = stored.get(kind, b"")
            if replaces != document:
                require_seen(replaces, seen, f"the {kind} of bucket {bucket}")
        history = _build_history(context, stored, kind, replaces, document, writer)
        try:
            async with _guard_and_audit(bucket, kind, replaces, document):
                await context.meta.set_bucket_document(
                    bucket, kind, document, fenced=kind in FENCED, replaces=replaces, history=history, deadline=deadline
                )
            break
        except Conflict as error:
            if error.code == TOO_EARLY:  # a shard is upgraded shortly after the control group
                raise upgrade_pending_error() from error
            if not (must_read_previous or history) or error.code != "meta.document_changed":
                raise
    if replaces is not None and writer != UNKNOWN and history is None:
        await record_setting_change(context, bucket, kind, replaces, document, writer, deadline=deadline)


@asynccontextmanager
async def _guard_and_audit(bucket: str, kind: str, before: bytes | None, after: bytes) -> AsyncIterator[None]:
    """Encloses the commit of a document. `before` is None outside of a request."""
    change = (
        ReplicationChange(bucket=bucket, before=before or b"", after=after)
        if kind == REPLICATION
        else DocumentChange(bucket=bucket, kind=kind, before=before or b"", after=after)
    )
    async with guard_change(change):
        with attempt_audit_change(kind, _format_for_audit(kind, before or b""), _format_for_audit(kind, after)):
            yield


def _build_history(
    context: Context, stored: Mapping[str, bytes], kind: str, before: bytes | None, after: bytes, writer: Writer
) -> HistoryUpdate | None:
    """Returns the history for the command that replaces `before`, or None if that command cannot carry one."""
    is_supported = context.meta.version(CONTROL_GROUP) >= gates.COMBINED_BUCKET_COMMANDS
    if is_supported and before is not None and before == stored.get(kind, b""):
        with suppress(Corrupt):  # a damaged history must not keep a policy from being changed
            return build_history_update(context, stored, kind, before, after, writer)
    return None


async def _require_known_targets(context: Context, bucket: str, rules: bytes, *, deadline: float) -> None:
    """Refuses a new rule whose remote does not exist. Stored rules pass, so that they can be removed one by one."""
    await context.meta.refresh_view(deadline=deadline)
    stored = decode_rules(cached_document(context, bucket, NOTIFICATION))
    for name in (rule.webhook.partition("/")[0] for rule in decode_rules(rules) if rule not in stored):
        if (remote := context.meta.view.remote(name)) is None or not remote.endpoint:
            raise InvalidArgument(
                "s3.invalid_argument",
                f"A specified destination ARN does not exist: there is no webhook target {name}. "
                f"Define it with MINIO_NOTIFY_WEBHOOK_* or `dwctl remote add {name}`.",
            )


def _format_for_audit(kind: str, document: bytes) -> str:
    """Formats a document for the audit log, as redacted text or as a digest.

    Long documents get a digest. So do notification rules, because a webhook's path may be its secret.
    """
    if document and (kind == NOTIFICATION or len(document) > TEXT_BYTES_MAX):
        return f"sha256:{sha256(document).hexdigest()}"
    return redact_text(document.decode(errors="backslashreplace"))[0]


async def set_versioning(
    context: Context, caller: Caller, bucket: str, versioning: Versioning, *, deadline: float
) -> None:
    """Enables or suspends versioning. Raises InvalidArgument for OFF, and Conflict if the change is refused."""
    if versioning is Versioning.OFF:
        raise InvalidArgument("objects.versioning", "once enabled, versioning can be suspended but not turned off")
    status = ENABLED if versioning is Versioning.ENABLED else SUSPENDED
    await set_document(context, caller, bucket, VERSIONING, status, deadline=deadline)
