"""Computes this region's traffic weight: the percentage of its usual clients that load balancers should send to it.

A multi-region upgrade lowers the weight while it upgrades this region. The weight is read from the local replica of the
control Raft group, so it is available at once, even without a quorum.
"""

from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.ids import CONTROL_GROUP
from dwd.features.upgrade.core.values import Phase
from dwd.features.upgrade.regions.core.claims import list_takeover_regions, upgrade_of
from dwd.features.upgrade.regions.core.values import CONSENTS, FULL, Claim, Consent
from dwd.features.upgrade.store import UpgradeStore
from dwd.meta.client import MetaClient
from dwd.meta.codec import decode_value
from dwd.meta.core.control.replication.commands import GetOutlook
from dwd.meta.records import Records
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.core.reports import Outlook

READ_SECONDS = 1.0


class Weight:
    """Computes this region's traffic weight. It is stateless."""

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._consents = Records(CONSENTS, Consent, meta=meta, clock=clock)
        self._upgrades = UpgradeStore(meta, clock)

    async def compute_percent(self) -> int:
        """Returns the weight that the upgrade job has set, or 100 while no other region can take the clients."""
        view = self._meta.view
        if view.topology_or_none() is None or (federation := view.federation()) is None:
            return FULL
        claim = next((record.value.live_claim for record in self._consents.read_local(view)), None)
        if claim is None or claim.percent == FULL or self._was_rolled_back(claim):
            return FULL
        row = await self._meta.read_nearby(CONTROL_GROUP, GetOutlook(), deadline=self._clock.monotonic() + READ_SECONDS)
        outlook = replace(decode_value(Outlook, row.outlook), now_unix_ms=self._clock.unix_ms())
        return claim.percent if list_takeover_regions(Matrix(federation, outlook), federation.own) else FULL

    def _was_rolled_back(self, claim: Claim) -> bool:
        """Returns whether the upgrade that the job in `claim` controls was rolled back.

        The traffic weight is then restored without waiting for that job. After a rollback, there may be no node left
        that can update the load balancers.
        """
        upgrade = upgrade_of(claim, self._upgrades.read_cached_history(self._meta.view))
        return upgrade is not None and upgrade.phase is Phase.ROLLED_BACK
