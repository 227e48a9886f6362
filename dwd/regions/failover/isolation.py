"""Decides, on each node, whether to divert clients or reject writes while the region cannot reach a majority.

A region holds a lease for LEASE_MS after it last reached a majority of regions. If the region is set to reject writes
without a lease, a failover waits for that lease to expire. Under a lag limit, only regions that also reach this one
count toward the majority. Otherwise it could keep its lease, and its clients, while the others have lost it.

Hazard: the leader of the control Raft group records when the lease began, but each node checks it with its own clock. A
node whose clock is behind therefore sees the lease expire late, so a failover waits CLOCKS_APART_MS longer. A node that
is even further behind still acknowledges writes after the failover has stopped waiting.
"""

from collections.abc import Iterable

from dwd.base.clock import Clock
from dwd.base.regions import Federation, Region
from dwd.base.units import format_duration
from dwd.meta.codec import decode_value
from dwd.meta.view import ControlView
from dwd.regions.failover.core import reports
from dwd.regions.failover.core.reports import Outlook, RegionReport
from dwd.regions.settings import WHEN_CUT_OFF, WhenCutOff

LEASE_MS, CLOCKS_APART_MS = reports.LEASE_MS, reports.CLOCKS_APART_MS
MEMBERS_MIN = 3
"""The minimum number of regions for the isolation policy to apply.

With only two regions, neither can distinguish the other's failure from its own isolation.
"""


def get_isolation_policy(view: ControlView, federation: Federation) -> WhenCutOff:
    """Returns the region's effective isolation policy. With fewer than MEMBERS_MIN regions, it is always SERVE."""
    return (
        WHEN_CUT_OFF.effective_value(view.topology())
        if len(federation.charter.members()) >= MEMBERS_MIN
        else WhenCutOff.SERVE
    )


class Isolation:
    """Reports whether this region has been cut off from the majority for too long to serve clients.

    It implements `dwd.objects.regions_port.Lease` from this node's copy of the cluster state, without network calls.
    """

    def __init__(self, view: ControlView, clock: Clock) -> None:
        self._view, self._clock = view, clock
        self._decoded = (b"", Outlook())

    def why_diverted(self, federation: Federation) -> str:
        """Returns why clients should use another region, or an empty string."""
        policy = get_isolation_policy(self._view, federation)
        if policy is WhenCutOff.SERVE or (report := self._read_own_report(federation)) is None:
            return ""
        is_timed = policy is WhenCutOff.REFUSE_WRITES or federation.charter.auto_failover_lag_seconds_max
        if not is_timed and report.has_majority():  # such a report is renewed too seldom to expire
            return ""
        silent_ms = self._clock.unix_ms() - report.majority_unix_ms
        if silent_ms < LEASE_MS:
            return ""
        silence = format_duration(silent_ms / 1000)
        return f"region {federation.own.name} has been unable to reach a majority of regions for {silence}"

    def why_lapsed(self, federation: Federation) -> str:
        """Returns why writes must be rejected now, or an empty string if they are allowed."""
        refuses = get_isolation_policy(self._view, federation) is WhenCutOff.REFUSE_WRITES
        reason = self.why_diverted(federation) if refuses else ""
        return reason and f"{reason}, so it rejects writes"

    def reaches_any(self, federation: Federation, regions: Iterable[Region]) -> bool:
        """Returns whether one of `regions` answered its last probe, or has not been probed yet."""
        if (report := self._read_own_report(federation)) is None:
            return True
        return any((seen := report.find_observation(region.number)) is None or not seen.trouble for region in regions)

    def _read_own_report(self, federation: Federation) -> RegionReport | None:
        """Returns this region's reachability report, or None if it is missing or from release 1.1 or earlier."""
        if (stored := self._view.region_reports()) is not self._decoded[0]:
            self._decoded = (stored, decode_value(Outlook, stored))
        report = self._decoded[1].find_report(federation.own.number)
        return report if report is not None and report.majority_unix_ms else None
