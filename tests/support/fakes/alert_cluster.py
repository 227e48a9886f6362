"""Nodes with the real engine of alerts, in one process of virtual time: a real control database, and no Raft.

Every look at the cluster, every read, write and attempt to send is a *step*, with a moment before and one after it.
A test may do harm at any of those. The conditions of rules are what the test says they are.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextvars import Context, copy_context
from dataclasses import dataclass, field, replace
from typing import Any

from dwd.base.errors import Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.features.alerting.channels.core.channel import Channel, Kind
from dwd.features.alerting.channels.core.notification import Action, Delivered, Notification, Outcome
from dwd.features.alerting.core.conditions.condition import ConditionResult, Instance, MissingData
from dwd.features.alerting.core.rule import Inhibition, Rule
from dwd.features.alerting.core.rule_result import RuleResult
from dwd.features.alerting.engine.core.engine_state import Draft, EngineState
from dwd.features.alerting.engine.core.incidents import AlertContext
from dwd.features.alerting.engine.core.outage import Outage
from dwd.features.alerting.engine.core.values import Silence
from dwd.features.alerting.engine.dispatcher import NotificationDispatcher
from dwd.features.alerting.engine.evaluation import OWN_RULES, Evaluation
from dwd.features.alerting.engine.quorum_loss import QuorumLossNotifier
from dwd.features.alerting.engine.service import AlertService
from dwd.features.alerting.engine.store import EngineStore
from dwd.features.alerting.rules.table import all_rules
from dwd.meta.core.control import read
from dwd.meta.core.control.commands import ControlCommand
from dwd.meta.core.control.events.commands import EventRow, ListEvents
from dwd.meta.core.control.records.commands import ListRecords, RecordRow, RecordsAnswer, SetRecords
from dwd.meta.core.fencing import Fence
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.query import Query
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.runtime.pacing import PACE_FULL
from dwd.runtime.tasks import Tasks
from dwd.runtime.workers import WorkerRunner
from tests.support.fakes.job_cluster import MemoryMachine
from tests.support.fakes.virtual_time import LIFE, Life, SeededRng, VirtualClock, VirtualLoop

STEP_SECONDS = 0.01
SHIPPED = {rule.name: rule for rule in all_rules()}
_BASE = replace(SHIPPED["NodeDown"], for_seconds=10, clear_seconds=10, inhibits=(), group_by=(), command="look {node}")
DISK = replace(
    _BASE,
    name="Disk",
    summary="Disk {disk} is bad",
    condition=SHIPPED["AlertDeliveryFailed"].condition,
)
NODE = replace(_BASE, name="Node", inhibits=(Inhibition(rule="Disk", equal=("node",)),), group_by=("node",))
TEST_RULES = {rule.name: rule for rule in (DISK, NODE, *(SHIPPED[name] for name in sorted(OWN_RULES)))}
PAGER, CHAT = Channel(name="pager", kind=Kind.PAGERDUTY), Channel(name="chat", kind=Kind.SLACK)


@dataclass(kw_only=True)
class Receiver:
    """The far end of a channel. `incidents` lists [dedup key, state] as a pager would keep them."""

    channel: Channel
    outcome: Callable[[], Outcome] = Delivered
    seconds: float = 0.1
    attempts: list[float] = field(default_factory=list)
    messages: list[Notification] = field(default_factory=list)
    incidents: list[list[str]] = field(default_factory=list)

    def take(self, message: Notification) -> None:
        self.messages.append(message)
        still_open = next((one for one in self.incidents if one[0] == message.dedup_key and one[1] != "resolve"), None)
        if still_open is None and message.action is Action.TRIGGER:
            self.incidents.append([message.dedup_key, "trigger"])
        elif still_open is not None and message.action is not Action.TRIGGER:
            still_open[1] = message.action.value

    @property
    def actions(self) -> list[str]:
        return [message.action.value for message in self.messages]


class AlertCluster:
    """Lives on the running VirtualLoop. `leader` None means that control has no quorum."""

    def __init__(self, *channels: Channel, nodes: int = 3, seed: int = 0) -> None:
        self.machine, self.rng, self.time = MemoryMachine(CONTROL_GROUP), SeededRng(seed), VirtualClock()
        for version in range(OLDEST + 1, NEWEST + 1):
            self.machine.send(SetVersion(version=version), None, unix_ms=0)
        self.receivers = {channel.name: Receiver(channel=channel) for channel in channels}
        self.holding: set[tuple[str, tuple[tuple[str, str], ...]]] = set()
        self.explanation = "It is bad."
        self.blind = False
        """No rule can be judged."""
        self.maintenance: list[Silence] = []
        self.writes = self.largest_write = 0
        self.failures: list[BaseException] = []
        self.hook: Callable[[AlertNode, str], None] = lambda _node, _moment: None
        loop: Any = asyncio.get_running_loop()
        self.loop: VirtualLoop = loop
        self.leader: AlertNode | None = None
        self.nodes = [AlertNode(self, f"n{number}") for number in range(1, nodes + 1)]
        for node in self.nodes:
            node.start()
        self.elect(self.nodes[0])

    def hold(self, rule: Rule, **labels: str) -> None:
        self.holding.add((rule.name, tuple(sorted(labels.items()))))

    def clear(self, rule: Rule, **labels: str) -> None:
        self.holding.discard((rule.name, tuple(sorted(labels.items()))))

    def elect(self, leader: AlertNode | None, *, deluded: AlertNode | None = None) -> None:
        """`deluded` goes on believing that it leads."""
        self.leader = leader
        for node in self.nodes:
            node.believes_it_leads = node in {leader, deluded}
            node.workers.wake(Evaluation.name)

    def later(self, seconds: float, what: Callable[[], object]) -> None:
        """Does something that belongs to the life of no node."""
        self.loop.call_later(seconds, what, context=Context())

    def config(self) -> AlertContext:
        channels = [self.receivers[name].channel for name in sorted(self.receivers)]
        return AlertContext(
            cluster="lab", cluster_id="ab" * 16, rules=TEST_RULES, channels=channels, maintenance=self.maintenance
        )

    def answer[A](self, query: Query[A]) -> A:
        found: Any = read.run_query(self.machine.tx, query)
        answer: A = found
        return answer

    def records(self, prefix: str) -> tuple[RecordRow, ...]:
        return self.answer(ListRecords(prefix=prefix)).records

    def events(self) -> tuple[EventRow, ...]:
        return self.answer(ListEvents(kinds=("alert",))).events

    @property
    def service(self) -> AlertService:
        """That of a node which follows, as an operator would meet it."""
        return self.nodes[-1].service

    async def stored(self) -> EngineState:
        return await self.service.store.read()

    async def change[A](self, edit: Callable[[Draft], A]) -> A:
        return await self.service.store.change(edit)


class AlertNode:
    """One daemon. It is all the ports of its engine."""

    def __init__(self, cluster: AlertCluster, name: str) -> None:
        self.cluster, self.node = cluster, name
        self.believes_it_leads = False
        self.clock_ahead_ms = 0
        self.outage_file: Outage | None = None
        self.copy: tuple[RecordRow, ...] | None = None
        """What it knew when it was cut off. None: it is connected."""

    def start(self) -> None:
        self.life = Life(self.node)
        context = copy_context()
        context.run(LIFE.set, self.life)
        context.run(self._assemble)

    def kill(self) -> None:
        self.life.over, self.believes_it_leads = True, False

    def _assemble(self) -> None:
        cluster, rng = self.cluster, self.cluster.rng
        tasks = Tasks(self.node, lambda _name, error: cluster.failures.append(error))
        store = EngineStore(self, self, self.unix_ms)

        def dispatch() -> None:
            self.workers.wake(NotificationDispatcher.name)

        evaluation = Evaluation(
            store,
            self,
            config=cluster.config,
            on_round=dispatch,
            leads=lambda: self.believes_it_leads,
            clock=self,
            rng=rng,
        )
        dispatcher = NotificationDispatcher(
            store, self, tasks, tenure=evaluation.get_fencing_token, on_done=dispatch, rng=rng
        )
        quorum_loss = QuorumLossNotifier(
            store,
            self,
            tasks,
            quorum=self,
            why_unwritable=evaluation.get_write_error,
            outage_file=self,
            config=cluster.config,
            clock=self,
            rng=rng,
        )
        self.workers = WorkerRunner(tasks, self, rng)
        for worker in (evaluation, dispatcher, quorum_loss):
            self.workers.add(worker, pace=PACE_FULL)
        self.service = AlertService(
            store=store,
            config=cluster.config,
            unix_ms=self.unix_ms,
            quorum=self,
            evaluation=evaluation,
            quorum_loss=quorum_loss,
        )

    def monotonic(self) -> float:
        return self.cluster.time.monotonic() + 1000 * int(self.node[1:])

    def unix_ms(self) -> int:
        return self.cluster.time.unix_ms() + self.clock_ahead_ms

    async def _moment(self, name: str, seconds: float = STEP_SECONDS) -> None:
        self.cluster.hook(self, name)
        await asyncio.sleep(seconds)

    async def _reach_leader(self) -> None:
        if not self.is_led():
            await asyncio.sleep(1)
            raise Unavailable("raft.no_leader", "control has no leader")

    async def control(self, command: ControlCommand, *, deadline: float, fence: Fence | None = None) -> Receipt:
        await self._moment("before write")
        await self._reach_leader()
        receipt = self.cluster.machine.send(command, fence, unix_ms=self.cluster.time.unix_ms())
        assert isinstance(command, SetRecords)
        self.cluster.writes += 1
        size = sum(len(one.path) + len(one.body) for one in command.records)
        self.cluster.largest_write = max(self.cluster.largest_write, size)
        await self._moment("after write")
        return receipt

    async def read[A](self, query: Query[A], *, deadline: float) -> A:
        await self._reach_leader()
        answer = self.cluster.answer(query)
        await self._moment("after read")
        return answer

    async def read_nearby[A](self, group: GroupId, query: Query[A], *, deadline: float) -> A:
        if self.copy is None:
            return self.cluster.answer(query)
        assert isinstance(query, ListRecords)
        rows = tuple(row for row in self.copy if row.path.startswith(query.prefix) and row.path > query.after)
        answer: Any = RecordsAnswer(records=rows, more=False)
        return answer  # type: ignore[no-any-return]

    async def evaluate(self, rules: Sequence[Rule]) -> list[RuleResult]:
        def findings(rule: Rule) -> ConditionResult:
            own = sorted(labels for name, labels in self.cluster.holding if name == rule.name)
            says = self.cluster.explanation
            return ConditionResult(instances=tuple(Instance(labels=one, value=1, explanation=says) for one in own))

        doubt = ConditionResult(doubts=(MissingData(reason="no numbers"),))
        results = [RuleResult(rule=rule, findings=doubt if self.cluster.blind else findings(rule)) for rule in rules]
        await self._moment("after look")
        return results

    def known(self) -> tuple[Channel, ...]:
        return tuple(self.cluster.config().channels)

    async def send(self, channel: str, notification: Notification) -> Outcome:
        receiver = self.cluster.receivers[channel]
        await self._moment("before send")
        receiver.attempts.append(self.cluster.time.monotonic())
        if isinstance(outcome := receiver.outcome(), Delivered):
            receiver.take(notification)
        await self._moment("after send", receiver.seconds)
        return outcome

    def is_led(self) -> bool:
        return self.cluster.leader is not None and self.copy is None

    def votes(self) -> bool:
        return True

    async def is_speaker(self) -> bool:
        return self.copy is not None or self is next(node for node in self.cluster.nodes if not node.life.over)

    async def load(self) -> Outage | None:
        return self.outage_file

    async def keep(self, known: Outage | None) -> None:
        self.outage_file = known
