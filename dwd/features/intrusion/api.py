"""Implements the Monitor service, through which operators see attacks, end lockouts and edit the allow-list."""

from collections.abc import Iterable, Sequence
from typing import Any

import grpc

from dwd.base.choices import parse_choice
from dwd.base.errors import Busy, DwError, InvalidArgument, NotFound
from dwd.base.formats.audit.records import Record
from dwd.base.units import DAY_SECONDS
from dwd.features.context import FeatureContext
from dwd.features.intrusion.core.cidr import format_cidr, parse_cidr
from dwd.features.intrusion.core.detectors import TABLE, Detector
from dwd.features.intrusion.core.lockouts import ALLOWANCES_MAX, OIDC_SUBJECT, Allowance, Lockout, Lockouts
from dwd.features.intrusion.rpc.reports import decode_report
from dwd.features.intrusion.store import IntrusionStore
from dwd.features.intrusion.wiring import intrusion_worker
from dwd.meta.core.control.lookup import node_name
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import monitor_pb2 as pb
from dwd.pb.admin.v1 import monitor_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]
EVENTS_DEFAULT = 100
EVENTS_MAX = 1_000
TARGET_CHARACTERS_MAX = 100
COMMENT_CHARACTERS_MAX = 200
_ACCOUNTS = ("user/", "token/", "operator/", OIDC_SUBJECT)
_TARGETS = "specify an address, a network such as 10.1.0.0/16, a key or token ID, or an account such as user/ann"


