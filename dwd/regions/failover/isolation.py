"""What a region does while it reaches no majority of the regions, as each of its nodes knows it.

Hazard: the lease goes by the clocks of the region's own nodes. One that is more than CLOCKS_APART_MS behind the control
leader acknowledges writes for that much longer than a failover waits.
"""

from __future__ import annotations

from dwd.base.clock import Clock
from dwd.base.regions import Federation
from dwd.base.units import format_duration
from dwd.meta.codec import decode_value
from dwd.meta.view import ControlView
from dwd.regions.failover.core.reports import Outlook, RegionReport
from dwd.regions.settings import WHEN_CUT_OFF, WhenCutOff

LEASE_MS = 15_000
"""For so long after a majority last answered, a region keeps its clients."""
LEASE_VERSION = 19
"""From this active version on, every node of the region keeps to the lease."""
CLOCKS_APART_MS = 2_000
MEMBERS_MIN = 3
"""Of two regions, neither can tell the loss of the other from its own isolation."""


def when_cut_off(view: ControlView, federation: Federation) -> WhenCutOff:
    """Returns what holds in this region."""
    return WHEN_CUT_OFF.of(view.topology()) if len(federation.charter.members()) >= MEMBERS_MIN else WhenCutOff.SERVE


class Isolation:
    """Implements `dwd.objects.regions_port.Lease`. It reads the local control state, and asks nobody."""

    def __init__(self, view: ControlView, clock: Clock) -> None:
        self._view, self._clock = view, clock
        self._decoded = (b"", Outlook())

    def why_diverted(self, federation: Federation) -> str:
        """Returns why clients should go elsewhere, if they should."""
        chosen = when_cut_off(self._view, federation)
        if chosen is WhenCutOff.SERVE or (report := self._own_report(federation)) is None:
            return ""
        if chosen is WhenCutOff.DIVERT and report.has_majority():  # such a report is renewed too seldom to expire
            return ""
        silent_ms = self._clock.unix_ms() - report.majority_unix_ms
        if silent_ms < LEASE_MS:
            return ""
        silence = format_duration(silent_ms / 1000)
        return f"region {federation.own.name} has been unable to reach a majority of regions for {silence}"

    def why_lapsed(self, federation: Federation) -> str:
        """Returns why no write may be acknowledged now, if none may."""
        refuses = when_cut_off(self._view, federation) is WhenCutOff.REFUSE_WRITES
        why = self.why_diverted(federation) if refuses else ""
        return why and f"{why}, so it rejects writes"

    def _own_report(self, federation: Federation) -> RegionReport | None:
        """Returns None before the first, and for one that a leader of release 1.1 or earlier has made."""
        if (stored := self._view.outlook()) is not self._decoded[0]:
            self._decoded = (stored, decode_value(Outlook, stored))
        report = self._decoded[1].by(federation.own.number)
        return report if report is not None and report.majority_unix_ms else None
