"""The way from a metric to an alert in one process, on a manual clock: real history, evaluator and states of alerts."""

import asyncio
from collections.abc import Callable, Iterable
from functools import cache, partial
from pathlib import Path
from typing import Any

import pytest

from dwd.base.ids import NodeId
from dwd.base.work import run_to_completion
from dwd.features.alerting.engine.core import states
from dwd.features.alerting.engine.core.engine_state import Draft, EngineState
from dwd.features.alerting.engine.core.values import Alert, State
from dwd.features.alerting.evaluator import SETTLE_SECONDS, Evaluator
from dwd.features.alerting.rules.table import all_rules
from dwd.features.alerting.signals.gauges import Values
from dwd.features.metrics.api.cluster import ClusterHistory
from dwd.features.metrics.archive import Archive
from dwd.features.metrics.local import LocalHistory
from dwd.runtime.observability import metrics
from dwd.runtime.turns import run_in_steps
from tests.support.fakes.manual_clock import ManualClock
from tools.metrics import declared

RULE = {rule.name: rule for rule in all_rules()}
STEP_SECONDS = 20
_declared = cache(declared)


class Bench:
    """One node, `n1`. The metrics begin empty, whatever other tests of this process have left in them."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        read = {need.query.metric for rule in all_rules() for need in rule.condition.needs()}
        instruments = [one for one in _declared() if one.name in read]
        self._gauges = [one for one in instruments if isinstance(one, metrics.Gauge)]
        for gauge in self._gauges:
            monkeypatch.setattr(gauge, "_callbacks", [])
        self.proven: set[str] = set()
        self.clock = clock = ManualClock()
        self.archive = Archive(directory / "history.sqlite", vfs="", on_evicted=lambda *_: None)
        self.local = LocalHistory(
            self.archive, clock=clock, thread=_here, turns=run_in_steps, instruments=lambda: instruments
        )
        nobody: Any = None
        history = ClusterHistory(self.local, node=NodeId(1), names=lambda: {NodeId(1): "n1"}, calls=nobody, clock=clock)
        self._evaluator, self._stored = Evaluator(history, clock), EngineState()
        run_to_completion(self.local.sampler.sample_all())

    def report(self, source: Callable[[], Values]) -> None:
        """Feeds the gauges from one of the functions of `dwd.features.alerting.signals`."""

        def reading(wanted: metrics.Gauge) -> metrics.Reading:
            return [(float(value), labels) for gauge, value, labels in source() if gauge is wanted]

        for gauge in {gauge for gauge, _, _ in source()}.intersection(self._gauges):
            gauge.watch(partial(reading, gauge))

    async def record(self, seconds: int, times: int, before: Callable[[], object]) -> None:
        """Makes a past: so many samples, so far apart."""
        for _ in range(times):
            before()
            self.clock.advance(seconds)
            await self.local.sample()

    async def is_quiet(self, *rules: str) -> None:
        await self._round(rules)
        assert not self._open(rules)

    async def fires(self, rule: str, meanwhile: Callable[[], object] | None = None) -> Alert:
        """Lets the rule's time pass. The alert must be pending until then."""
        began, wait = self.clock.monotonic(), RULE[rule].for_seconds
        await self._until(rule, lambda: any(one.state is State.FIRING for one in self._open([rule])), wait, meanwhile)
        assert self.clock.monotonic() - began >= wait
        return self._open([rule])[0]

    async def resolves(self, rule: str, meanwhile: Callable[[], object] | None = None, more_seconds: int = 0) -> None:
        assert [one.state for one in self._open([rule])] == [State.FIRING]
        wait = RULE[rule].clear_seconds + SETTLE_SECONDS + more_seconds
        await self._until(rule, lambda: not self._open([rule]), wait, meanwhile)
        self.proven.add(rule)

    async def _until(
        self, rule: str, holds: Callable[[], bool], seconds: float, meanwhile: Callable[[], object] | None
    ) -> None:
        deadline = self.clock.monotonic() + seconds * 1.2 + 2 * RULE[rule].condition.every_seconds + 2 * STEP_SECONDS
        while not holds():
            assert self.clock.monotonic() < deadline, (rule, self._stored.alerts)
            if meanwhile is None:
                self.clock.advance(STEP_SECONDS)
            else:
                await self.record(STEP_SECONDS, 1, meanwhile)
            await self._round([rule])

    async def _round(self, rules: Iterable[str]) -> None:
        draft = Draft(self._stored, self.clock.unix_ms())
        for result in await self._evaluator.evaluate([RULE[name] for name in rules]):
            run_to_completion(states.update_states(draft, result, self._open([result.rule.name])))
        self._stored = draft.stored()

    def _open(self, rules: Iterable[str]) -> list[Alert]:
        return [alert for alert in self._stored.alerts.values() if alert.rule in rules]


def _here[T](work: Callable[[], T], /) -> asyncio.Future[T]:
    """Stands for the history's thread."""
    done: asyncio.Future[T] = asyncio.get_running_loop().create_future()
    done.set_result(work())
    return done
