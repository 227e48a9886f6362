"""Reports each node's request counts to the leader of the control Raft group, which analyzes them for attacks.

Only the leader keeps the sliding windows, runs the detectors and decides on lockouts.

Invariants:
* a node that has served no requests sends no report;
* the leader writes to the control group only if its analysis changed something;
* a report is analyzed at most once.
"""

import math
import secrets
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError, OutcomeUnknown, Unavailable
from dwd.base.ids import CONTROL_GROUP, NodeId
from dwd.features.intrusion.core.activity import SECRET_BYTES, Report
from dwd.features.intrusion.core.analyzer import Analyzer
from dwd.features.intrusion.core.cidr import host_and_network_of
from dwd.features.intrusion.core.detections import Detection, Round
from dwd.features.intrusion.core.detectors import Action
from dwd.features.intrusion.core.lockout_trial import LockoutTrial
from dwd.features.intrusion.core.lockouts import Lockouts
from dwd.features.intrusion.core.settings import DEFAULTS, policy_of
from dwd.features.intrusion.detection_log import DetectionLog
from dwd.features.intrusion.lockout_filter import LockoutFilter
from dwd.features.intrusion.middleware import GUESSES, IntrusionMiddleware
from dwd.features.intrusion.store import IntrusionStore
from dwd.meta.client import MetaClient
from dwd.net.keys.keyring import Keyring
from dwd.net.middleware.request import Request
from dwd.runtime import changes
from dwd.runtime.observability.metrics import Audience, counter
from dwd.runtime.turns import run_in_steps
from dwd.runtime.worker import Progress

REPORTS_PER_SECOND = 20
"""The cluster-wide rate limit for non-urgent reports. Nodes of a larger cluster report less often."""
INBOX_ROWS_MAX = 5_000
FAILING_SHOWN = 10

_MISSED = counter(
    "dwd.security.missed",
    "Requests that attack detection did not count because its buffers were full",
    "{request}",
    needed_by=Audience.AUDITORS,
)


class Leaders(Protocol):
    """Sends reports to the leader (`tell`) and fetches its top failing addresses. Methods raise RPC errors."""

    async def tell(self, node: NodeId, report: Report) -> None:
        """Sends an activity report to the leader `node`."""
        ...

    async def failing(self, node: NodeId) -> list[tuple[str, int]]:
        """Fetches the addresses with the most failed sign-ins, and their counts, from the leader `node`."""
        ...