class MonitorServicer(monitor_pb2_grpc.MonitorServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context, self._worker = context, intrusion_worker(context)

    async def GetSecurityStatus(self, request: pb.GetSecurityStatusRequest, context: Context) -> pb.SecurityStatus:
        policy, leader = self._worker.policy, self._worker.leader()
        status = pb.SecurityStatus(
            watching=self._worker.intrusion.watching,
            judge=node_name(self._context.meta.view.topology(), leader) if leader else "",
            detectors=(
                pb.DetectorSetting(
                    name=detector,
                    counts=row.counts,
                    limit=policy.limits.get(detector, 0),
                    seconds=row.seconds,
                    answer=policy.answers[detector],
                )
                for detector, row in TABLE.items()
            ),
            lockouts=len(self._list_active_lockouts()),
            allowances=len(self._list_allowances()),
        )
        if not policy.watching:
            status.why_not = "the setting security.monitor is off"
        elif not status.watching:
            status.why_not = "at least one node runs a release without attack detection"
        else:
            try:
                status.failing.extend(_encode_failures(await self._worker.list_failing_addresses(ask=True)))
            except DwError as error:
                status.why_not = error.message
        return status

    async def ListSecurityEvents(
        self, request: pb.ListSecurityEventsRequest, context: Context
    ) -> pb.ListSecurityEventsReply:
        records, more = await self._worker.findings.list_recent(
            since_ms=max(0, self._context.clock.unix_ms() - 1000 * (request.seconds or DAY_SECONDS)),
            detector=parse_detector(request.detector) if request.detector else None,
            limit=min(request.limit or EVENTS_DEFAULT, EVENTS_MAX),
        )
        return pb.ListSecurityEventsReply(events=map(_encode_event, records), more=more)

    async def ListLockouts(self, request: pb.ListLockoutsRequest, context: Context) -> pb.LockoutsReply:
        return self._build_lockouts_reply(self._list_active_lockouts())

    async def Unlock(self, request: pb.UnlockRequest, context: Context) -> pb.LockoutsReply:
        store, now_ms = self._worker.store, self._context.clock.unix_ms()
        return self._build_lockouts_reply(await unlock(store, request.target, now_ms))

    async def ListAllowances(self, request: pb.ListAllowancesRequest, context: Context) -> pb.ListAllowancesReply:
        return pb.ListAllowancesReply(allowances=map(_encode_allowance, self._list_allowances()))

    async def AddAllowance(self, request: pb.AddAllowanceRequest, context: Context) -> pb.Allowance:
        now_ms = self._context.clock.unix_ms()
        allowance = await add_allowance(
            self._worker.store,
            request.target,
            detectors=request.detectors,
            until_ms=request.seconds and now_ms + 1000 * request.seconds,
            comment=request.comment,
            author=str(peer_of(context)),
            now_ms=now_ms,
        )
        return _encode_allowance(allowance)

    async def RemoveAllowance(self, request: pb.RemoveAllowanceRequest, context: Context) -> pb.Allowance:
        return _encode_allowance(await remove_allowance(self._worker.store, request.target))

    async def ReportRequests(self, request: pb.ReportRequestsRequest, context: Context) -> pb.ReportRequestsReply:
        """Queues another node's activity report for analysis on this node, the leader."""
        self._worker.receive(decode_report(request))
        return pb.ReportRequestsReply()

    async def TellFailing(self, request: pb.TellFailingRequest, context: Context) -> pb.TellFailingReply:
        """Returns the addresses with the most failed sign-ins, as counted on this node. It does not ask the leader."""
        return pb.TellFailingReply(failing=_encode_failures(await self._worker.list_failing_addresses(ask=False)))

    def _list_active_lockouts(self) -> list[Lockout]:
        return Lockouts(self._worker.store.lockouts()).list_active(self._context.clock.unix_ms())

    def _list_allowances(self) -> list[Allowance]:
        return [entry for entry in self._worker.store.allowances() if entry.is_active(self._context.clock.unix_ms())]

    def _build_lockouts_reply(self, lockouts: Iterable[Lockout]) -> pb.LockoutsReply:
        messages = map(_encode_lockout, sorted(lockouts, key=lambda lockout: lockout.since_ms))
        return pb.LockoutsReply(lockouts=messages, now_unix_ms=self._context.clock.unix_ms())


def _encode_failures(counts: Iterable[tuple[str, int]]) -> list[pb.FailingAddress]:
    return [pb.FailingAddress(address=address, failures=failures) for address, failures in counts]


def _encode_event(record: Record) -> pb.SecurityEvent:
    event = record.act
    return pb.SecurityEvent(
        sequence=record.sequence,
        unix_ms=event.at_ms,
        detector=event.code,
        subject=event.target,
        seen=event.detail,
        answer=event.after.partition(" ")[0],
        account=event.user,
        credential=event.credential,
        address=event.address,
        bucket=event.bucket,
    )


def _encode_lockout(lockout: Lockout) -> pb.Lockout:
    return pb.Lockout(
        account=lockout.subject.who,
        credential=lockout.subject.credential,
        place=lockout.subject.place,
        answer=lockout.answer,
        detector=lockout.detector,
        since_unix_ms=lockout.since_ms,
        until_unix_ms=lockout.until_ms,
        strikes=lockout.strikes,
    )


def _encode_allowance(allowance: Allowance) -> pb.Allowance:
    return pb.Allowance(
        target=allowance.target,
        detectors=allowance.detectors,
        until_unix_ms=allowance.until_ms,
        comment=allowance.comment,
        author=allowance.author,
    )


async def unlock(store: IntrusionStore, target: str, now_ms: int) -> list[Lockout]:
    """Ends and returns the lockouts that match `target`. Raises NotFound.

    Earlier lockouts of the target are forgotten too, so they do not lengthen its next lockout.
    """
    target = _normalize_target(target)
    matching = [lockout for lockout in await store.read_lockouts_with_quorum() if lockout.subject.matches(target)]
    if not (ended := [lockout for lockout in matching if now_ms < lockout.until_ms]):
        hint = f"see `dwctl security lockouts`; {_TARGETS}"
        raise NotFound("security.no_lockout", f"{target} has no active lockout", hint=hint)
    await store.write({lockout.subject.name: None for lockout in matching}, {})
    return ended


async def add_allowance(
    store: IntrusionStore,
    target: str,
    *,
    detectors: Sequence[str],
    until_ms: int,
    comment: str,
    author: str,
    now_ms: int,
) -> Allowance:
    """Adds the target to the allow-list. Raises InvalidArgument, Busy.

    An entry that is in force keeps its detectors and its end, unless new ones are given.
    """
    target = _normalize_target(target)
    if not (parse_cidr(target) or target.startswith(_ACCOUNTS) or store.credential(target)):
        raise InvalidArgument(
            "security.target", f"{target} is not an address, an active account or an active key", hint=_TARGETS
        )
    if not 0 < len(comment) <= COMMENT_CHARACTERS_MAX or not comment.isprintable():
        hint = f"state the reason in one line of at most {COMMENT_CHARACTERS_MAX} characters"
        raise InvalidArgument("security.comment", "an allow-list entry requires a comment", hint=hint)
    chosen = tuple(dict.fromkeys(map(parse_detector, detectors)))
    listed = [record for records in store.allow_lists async for record in records.each()]
    if sum(record.value.is_active(now_ms) for record in listed if record.name != target) >= ALLOWANCES_MAX:
        hint = "remove an entry, or specify a network instead of individual addresses"
        raise Busy("security.allowances", f"the allow-list is limited to {ALLOWANCES_MAX} entries", hint=hint)
    if old := next((each.value for each in listed if each.name == target and each.value.is_active(now_ms)), None):
        chosen, until_ms = chosen or old.detectors, until_ms or old.until_ms
    allowance = Allowance(target=target, detectors=chosen, until_ms=until_ms, comment=comment, author=author)
    for record in listed:
        records = store.allow_list_for(record.value)
        moves = record.name == target and records is not store.allow_list_for(allowance)
        if moves or (record.name != target and not record.value.is_active(now_ms)):
            _ = await records.remove(record.name, expected=record.revision)
    _ = await store.allow_list_for(allowance).put(target, allowance)
    return allowance


async def remove_allowance(store: IntrusionStore, target: str) -> Allowance:
    """Takes the target off the allow-list. Raises NotFound."""
    target = _normalize_target(target)
    entries = [record.value for records in store.allow_lists if (record := await records.find(target)) is not None]
    if not entries:
        hint = "see `dwctl security allow list`"
        raise NotFound("security.not_allowed", f"{target} is not on the allow-list", hint=hint)
    for entry in entries:
        _ = await store.allow_list_for(entry).remove(target)
    return entries[0]


def parse_detector(name: str) -> Detector:
    """Parses a detector's name. Raises InvalidArgument."""
    return parse_choice(Detector, name, "detector", "security.detector")


def _normalize_target(target: str) -> str:
    if not 0 < len(target) <= TARGET_CHARACTERS_MAX or not target.isprintable():
        raise InvalidArgument("security.target", "the target is empty, too long or not printable", hint=_TARGETS)
    return format_cidr(place) if (place := parse_cidr(target)) else target
