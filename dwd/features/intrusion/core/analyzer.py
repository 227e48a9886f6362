"""Runs the reports of all nodes through the detectors, and limits the rate of detections."""

from __future__ import annotations

import heapq
from collections.abc import Sequence

from dwd.base.units import MINUTE_SECONDS
from dwd.base.validation.rates import Rate, Rates
from dwd.base.work import Work
from dwd.features.intrusion.core.activity import Report
from dwd.features.intrusion.core.brute_force import SignInDetectors
from dwd.features.intrusion.core.detections import Detection, Round
from dwd.features.intrusion.core.misuse import Misuse

OF_A_SUBJECT = Rate(per_second=1 / (10 * MINUTE_SECONDS), burst=1)
OF_A_DETECTOR = Rate(per_second=1 / 10, burst=30)
"""Limits on recorded detections. Those that lock or throttle are always recorded; the number of lockouts is bounded."""
STEPS_IN_A_PIECE = 16


class Analyzer:
    """Keeps the sliding windows of the whole cluster."""

    def __init__(self) -> None:
        self._guessing, self._misuse = SignInDetectors(), Misuse()
        self._of_subjects, self._of_detectors = Rates(OF_A_SUBJECT), Rates(OF_A_DETECTOR)

    def judge(self, round_: Round, reports: Sequence[Report]) -> Work[None]:
        """Analyzes the reports, and adds the results to the round."""
        for step, _ in enumerate(self._steps(round_, reports), 1):
            if not step % STEPS_IN_A_PIECE:
                yield

    def is_news(self, finding: Detection, now_seconds: float) -> bool:
        """Returns whether to record the detection. The time is monotonic."""
        if finding.lockout is not None:
            return True
        repeated = self._of_subjects.take(f"{finding.detector} {finding.subject}", now_seconds)
        return not repeated and not self._of_detectors.take(finding.detector, now_seconds)

    def failing(self, now_ms: int, most: int) -> list[tuple[str, int]]:
        """Returns the addresses with the most failed sign-ins in the last hour, and their counts."""
        return heapq.nlargest(most, self._guessing.by_address.totals(now_ms), key=lambda one: one[1])

    def _steps(self, round_: Round, reports: Sequence[Report]) -> Work[None]:
        """Handles uses before failures, so that a caller who mistyped and then signed in has a known network."""
        for report in reports:
            for use in report.uses:
                self._misuse.judge(round_, use)
                yield
        for report in reports:
            for failures in report.failures:
                yield from self._guessing.judge(round_, failures)