class IntrusionWorker:
    """The worker that reports this node's activity and, on the control group leader, analyzes all reports.

    `leader` returns the control group leader, or 0. Call `follow` whenever the control state changes.
    """

    name = "security.monitor"
    idle_seconds = 1.0

    def __init__(
        self,
        *,
        meta: MetaClient,
        leader: Callable[[], NodeId],
        leaders: Leaders,
        findings: DetectionLog,
        clock: Clock,
        keyring: Callable[[], Keyring] | None = None,
    ) -> None:
        self._meta, self.leader, self._leaders, self.findings, self._clock = meta, leader, leaders, findings, clock
        self.store, self.policy = IntrusionStore(meta, clock, keyring), DEFAULTS
        self._filter = LockoutFilter(self.store, self.policy, clock, self.store.list_children)
        self.intrusion = IntrusionMiddleware(self._filter, self.store, secrets.token_bytes(SECRET_BYTES))
        self.intrusion.on_canary = self._record_trial_failure
        self._analyzer: Analyzer | None = None
        self._inbox: list[Report] = []
        self._unsent: Report | None = None
        self._sent_at = -math.inf
        self._trials: dict[str, LockoutTrial] = {}

    def follow(self) -> None:
        """Reloads the policy and lockouts from this node's copy of the control group, if it has one."""
        with suppress(Unavailable):
            now_ms, topology = self._clock.unix_ms(), self._meta.view.topology()
            self.policy = policy_of(topology, (row.name for row in topology.settings))
            rehearsed = [lockout for trial in self._trials.values() for lockout in trial.lockouts.list_active(now_ms)]
            self._filter.update(self.policy, [*self.store.lockouts(), *rehearsed], self.store.allowances())
            self.intrusion.watching = self.policy.watching

    @property
    def quiet_seconds(self) -> float:
        """How long the worker may sleep while the cluster is idle.

        This is 0 if there is activity to report, and otherwise the time until the next lockout expires.
        """
        return 0.0 if self._unsent is not None or self.intrusion.activity else self._filter.seconds_to_expiry()

    async def work(self) -> Progress:
        """Drops expired lockouts, sends this node's activity report if it is due, and analyzes received reports."""
        if self._filter.has_expired_lockout():
            self.follow()
        activity = self.intrusion.activity
        if activity.missed:
            _MISSED.add(activity.missed)
            activity.missed = 0
        if self._unsent is None and activity and (activity.is_urgent() or self._is_due()):
            self._unsent, self._sent_at = activity.drain_report(), self._clock.monotonic()
        if self._unsent is not None:
            await self._send(self._unsent)
        if self._inbox:
            await self._analyze_inbox()
        return Progress.IDLE

    def receive(self, report: Report) -> None:
        """Queues a node's report for the next round. Raises Unavailable or Busy without queuing it."""
        self._require_leadership()
        if sum(len(queued.uses) + len(queued.failures) for queued in self._inbox) >= INBOX_ROWS_MAX:
            raise Busy("security.inbox_full", "attack detection has not processed the earlier reports yet")
        self._inbox.append(report)
        changes.notify()

    async def list_failing_addresses(self, *, ask: bool) -> list[tuple[str, int]]:
        """Returns the addresses with the most failed sign-ins. A follower queries the leader only if `ask` is set."""
        if ask and not self._meta.leads(CONTROL_GROUP) and (leader := self.leader()):
            return await self._leaders.failing(leader)
        self._require_leadership()
        return self._analyzer.top_failing_addresses(self._clock.unix_ms(), FAILING_SHOWN) if self._analyzer else []

    @contextmanager
    def simulate_lockouts(self, canary: str) -> Iterator[None]:
        """Simulates lockouts of the self-test's credential `canary` during the `with` block.

        Its failed sign-ins are analyzed at once, and the resulting lockout exists only in this node's memory.
        """
        self._trials[canary] = LockoutTrial(canary)
        try:
            yield
        finally:
            del self._trials[canary]
            self.follow()

    def _record_trial_failure(self, request: Request) -> None:
        if request.code in GUESSES and (trial := self._trials.get(request.credential)) is not None:
            trial.record_failure(host_and_network_of(request.address)[0], self.policy, self._clock.unix_ms())
            self.follow()

    def _is_due(self) -> bool:
        pause = len(self._meta.view.topology().nodes) // REPORTS_PER_SECOND
        return self._clock.monotonic() - self._sent_at >= pause

    async def _send(self, report: Report) -> None:
        """Sends a report, and keeps it for a retry only if it certainly did not arrive.

        A report that arrived twice would count each failed sign-in twice, and lock a key at half the configured limit.
        """
        self._unsent = None
        try:
            if self._meta.leads(CONTROL_GROUP) or not (leader := self.leader()):
                self.receive(report)
            else:
                self._analyzer = None
                await self._leaders.tell(leader, report)
        except Unavailable, Busy:
            self._unsent = report
        except OutcomeUnknown:
            return

    async def _analyze_inbox(self) -> None:
        reports, self._inbox = self._inbox, []
        analyzer = self._analyzer = self._analyzer or Analyzer()
        round_ = Round(
            now_ms=self._clock.unix_ms(),
            policy=self.policy,
            directory=self.store,
            lockouts=Lockouts(self.store.lockouts()),
            allowances=self.store.allowances(),
        )
        await run_in_steps(analyzer.analyze(round_, reports))
        detections = round_.findings
        try:
            await self.store.write(round_.lockouts.changes, round_.learnt)
        except DwError:
            detections = [_downgrade_to_alert(finding) for finding in detections]
            raise
        finally:
            for finding in detections:
                self.findings.count(finding)
                if analyzer.should_record(finding, self._clock.monotonic()):
                    self.findings.record(finding, round_.now_ms)

    def _require_leadership(self) -> None:
        if not self._meta.leads(CONTROL_GROUP):
            raise Unavailable("security.no_judge", "this node is not the control group leader, which keeps the counts")


def _downgrade_to_alert(finding: Detection) -> Detection:
    if finding.lockout is None:
        return finding
    return replace(
        finding,
        answer=Action.ALERT,
        lockout=None,
        text=f"{finding.text}; the control group did not confirm the lockout",
    )
