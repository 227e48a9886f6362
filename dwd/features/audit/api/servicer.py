"""The Audit service, with its messages and filters. `dwd.features.audit.retention` does the work."""

import asyncio
import ipaddress
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import aclosing
from dataclasses import replace
from typing import Any

import grpc

from dwd.api.admin.filters import make_filter_error, make_unknown_word_error, parse_bucket_filter, parse_caller_filter
from dwd.api.admin.reservations import require_unreserved
from dwd.api.admin.tokens import list_tokens
from dwd.api.plugins.registry import METHODS
from dwd.api.rest.blobs.table import ENDPOINTS
from dwd.api.s3.core.routing import Operation
from dwd.base.choices import parse_choice
from dwd.base.errors import DwError, InvalidArgument, InvariantViolation
from dwd.base.formats.audit.coverage import list_omitted_regions
from dwd.base.formats.audit.events import TEXT_FIELDS, Kind, Outcome, split_event
from dwd.base.ids import hex_id
from dwd.base.remarks import sanitize_remark
from dwd.base.units import MIB, UNIX_MS_MAX
from dwd.base.work import Work
from dwd.features.audit.api.restart import restart_audit_log
from dwd.features.audit.recording.core.queries import MATCHED, Page, Query
from dwd.features.audit.recording.quota import read_space_shortages
from dwd.features.audit.retention.anchors.ports import AnchorKind, AnchorRow
from dwd.features.audit.retention.anchors.reservations import reserve_anchor
from dwd.features.audit.retention.anchors.wiring import anchors_of
from dwd.features.audit.retention.archive import ArchiveState
from dwd.features.audit.retention.exports import Form, describe_missing_start, export
from dwd.features.audit.retention.full_log import PAGE_RECORDS, FullLog
from dwd.features.audit.retention.proofs import build_inclusion_proof
from dwd.features.audit.retention.segments import PIECE_RECORDS
from dwd.features.audit.retention.wiring import retention_context
from dwd.features.audit.spools import describe_spooled_events
from dwd.features.context import FeatureContext
from dwd.meta.core.control.iam.entities import is_ldap_user
from dwd.net.middleware.current import record_audit_change
from dwd.net.middleware.request import Interface
from dwd.net.rpc.guard import peer_of
from dwd.objects.iam.directory import SIGN_ON_PREFIX
from dwd.objects.iam.logins import read_login, resolve_user
from dwd.pb.admin.v1 import audit_pb2 as pb
from dwd.pb.admin.v1 import audit_pb2_grpc
from dwd.runtime.turns import run_in_steps

Context = grpc.aio.ServicerContext[Any, Any]
LIST_DEFAULT = 100
FOLLOW_SECONDS = 0.5
ROOTS_A_MESSAGE = 1_000
REASON_CHARACTERS_MAX = 500
PAGE_BYTES_MAX = MIB
OWN_ACTIONS = frozenset(
    f"{source}:{name}"
    for source, names in {
        "audit": "ActsLost ActsMayBeLost ReplicaWrong SealedRecordsLost SegmentExpired TrailRestarted",
        "compliance": "AccessExpired DataDisposed ProtectionEnded SelfTest StateChanged StateConfirmed",
        "console": "SignIn SignOut CreateLink CreateOwnKey RevokeOwnKey RevokeOwnLink ShowCredentials",
        "iam": "Trace",
        "kubernetes": "InvitePod",
        "ldap": "Sync",
        "node": "RecoverIdentity RestoreMetadata SetKeyFromVariables",
        "postgres": "SignIn",
        "security": "Finding",
        "siem": "SinkRewound SinkSkipped Test",
        "sql": "HeadObjects ListBuckets ListFiles ListObjects ListObjectVersions Query ReadFile ReadTags",
        "sts": "AssumeRole AssumeRoleWithWebIdentity",
    }.items()
    for name in names.split()
)
"""The audited actions that are not API operations."""


