"""Watches the alerts of real daemons through `dwctl`, as an operator would."""

import shlex
import time
from collections.abc import Callable
from typing import Any

from tests.support.daemons.harness import Cluster, until

PATIENCE_SECONDS = 90.0
REST_SECONDS = 1.0
CHANGING = ("--return", "--resume", "debug perf", "backup verify")
"""Commands with these words change or load the cluster. A test runs them when it means to."""


class AlertWatch:
    """`proven` has the rules that fired, and were then resolved because their condition went away."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.proven: set[str] = set()
        self._fired: dict[str, str] = {}

    def do(self, *words: str) -> Any:
        return self.cluster.dwctl(*words).good()

    def tune(self, rule: str, threshold: float) -> None:
        self.do("alert", "rules", "set", rule, "--threshold", str(threshold))

    def firing(self) -> list[dict[str, Any]]:
        listed = self.cluster.dwctl("alert", "list").exits(0, 5)  # without a quorum, it fails after printing
        return [one for one in listed.json["alerts"] if one["state"] != "pending"]

    def fires(self, rule: str, meanwhile: Callable[[], object] = lambda: None, **labels: str) -> dict[str, Any]:
        """Waits for the alert, and runs its command. That may find faults, but must be understood and answered."""

        def look() -> dict[str, Any]:
            meanwhile()
            every = self._rested()
            found = [one for one in every if one["rule"] == rule and labels.items() <= one["labels"].items()]
            assert found, [(one["rule"], one["labels"]) for one in every]
            return found[0]

        alert = until(f"{rule} fires", look, seconds=PATIENCE_SECONDS)
        self._fired[rule] = alert["id"]
        if not any(word in alert["command"] for word in CHANGING):
            ran = self.obey(alert)
            assert ran.out.strip(), (alert["command"], ran.err)
        return alert

    def obey(self, alert: dict[str, Any], *more: str) -> Any:
        return self.cluster.dwctl(*shlex.split(alert["command"])[1:], *more)

    def resolve(self, *rules: str, meanwhile: Callable[[], object] = lambda: None) -> None:
        """Waits until the alerts that `fires` found are resolved."""

        def look() -> bool:
            meanwhile()
            left = [one for one in self._rested() if one["rule"] in rules]
            assert not left, [(one["rule"], one["labels"], one["explanation"]) for one in left]
            return True

        until(f"{rules} are resolved", look, seconds=PATIENCE_SECONDS)
        self.proven.update(rule for rule in rules if rule in self._fired)

    def _rested(self) -> list[dict[str, Any]]:
        time.sleep(REST_SECONDS)  # each look starts a process
        return self.firing()
