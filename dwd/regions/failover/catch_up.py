"""Keeps clients away from a region that was out of service, until it has caught up with the other regions.

`dwd.regions.failover.presence` records that the region has returned. The leader of the control Raft group then asks the
other regions what they have yet to send, and stores what `dwd.regions.failover.core.returns` decides. Every node
answers /health/region from that record.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from typing import ClassVar

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.regions import Federation, Region
from dwd.base.units import format_duration
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.records import retry_on_conflict
from dwd.regions.accounts.sender import AccountSender
from dwd.regions.failover.core import returns
from dwd.regions.failover.core.fallback import Fallback
from dwd.regions.failover.core.return_text import describe_return, explain_early_end
from dwd.regions.failover.core.returns import Count, PeerAnswer, Phase, Return, ReturnStatus, Source
from dwd.regions.failover.presence import GAP_SECONDS, RECORD, Presence
from dwd.regions.failover.write_gate import WriteGate
from dwd.regions.membership.ports import Ask, Audience, Links
from dwd.runtime.clock import read_boot_seconds
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.observability import metrics
from dwd.runtime.worker import Progress

ANSWER_SECONDS = 3.0
UNDECIDED_SECONDS_MAX = 30.0
"""How long a node waits for a stored decision while no region takes clients. A full disk can prevent that decision."""
NOT_SERVING = "failover.node_not_serving"

_BEHIND = metrics.gauge(
    "dwd.region.behind",
    "1 while this region has not caught up since it was out of service",
    "{region}",
    labels=("region",),
    needed_by=metrics.Audience.ON_CALL,
)


@frozen
class AskReturnStatus(Ask[ReturnStatus]):
    """Asks a region whether it takes clients."""

    audience: ClassVar[Audience] = Audience.STALE
    node_errors: ClassVar[tuple[str, ...]] = (NOT_SERVING,)


class CatchUp:
    """The `Worker` that follows this region's return to service. It does nothing until `is_open` is set."""

    name = "failover.catch_up"
    idle_seconds = 1.0

    def __init__(
        self, *, meta: MetaClient, links: Links, gate: WriteGate, accounts: AccountSender, clock: Clock
    ) -> None:
        self._meta, self._links, self._gate, self._accounts, self._clock = meta, links, gate, accounts, clock
        self.presence = Presence(meta, clock)
        self.is_open: Callable[[Federation], Awaitable[bool]] | None = None
        """Returns whether the federation sends clients to this region. It is None on a node without /health/region."""
        self._unserved_since: float | None = None
        """Since when this node has turned clients away although no other region takes them."""
        self._fallback = Fallback(GAP_SECONDS)
        links.serve(AskReturnStatus, self._report_status)

    def why_diverted(self, federation: Federation) -> str:
        """Returns why this region should not get clients yet, or an empty string."""
        if not self._is_held_back(federation) or self._is_overdue():
            return ""
        return self.describe(federation) or "this node is checking whether its region was out of service"

    def note_ready(self, federation: Federation, *, is_isolated: bool) -> None:
        """Notes that this node is ready. Call it every second or sooner."""
        is_held_back = bool(self.why_diverted(federation))
        self._fallback.note_ready(read_boot_seconds(), is_held_back=is_held_back, is_isolated=is_isolated)

    def why_no_fallback(self, federation: Federation) -> str:
        """Returns why this node should not get clients even if no other region takes them, or an empty string."""
        return "" if self._fallback.may_serve(read_boot_seconds()) else self.why_diverted(federation)

    def describe(self, federation: Federation) -> str:
        """Returns what this region lacks since its return, or an empty string if it is current."""
        if not self.presence.list_awaited(federation):
            return ""
        return describe_return(self.presence.read_local().latest, federation, self._clock.unix_ms())

    def summarize(self, federation: Federation) -> tuple[bool, str]:
        """Returns whether the whole region turns clients away, and `describe`."""
        text = self.describe(federation)
        return bool(text) and self.presence.read_local().latest.phase is Phase.CATCHING_UP, text

    async def override(self, federation: Federation) -> bool:
        """Lets the region take clients until its next outage. Returns False if it is current anyway."""

        async def try_override() -> bool:
            record = await self.presence.records.find(RECORD)
            if record is None or record.value.latest.phase is Phase.CURRENT:
                return False
            state = replace(record.value.latest, phase=Phase.OVERRIDDEN)
            event = self._build_event(record.value.latest, state, federation)
            await self.presence.records.put(
                RECORD, replace(record.value, latest=state), expected=record.revision, event=event
            )
            return True

        return bool(self.presence.list_awaited(federation)) and await retry_on_conflict(RECORD, try_override)

    def export_gauge(self) -> Callable[[], None]:
        """Exports the gauge, and returns the function that ends that."""
        return _BEHIND.watch(self._read_gauge)

    async def work(self) -> Progress:
        """Asks the other regions while this one is not current. The control group's leader stores the result."""
        federation = self._meta.view.federation()
        if federation is None or not self.presence.is_in_service():
            self._unserved_since = None
            return Progress.IDLE
        state, is_held_back = self.presence.read_local().latest, self._is_held_back(federation)
        decides = state.phase is not Phase.CURRENT and self._meta.leads(CONTROL_GROUP)
        peers = self.presence.list_awaited(federation) if decides or is_held_back else []
        answers: dict[int, PeerAnswer] = {}

        async def ask(peer: Region) -> None:
            answers[peer.number] = PeerAnswer(region=peer.number, status=await self._ask_status(peer))
            if decides and answers[peer.number].status is not None:
                answers[peer.number] = await self._add_count(answers[peer.number], state, federation, peer)

        if peers:
            await for_each_concurrent(peers, ask, at_once=len(peers))
        self._note_service_elsewhere([answer.status for answer in answers.values() if answer.status], is_held_back)
        if decides:
            await self._store_decision(state, [answers[peer.number] for peer in peers], federation)
        return Progress.IDLE

    def _is_held_back(self, federation: Federation) -> bool:
        if self.is_open is None or not self.presence.list_awaited(federation):
            return False
        return not self.presence.is_confirmed() or self.presence.read_local().latest.phase is Phase.CATCHING_UP

    def _is_overdue(self) -> bool:
        since = self._unserved_since
        is_late = since is not None and self._clock.monotonic() - since >= UNDECIDED_SECONDS_MAX
        return is_late and self.presence.is_in_service()

    def _note_service_elsewhere(self, statuses: list[ReturnStatus], is_held_back: bool) -> None:
        """Starts or stops the wait of `_is_overdue`. Like any stand-in, the node gives way only to a current region."""
        phases = {status.phase for status in statuses if status.takes_clients}
        if not is_held_back or Phase.CURRENT in phases or (phases and not self._is_overdue()):
            self._unserved_since = None
        elif self._unserved_since is None:
            self._unserved_since = self._clock.monotonic()

    async def _ask_status(self, peer: Region) -> ReturnStatus | None:
        """Returns None if the region does not answer."""
        deadline = self._clock.monotonic() + ANSWER_SECONDS
        try:
            return await self._links.ask(peer, AskReturnStatus(), deadline=deadline)
        except DwError as error:
            return ReturnStatus(is_open=False) if error.code == NOT_SERVING else None

    async def _add_count(self, answer: PeerAnswer, state: Return, federation: Federation, peer: Region) -> PeerAnswer:
        """Adds what the peer has yet to send. The answer stays without a count if that fails."""
        if (source := state.find_source(peer.number)).is_reached:
            return answer
        with suppress(DwError):
            answer = replace(answer, count=await self._count(source, federation, peer))
            if state.phase is Phase.STANDING_IN:
                own = await self._gate.fetch_status(
                    federation.charter, federation.own, peer, without_parked=True, without_accounts=True
                )
                answer = replace(answer, has_our_changes=own.arrears.age_ms <= returns.CLOSE_MS)
        return answer

    async def _count(self, source: Source, federation: Federation, peer: Region) -> Count:
        """Leaves out dead letters, which never arrive by waiting. Users, keys and buckets need to match only once."""
        last = source.count
        standing = await self._gate.fetch_status(
            federation.charter,
            peer,
            federation.own,
            mark=last.mark if last else 0,
            without_parked=True,
            without_accounts=True,
        )
        compares = last.accounts_differ if last else source.is_owed
        deadline = self._clock.monotonic() + ANSWER_SECONDS
        return Count(
            mark=standing.mark,
            arrears=standing.arrears,
            accounts_differ=compares and not await self._accounts.has_same_accounts(peer, deadline=deadline),
            bytes_per_second=standing.bytes_per_second,
        )

    async def _store_decision(self, before: Return, answers: list[PeerAnswer], federation: Federation) -> None:
        """Stores the next state, unless an override or another return has replaced the one that `answers` are for."""
        after = returns.advance(before, answers, own=federation.own.number, now_unix_ms=self._clock.unix_ms())
        if after == before or (record := await self.presence.records.find(RECORD)) is None:
            return
        if record.value.latest == before:
            event = self._build_event(before, after, federation)
            with suppress(Conflict):  # the next run decides again
                await self.presence.records.put(
                    RECORD, replace(record.value, latest=after), expected=record.revision, event=event
                )

    def _build_event(self, before: Return, after: Return, federation: Federation) -> RecordEvent | None:
        now = self._clock.unix_ms()
        if after.phase is before.phase:
            return None
        if text := describe_return(after, federation, now) or explain_early_end(after, federation):
            return RecordEvent(kind="region.behind", text=text, severity=Severity.WARNING)
        took = format_duration(max(0, now - after.began_unix_ms) / 1000)
        text = f"Region {federation.own.name} caught up {took} after it returned, apart from any dead letters"
        return RecordEvent(kind="region.current", text=text, severity=Severity.INFO)

    async def _report_status(self, _asker: Region, _request: AskReturnStatus) -> ReturnStatus:
        if self.is_open is None or not await self._can_speak_for_region():
            raise Unavailable(NOT_SERVING, "this node is not in service")
        state = self.presence.read_local().latest
        phase = Phase.STANDING_IN if self._is_overdue() else state.phase
        is_open = (federation := self._meta.view.federation()) is not None and await self.is_open(federation)
        return ReturnStatus(phase=phase, is_open=is_open, lacking=state.count_lacking())

    async def _can_speak_for_region(self) -> bool:
        """A node that takes no clients may be the only endpoint, so it answers as long as another node serves."""
        if self.presence.is_in_service():
            return self.presence.is_confirmed() or self._is_overdue()
        if self._meta.freshness.is_fresh() and len(self._meta.view.topology().nodes) > 1:
            with suppress(DwError):
                return await self.presence.is_served_by_another_node()
        return False

    def _read_gauge(self) -> metrics.Reading:
        """Leaves out a region that only waits for an answer while it takes clients, since RegionDown covers that."""
        if not self._meta.leads(CONTROL_GROUP) or (federation := self._meta.view.federation()) is None:
            return ()
        state = self.presence.read_local().latest
        is_behind = state.phase is Phase.CATCHING_UP or any(source.is_owed and source.count for source in state.sources)
        return [(int(is_behind), {"region": federation.own.name})]