class AuditServicer(audit_pb2_grpc.AuditServicer):
    """Serves the audit log. FollowAudit and ExportAudit end their streams if the caller's role is revoked.

    An anchor is an external service that attests the log's Merkle roots.
    """

    def __init__(self, context: FeatureContext) -> None:
        self._context, self._retention = context, retention_context(context)
        self._history, self._anchors = self._retention.history, anchors_of(context)
        self._filters = AuditFilters(self._history, _list_audited_operations(), self._parse_caller)

    async def QueryAudit(self, request: pb.QueryAuditRequest, context: Context) -> pb.AuditPage:
        query = await self._resolve(parse_audit_filter(request.filter, newest_first=request.newest_first))
        limit = min(_require_non_negative(request.limit, "limit") or LIST_DEFAULT, PAGE_RECORDS)
        head, stale = await self._history.head()
        page = await self._history.query(query, cursor=_require_non_negative(request.cursor, "cursor"), limit=limit)
        reply = await self._describe_page(page)
        reply.newest, reply.stale = head.last, stale
        reply.omitted_regions.extend(self._list_omitted_regions())
        return reply

    async def FollowAudit(self, request: pb.FollowAuditRequest, context: Context) -> AsyncIterator[pb.AuditPage]:
        query = await self._resolve(parse_audit_filter(request.filter))
        cursor, peer = _require_non_negative(request.cursor, "cursor") or 1, peer_of(context)
        while True:
            _ = self._context.role_of(peer)
            newest = (await self._history.reader.head()).last
            if cursor > newest:
                await asyncio.sleep(FOLLOW_SECONDS)
                continue
            reply = await self._describe_page(await self._history.query(query, cursor=cursor))
            cursor = reply.cursor or max(newest, reply.records[-1].sequence if reply.records else 0) + 1
            reply.cursor, reply.newest = cursor, newest
            reply.omitted_regions.extend(self._list_omitted_regions())
            yield reply

    async def ExportAudit(self, request: pb.ExportAuditRequest, context: Context) -> AsyncIterator[pb.AuditPiece]:
        form, peer = parse_choice(Form, request.format or Form.JSONL, "format", "audit.word"), peer_of(context)
        query = await self._resolve(parse_audit_filter(request.filter))
        gaps = await describe_spooled_events(self._context.survival.assessor.survey, query.until_ms)
        gaps += await describe_missing_start(self._history, query)
        async with aclosing(export(self._history, query, form)) as pieces:
            async for piece in pieces:
                _ = self._context.role_of(peer)
                *earlier, last = range(0, len(piece.data) or 1, PAGE_BYTES_MAX)
                for offset in earlier:
                    yield pb.AuditPiece(data=piece.data[offset : offset + PAGE_BYTES_MAX])
                yield pb.AuditPiece(
                    data=piece.data[last:],
                    records=piece.records,
                    done=piece.done,
                    total=piece.total,
                    stale=piece.stale,
                    gaps=gaps,
                    omitted_regions=self._list_omitted_regions(),
                )

    async def ProveRecord(self, request: pb.ProveRecordRequest, context: Context) -> pb.RecordProof:
        return pb.RecordProof(
            proof=(
                await build_inclusion_proof(self._history, _require_non_negative(request.sequence, "sequence"))
            ).decode()
        )

    async def GetAuditStatus(self, request: pb.GetAuditStatusRequest, context: Context) -> pb.AuditStatus:
        return await self._build_status(self._retention.archive.state())

    async def SealAudit(self, request: pb.SealAuditRequest, context: Context) -> pb.SealAuditReply:
        reader = self._history.reader
        if not _require_non_negative(request.through, "through"):
            await reader.root_now()
        rooted = (await reader.head(fresh=True)).rooted
        through = min(request.through or rooted, rooted)
        sealed = await self._retention.archiver.archive_segment(through) if through else 0
        return pb.SealAuditReply(through=through, sealed=sealed, bucket=self._retention.archive.state().bucket)

    async def HoldAudit(self, request: pb.HoldAuditRequest, context: Context) -> pb.AuditStatus:
        reason = sanitize_remark(request.reason, "audit.reason", most=REASON_CHARACTERS_MAX)
        state = await self._retention.archive.set_hold(reason)
        self._context.workers.wake(self._retention.archiver.name)
        return await self._build_status(state)

    async def RotateAuditKey(self, request: pb.RotateAuditKeyRequest, context: Context) -> pb.AuditStatus:
        reader = self._history.reader
        await reader.rotate_key()
        record_audit_change("public_key", reader.former_keys()[-1].public.hex(), (await reader.public_key()).hex())
        return await self._build_status(self._retention.archive.state())

    async def RestartAudit(self, request: pb.RestartAuditRequest, context: Context) -> pb.AuditStatus:
        reason = sanitize_remark(request.reason, "audit.reason", most=REASON_CHARACTERS_MAX, required=True)
        await restart_audit_log(self._context, reason, str(peer_of(context)))
        self._context.workers.wake(self._retention.archiver.name)
        return await self._build_status(self._retention.archive.state())

    async def AddAnchor(self, request: pb.AddAnchorRequest, context: Context) -> pb.AuditAnchor:
        kind = parse_choice(AnchorKind, request.kind, "anchor kind", "audit.word")
        row = AnchorRow(kind=kind, place=request.place, authority=request.authority)
        if kind is AnchorKind.REMOTE:
            await require_unreserved(self._context, reserve_anchor(row.place, self._context.cluster), row.place)
        return anchor_message(request.name, await self._anchors.add(request.name, row))

    async def RemoveAnchor(self, request: pb.RemoveAnchorRequest, context: Context) -> pb.RemoveAnchorReply:
        await self._anchors.remove(request.name)
        return pb.RemoveAnchorReply()

    async def ReadAnchors(self, request: pb.ReadAnchorsRequest, context: Context) -> AsyncIterator[pb.AnchoredRoots]:
        for anchor in await self._anchors.rows():
            reply = pb.AnchoredRoots(anchor=anchor.name)
            try:
                async with aclosing(self._anchors.list_anchored_roots(anchor)) as roots:
                    async for number, digest in roots:
                        reply.roots.append(f"{number}-{digest.hex()}")
                        if len(reply.roots) == ROOTS_A_MESSAGE:
                            yield reply
                            reply = pb.AnchoredRoots(anchor=anchor.name)
            except InvariantViolation:
                raise
            except DwError as error:
                reply.error = error.message
            yield reply

    async def _resolve(self, given: Query) -> Query:
        """Normalizes the filters. A login also selects the tokens with which that person has been an operator."""
        query = await self._filters.normalize(given)
        if query.user == given.user or not is_ldap_user(user := query.user.removeprefix("user/")):
            return query
        tokens = (row for row in await list_tokens(self._context) if row.created_by == SIGN_ON_PREFIX + user)
        return replace(query, aliases=frozenset(f"token/{row.token}" for row in tokens))

    def _parse_caller(self, text: str) -> str:
        """Accepts a directory login in the place of a user's name. Alone, it must not also be an operator's name."""
        view, name = self._context.meta.view, text.strip().removeprefix("user/")
        is_operator = any(row.name == text.strip() for row in view.operators().operators)
        user = name if is_operator else resolve_user(view, name, with_former=True)
        return parse_caller_filter(text) if user == name else f"user/{user}"

    async def _describe_page(self, page: Page) -> pb.AuditPage:
        reply = await run_in_steps(build_page_message(page))
        for record in reply.records:
            kind, _, user = record.user.partition("/")
            if kind == "token" and (token := self._context.meta.view.api_token(user)):
                kind, user = "user", token.created_by.removeprefix(SIGN_ON_PREFIX)
            if kind == "user" and is_ldap_user(user):
                record.login = read_login(self._context.meta.view, user)
        return reply

    def _list_omitted_regions(self) -> list[str]:
        return list_omitted_regions(self._context.meta.view.federation())

    async def _build_status(self, state: ArchiveState) -> pb.AuditStatus:
        (head, stale), years = await self._history.head(), self._retention.archive.retention_years()
        short = read_space_shortages(self._context.meta, self._context.clock)
        return pb.AuditStatus(
            public_key=(await self._history.reader.public_key()).hex(),
            newest=head.last,
            oldest_hot=head.first,
            roots=head.roots,
            rooted=head.rooted,
            sealed=state.sealed,
            bucket=state.bucket,
            retention_years=years,
            hold=state.hold,
            relocking=bool(state.bucket) and (state.relock_after is not None or state.years < years),
            anchors=(anchor_message(anchor.name, anchor.value) for anchor in self._anchors.list_cached_anchors()),
            stale=stale,
            former_keys=(
                pb.FormerAuditKey(public_key=key.public.hex(), retired_unix_ms=key.retired_ms)
                for key in self._history.reader.former_keys()
            ),
            shortages=(f"on {name}, {shortage.reason}" for name, shortage in short.items()),
        )


