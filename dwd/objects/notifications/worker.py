"""Delivers bucket notifications to webhooks, from the metadata shards that this node leads.

A slow or failing webhook does not delay the others.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, DwError, NotFound, WrongShard
from dwd.base.notifications import KIND, Rule, decode_rules
from dwd.base.work import Work
from dwd.meta.client import MetaClient
from dwd.objects.notifications.outboxes import Outboxes
from dwd.objects.notifications.sender import TURN_SECONDS, Queue, Sender, WebhookDestination
from dwd.objects.notifications.webhook import Poster, Webhook
from dwd.runtime.delivery import start_rounds
from dwd.runtime.observability.metrics import Audience, counter
from dwd.runtime.tasks import Tasks
from dwd.runtime.turns import run_in_steps
from dwd.runtime.worker import Progress

WEBHOOKS_AT_ONCE = 16
"""The limit on concurrent deliveries to healthy webhooks. Failing webhooks have a separate limit of the same size."""
BUCKETS_A_PIECE = 50
LOOK_SECONDS, REST_SECONDS = 1.0, 60.0

_FAILED = counter(
    "dwd.notifying.failed", "Messages that could not be delivered to webhooks", "{message}", needed_by=Audience.OWNERS
)
_log = structlog.get_logger("dwd.notifying")

RulesOf = Mapping[str, Mapping[str, Sequence[Rule]]]
"""Rules, keyed by webhook and then by bucket."""


class NotifyWorker:
    """A worker that schedules webhook deliveries. `webhook_of` looks up a webhook by name, or returns None.

    Each webhook is served by its own task, which may outlive the call of `work` that started it.
    """

    name = "objects.notify"

    def __init__(
        self,
        *,
        meta: MetaClient,
        clock: Clock,
        tasks: Tasks,
        poster: Poster,
        webhook_of: Callable[[str], Webhook | None],
        region: str,
    ) -> None:
        self._meta, self._clock, self._tasks, self._poster = meta, clock, tasks, poster
        self._webhook_of, self._region = webhook_of, region
        self._rules: RulesOf = {}
        """The cached rules of the buckets that have notification rules."""
        self._changes_position: int | None = None
        self._outboxes = Outboxes(meta, clock)
        self._queues: dict[str, list[Queue]] = {}
        """The queues that had events at the last poll, by webhook."""
        self._senders: dict[str, Sender] = {}
        self._webhooks: dict[str, WebhookDestination] = {}
        self._slots = asyncio.Semaphore(WEBHOOKS_AT_ONCE)
        self._retry_slots = asyncio.Semaphore(WEBHOOKS_AT_ONCE)
        self._errors: list[Exception] = []
        """The delivery errors since `work` last raised one."""
        self._raised = False

    @property
    def idle_seconds(self) -> float:
        """The polling interval, which is long while there are no notification rules and no queued events.

        A change to the cluster-wide metadata, such as a new rule, wakes the worker early.
        """
        return LOOK_SECONDS if self._rules or self._queues else REST_SECONDS

    async def work(self) -> Progress:
        """Starts a delivery task for each idle webhook, and waits briefly for all to end. Raises the first failure."""
        await self._follow_rules()
        outboxes, self._queues = await self._outboxes.read_all_queues(), {}
        for group, queues in outboxes.items():
            for queue in queues:
                self._queues.setdefault(queue.webhook, []).append((group, queue.bucket))
        if any(map(self._meta.leads, self._meta.shards())):
            names_in_use = {*self._rules, *self._queues, *self._senders}
            webhooks = ((name, self._webhooks.setdefault(name, WebhookDestination())) for name in names_in_use)
            start_rounds(webhooks, self._deliver, self._tasks, name=self.name)
        deliveries = [state.task for state in self._webhooks.values() if state.task and not state.task.done()]
        if not deliveries:
            return Progress.IDLE
        ended, running = await asyncio.wait(deliveries, timeout=LOOK_SECONDS)
        # Failures in a row would make the whole worker back off, and so delay healthy webhooks.
        self._raised = bool(self._errors) and not self._raised
        if self._raised:
            first, self._errors = self._errors[0], []
            raise first
        return Progress.BUSY if running or any(task.result() for task in ended) else Progress.IDLE

    async def _deliver(self, name: str, state: WebhookDestination) -> bool:
        """Sends events to the webhook for about TURN_SECONDS. Returns whether there may be more."""
        has_failed = state.pause_seconds > 0 or self._get_or_create_sender(name).refusal is not None
        async with self._retry_slots if has_failed else self._slots:
            until = self._clock.monotonic() + TURN_SECONDS
            try:
                while await self._send_page(name, state):
                    if self._clock.monotonic() >= until:
                        return True
            except Exception as error:  # noqa: BLE001 - `work` raises it
                self._errors.append(error)
            return False

    async def _send_page(self, name: str, state: WebhookDestination) -> bool:
        """Sends one message per queue, unless the webhook is in backoff. Returns whether there may be more."""
        led = frozenset(filter(self._meta.leads, self._meta.shards()))
        rules, queues, sender = (
            self._rules.get(name, {}),
            self._queues.get(name, []),
            self._get_or_create_sender(name),
        )
        if not rules and not queues:
            await sender.feed.delete_cursors(led)
            del self._senders[name], self._webhooks[name]
            return False
        webhook = None
        try:
            webhook = self._webhook_of(name)
            if state.is_backing_off(webhook, self._clock.monotonic()):
                return False
            if webhook is None:
                raise _build_missing_webhook_error(name.partition("/")[0], min(rules) if rules else queues[0][1])
            more = await sender.send(webhook, rules, led, queues)
        except WrongShard:  # the shard was split; its children have the events
            return False
        except DwError as error:
            _FAILED.add(1)
            if error is not sender.refusal:
                state.extend_backoff(webhook, self._clock.monotonic())
            if error.code in {"notifying.webhook_failed", "notifying.webhook_missing"}:
                await sender.discard_unwanted(queues, remote_exists=webhook is not None)
            raise
        state.pause_seconds = 0.0
        return more

    def _get_or_create_sender(self, name: str) -> Sender:
        if name not in self._senders:
            self._senders[name] = Sender(
                meta=self._meta, clock=self._clock, poster=self._poster, region=self._region, name=name
            )
        return self._senders[name]

    async def _follow_rules(self) -> None:
        """Reads the rules of the buckets that changed. A running delivery keeps the rules that it began with."""
        changes = self._meta.view.list_changes(self._changes_position)
        if not changes.is_complete:
            self._rules = await run_in_steps(self._read_bucket_rules(self._meta.view.buckets_with_document(KIND)))
        elif changes.buckets:
            rules = dict(await run_in_steps(self._read_bucket_rules(sorted(changes.buckets))))
            for webhook, known in self._rules.items():
                if webhook in rules or not known.keys().isdisjoint(changes.buckets):
                    kept = {bucket: own for bucket, own in known.items() if bucket not in changes.buckets}
                    rules[webhook] = {**kept, **rules.get(webhook, {})}
            self._rules = {webhook: by_bucket for webhook, by_bucket in {**self._rules, **rules}.items() if by_bucket}
        self._changes_position = changes.position

    def _read_bucket_rules(self, names: Sequence[str]) -> Work[RulesOf]:
        """Reads the rules of the buckets `names`."""
        rules: dict[str, dict[str, list[Rule]]] = {}
        for number, bucket in enumerate(names, 1):
            try:
                for rule in decode_rules(self._meta.view.documents(bucket).get(KIND, b"")):
                    rules.setdefault(rule.webhook, {}).setdefault(bucket, []).append(rule)
            except Corrupt as error:
                _log.error("cannot read notification rules", bucket=bucket, error=error.message)
            if not number % BUCKETS_A_PIECE:
                yield
        return rules


def _build_missing_webhook_error(remote: str, bucket: str) -> NotFound:
    """Returns the error for a webhook that is not configured. `dwctl worker list` and the log show the error."""
    return NotFound(
        "notifying.webhook_missing",
        f"bucket {bucket} notifies webhook {remote}, which does not exist",
        hint=f"run `dwctl remote add {remote}` to define it",
    )
