"""Computes the mean times to acknowledge and resolve alerts. Both count from firing, and ignore clock jumps."""

from dataclasses import dataclass

from dwd.features.alerting.engine.core.values import Alert


@dataclass(slots=True, kw_only=True)
class ResponseTimes:
    """Accumulates the acknowledgment and resolution times of resolved alerts."""

    alerts: int = 0
    acknowledged: int = 0
    to_acknowledge_ms: int = 0
    to_resolve_ms: int = 0

    def add(self, alert: Alert) -> None:
        self.alerts += 1
        self.to_resolve_ms += alert.resolved_after_ms
        if alert.acknowledged_after_ms is not None:
            self.acknowledged += 1
            self.to_acknowledge_ms += alert.acknowledged_after_ms

    @property
    def mtta_seconds(self) -> float | None:
        """The mean time to acknowledge, over the alerts that were acknowledged."""
        return self.to_acknowledge_ms / self.acknowledged / 1000 if self.acknowledged else None

    @property
    def mttr_seconds(self) -> float | None:
        """The mean time to resolve."""
        return self.to_resolve_ms / self.alerts / 1000 if self.alerts else None