def _require_non_negative(number: int, name: str) -> int:
    if number < 0:
        raise InvalidArgument("audit.negative", f"the {name} cannot be negative", hint="specify 0 or more")
    return number


def _list_audited_operations() -> list[str]:
    return [*(f"s3:{entry.value}" for entry in Operation), *(f"rest:{entry.operation.name}" for entry in ENDPOINTS)]


def parse_audit_filter(wanted: pb.AuditFilter, *, newest_first: bool = False) -> Query:
    """Converts an API filter to a query.

    Raises InvalidArgument for an invalid value, so that a typo does not look like an empty result.
    """
    since, until = wanted.since_unix_ms, wanted.until_unix_ms
    if not 0 <= since < (until or UNIX_MS_MAX) <= UNIX_MS_MAX:
        raise InvalidArgument(
            "audit.period", "the time range is empty", hint="specify a start time after 1970 and before the end time"
        )
    texts = {name: getattr(wanted, name) for name in (*MATCHED, "target_prefix")}
    if wanted.kind:
        texts["kind"] = parse_choice(Kind, wanted.kind, "kind", "audit.word").value
    if wanted.outcome:
        texts["outcome"] = parse_choice(Outcome, wanted.outcome, "outcome", "audit.word").value
    return Query(since_ms=since, until_ms=until, newest_first=newest_first, **texts)


