"""Evaluates the alert rules on the leader of the control Raft group, and stores the resulting changes.

A leader writes a fencing token (`Tenure`) before it reads any metrics. Its changes are refused once another node has
written a newer token. So a stalled former leader cannot act on outdated results.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from dwd.base.clock import Clock, Rng
from dwd.base.errors import DwError
from dwd.base.work import Work
from dwd.features.alerting.core.conditions.signal import LIVE_SECONDS
from dwd.features.alerting.core.rule_result import RuleResult
from dwd.features.alerting.engine.core import rounds
from dwd.features.alerting.engine.core.engine_state import Draft, Tenure
from dwd.features.alerting.engine.core.incidents import AlertContext
from dwd.features.alerting.engine.core.outage import QUORUM_RULE
from dwd.features.alerting.engine.core.outbox import FAILED_RULE
from dwd.features.alerting.engine.core.overrides import effective_rules
from dwd.features.alerting.engine.store import EngineStore
from dwd.features.alerting.evaluator import EvaluatorPort
from dwd.runtime.worker import UNTIL_CHANGE, Progress

ROUND_SECONDS = 2.0
FOLLOWER_SECONDS = 30.0
"""The polling interval of nodes that do not lead. An election wakes them."""
WATCHING_SECONDS = 30.0
JUDGEMENT_SECONDS = 20.0
"""The maximum age of rule results. Older results are discarded, because the process must have stalled."""
UNWRITABLE_SECONDS = 30.0
"""How long all of the leader's writes must fail before the control group counts as unwritable."""
OWN_RULES = frozenset({QUORUM_RULE, FAILED_RULE})
"""The rules that the engine evaluates itself, without metrics."""


class Evaluation:
    """The worker that evaluates the alert rules.

    `leads` returns true if this node leads the control group, and that group's version supports alerts.
    """

    name = "alerting.evaluate"

    def __init__(
        self,
        store: EngineStore,
        judge: EvaluatorPort,
        *,
        config: Callable[[], AlertContext],
        leads: Callable[[], bool],
        on_round: Callable[[], None],
        clock: Clock,
        rng: Rng,
    ) -> None:
        self._store, self._evaluator, self._config, self._leads = store, judge, config, leads
        self._clock, self._rng, self._on_round = clock, rng, on_round
        self._tenure: Tenure | None = None
        self._unfinished: Sequence[RuleResult] = ()
        self._last_round_at = self._evaluated_at = float("-inf")
        self._failing_since: float | None = None
        self._write_error = ""
        self.unjudged: dict[str, str] = {}
        """Maps each rule's name to why its last evaluation lacked data, or to an empty string if none was missing."""

    @property
    def idle_seconds(self) -> float:
        return FOLLOWER_SECONDS if self._tenure is None else ROUND_SECONDS

    def get_fencing_token(self) -> Tenure | None:
        """Returns this node's fencing token as rule evaluator, or None if the node is not the evaluating leader."""
        return self._tenure if self._leads() else None

    def is_evaluating(self) -> bool:
        """Returns whether this node has recently evaluated the rules and stored the results."""
        return (
            self.get_fencing_token() is not None and self._clock.monotonic() - self._last_round_at <= WATCHING_SECONDS
        )

    def get_write_error(self) -> str:
        """Returns the last write error if this node leads an unwritable control group, or else an empty string."""
        return self._write_error if self._write_error and self._leads() else ""

    @property
    def quiet_seconds(self) -> float:
        """How long the worker may sleep in an idle cluster.

        The evaluating leader sleeps until the next rule is due. It does not sleep longer than usual while alerts or
        incidents are open, because they may need notifications.
        """
        if self._tenure is None:
            return UNTIL_CHANGE
        if self._store.last_state.alerts or self._store.last_state.incidents:
            return 0.0
        return (self._evaluated_at // LIVE_SECONDS + 1) * LIVE_SECONDS - self._clock.monotonic()

    async def work(self) -> Progress:
        """Runs one round of rule evaluation and stores its results, if this node leads the control group."""
        if not self._leads():
            self._tenure, self._unfinished, self.unjudged = None, (), {}
            self._failing_since, self._write_error = None, ""
            return Progress.IDLE
        if self._tenure is None:
            with self._track_write_failures():
                self._tenure = await self._store.change(self._claim_evaluator_role)
        tenure, results, self._unfinished = self._tenure, self._unfinished, ()
        results = results or await self._evaluate_rules()

        def apply_results(draft: Draft) -> Work[bool | None]:
            if not tenure.is_current(draft.head):
                return None
            if self._failing_since is not None:  # only a write shows that control works again, so force one
                draft.head = replace(draft.head, steady_ms=draft.steady_ms)
            recent = self._clock.monotonic() - self._evaluated_at <= JUDGEMENT_SECONDS
            return (yield from rounds.run_round(draft, self._config(), results if recent else ()))

        with self._track_write_failures():
            finished = await self._store.change_in_pieces(apply_results, tenure=tenure, nearby=True)
        if finished is None:
            self._tenure = None
            return Progress.THROTTLED
        self._last_round_at, self._unfinished = self._clock.monotonic(), () if finished else results
        if self._store.last_state.deliveries:
            self._on_round()
        return Progress.IDLE if finished else Progress.BUSY

    @contextmanager
    def _track_write_failures(self) -> Iterator[None]:
        try:
            yield
        except DwError as error:
            if self._failing_since is None:
                self._failing_since = self._clock.monotonic()
            elif self._clock.monotonic() - self._failing_since >= UNWRITABLE_SECONDS:
                self._write_error = error.message
            raise
        self._failing_since, self._write_error = None, ""

    def _claim_evaluator_role(self, draft: Draft) -> Tenure:
        token = self._rng.token_bytes(8).hex()
        draft.head = replace(draft.head, evaluator=token)
        return Tenure(token=token, ahead_ms=draft.steady_ms - int(self._clock.monotonic() * 1000), clock=self._clock)

    async def _evaluate_rules(self) -> list[RuleResult]:
        self._evaluated_at = self._clock.monotonic()
        rules = effective_rules(self._config().rules, self._store.last_state.tunings)
        results = await self._evaluator.evaluate([rule for name, rule in rules.items() if name not in OWN_RULES])
        self.unjudged |= {result.rule.name: result.missing_data_reason for result in results}
        return results