def build_page_message(page: Page) -> Work[pb.AuditPage]:
    """Converts a page of records to an API message. If not all records fit, the cursor points to the next record."""
    reply, size = pb.AuditPage(cursor=page.cursor), 0
    for count, record in enumerate(page.records, start=1):
        if size > PAGE_BYTES_MAX:
            reply.cursor = record.sequence
            break
        size += len(record.body)
        unix_ms, texts = split_event(record.body)
        named = dict(zip(TEXT_FIELDS, texts, strict=True))
        reply.records.add(
            sequence=record.sequence, unix_ms=unix_ms, node=hex_id(record.node), hash=record.hash.hex(), **named
        )
        if count % PIECE_RECORDS == 0:
            yield
    return reply


def anchor_message(name: str, row: AnchorRow) -> pb.AuditAnchor:
    return pb.AuditAnchor(
        name=name, kind=row.kind, place=row.place, root=row.anchored, anchored_unix_ms=row.anchored_ms, error=row.error
    )


class AuditFilters:
    """Corrects or rejects audit log filters that cannot match anything.

    An invalid-looking value is accepted unchanged if a record of the queried period contains it. Such records exist
    because a failed request can use any name, and another release may record other actions.

    `operations` are the actions of S3 and REST, like "s3:GetObject".
    """

    def __init__(
        self, history: FullLog, operations: Iterable[str], parse_caller: Callable[[str], str] = parse_caller_filter
    ) -> None:
        self._history, self._parse_caller = history, parse_caller
        methods = (f"admin:{method.rpartition('/')[2]}" for method in METHODS)
        self._actions = sorted({*operations, *methods, *OWN_ACTIONS, *(f"{door}:UseKey" for door in Interface)})

    async def normalize(self, query: Query) -> Query:
        """Returns the query with its values spelled as in the records. Raises InvalidArgument."""
        corrected: dict[str, Any] = {}
        readers = {
            "user": self._parse_caller,
            "action": self._parse_action,
            "address": _parse_address,
            "bucket": parse_bucket_filter,
        }
        for field, read in readers.items():
            if not (text := getattr(query, field)):
                continue
            try:
                if (normalized := read(text)) != text and not await self._is_recorded(query, field):
                    corrected[field] = normalized
            except InvalidArgument:
                if not await self._is_recorded(query, field):
                    raise
        return replace(query, **corrected)

    async def _is_recorded(self, query: Query, field: str) -> bool:
        """Returns whether a record in the query's period matches the filter on `field`. Checks the newest page only."""
        only = {field: getattr(query, field)}
        wanted = Query(since_ms=query.since_ms, until_ms=query.until_ms, newest_first=True, **only)
        return bool((await self._history.query(wanted, limit=1)).records)

    def _parse_action(self, text: str) -> str:
        word = text.strip().lower()
        matches = [action for action in self._actions if word in {action.lower(), action.lower().partition(":")[2]}]
        if len(matches) > 1:
            raise make_filter_error(f"action {text!r} is ambiguous", f"specify {' or '.join(matches)}")
        if not matches:
            raise make_unknown_word_error(
                "action", text, self._actions, "specify an action such as s3:GetObject or admin:CreateUser"
            )
        return matches[0]


def _parse_address(text: str) -> str:
    try:
        return str(ipaddress.ip_address(text.strip(" []")))
    except ValueError:
        raise make_filter_error(
            f"{text[:64]!r} is not a valid IP address", "specify a single address, without a port or prefix length"
        ) from None
