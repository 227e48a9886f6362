"""Decides which job controls a region during a multi-region upgrade.

That exclusive control is called a claim. The job that holds it upgrades the region and sets its traffic weight. The
weight is the percentage of its usual traffic that the region receives.

Invariants:

* Only one job controls a region at a time.
* When another node takes over a job, its requests carry a higher lease epoch. After the first such request, the region
  rejects requests from the job's former node.
* A region keeps its clients while no other region can take them.
"""

from collections.abc import Sequence
from dataclasses import replace

from dwd.base.errors import Conflict, InvalidArgument, PermissionDenied
from dwd.base.ids import JobId, job_name
from dwd.base.regions import Region, RegionState
from dwd.features.upgrade.core.values import Upgrade
from dwd.features.upgrade.regions.core.values import FULL, Claim, Consent, Warrant
from dwd.meta.core.control.slo_counters.commands import MINUTE
from dwd.regions.failover.core.health_matrix import Matrix

SUPERSEDED = "upgrade.superseded_runner"


def require_consent(consent: Consent, target: str, *, asker: Region, own: Region) -> None:
    """Raises PermissionDenied if another region requests an upgrade that this one has not allowed."""
    if asker.number != own.number and consent.target != target:
        raise PermissionDenied(
            "upgrade.not_allowed",
            f"region {own.name} does not allow other regions to upgrade it to {target}",
            hint=f"an admin of {own.name} must run `dwctl upgrade regions allow {target}`",
        )


def require_waivers(consent: Consent, waived: Sequence[str], *, asker: Region, own: Region) -> None:
    """Raises PermissionDenied if another region waives checks without this one's explicit consent."""
    if asker.number != own.number and not set(waived) <= set(consent.waivable):
        flags = " ".join(f"--waive {check[:40]}" for check in waived[:16])
        raise PermissionDenied(
            "upgrade.not_allowed",
            f"region {own.name} does not allow other regions to waive these checks",
            hint=f"an admin of {own.name} must run `dwctl upgrade regions allow {consent.target} {flags}`",
        )


def acquire_claim(consent: Consent, warrant: Warrant, *, asker: Region, own: Region, after_upgrade: int) -> Claim:
    """Returns the claim that gives the job in `warrant` control of this region's upgrade.

    A job takes over from an earlier job that ran in the same region. Raises PermissionDenied if this region has not
    consented. Raises Conflict if `warrant` is stale, the job's claim has ended, or another region holds the claim.
    """
    old = consent.claim
    require_consent(consent, warrant.target, asker=asker, own=own)
    if old is not None and old.region == asker.name:
        if (warrant.job, warrant.epoch) < (old.warrant.job, old.warrant.epoch):
            raise Conflict(SUPERSEDED, f"region {own.name} has already been contacted by a newer job runner")
        if warrant.job == old.warrant.job and old.ended:
            message = f"region {own.name} was withdrawn from this upgrade"
            raise Conflict("upgrade.withdrawn", message, hint="start the multi-region upgrade again")
        if warrant.job == old.warrant.job:
            return replace(old, warrant=warrant)
    elif old is not None and not old.ended:
        raise Conflict(
            "upgrade.region_claimed",
            f"region {own.name} is being upgraded by {job_name(JobId(old.warrant.job))} of region {old.region}",
            hint=f"cancel that job; if it is lost, run `dwctl upgrade regions withdraw` in {own.name}",
        )
    return Claim(region=asker.name, warrant=warrant, after_upgrade=after_upgrade)


def with_traffic_weight(claim: Claim, percent: int, now_ms: int) -> Claim:
    """Returns the claim with a new traffic weight, and updates the time from which SLOs are evaluated.

    SLOs are counted per minute. If the weight falls, evaluation starts with the next minute. The current minute still
    includes errors from before the change.
    """
    if not 0 <= percent <= FULL:
        raise InvalidArgument("upgrade.weight", f"a weight must be between 0 and {FULL} percent")
    if percent == claim.percent:
        return claim
    minute = now_ms // 1000 // MINUTE * MINUTE
    since = minute + MINUTE if percent < claim.percent else max(minute, claim.judged_since)
    return replace(claim, percent=percent, shifted_unix_ms=now_ms, judged_since=since)


def release_claim(consent: Consent, warrant: Warrant, *, asker: Region, upgraded: bool) -> Consent:
    """Ends the claim if it belongs to the job in `warrant`.

    If the region is now `upgraded`, this also removes its permission for other regions to upgrade it to that release.
    """
    claim = consent.live_claim
    if claim is None or claim.region != asker.name or claim.warrant.job != warrant.job:
        return consent
    if warrant.epoch < claim.warrant.epoch:
        return consent
    used_up = upgraded and consent.target == warrant.target
    return replace(Consent() if used_up else consent, claim=replace(claim, ended=True))


def withdraw_consent(consent: Consent) -> Consent:
    """Removes the region's permission for other regions to upgrade it, and ends any claim."""
    return Consent(claim=consent.claim and replace(consent.claim, ended=True))


def upgrade_of(claim: Claim, history: Sequence[Upgrade]) -> Upgrade | None:
    """Returns the upgrade that belongs to the claim.

    The target must match, because a region may install an unrelated patch release while it waits for its turn.
    """
    since = (upgrade for upgrade in reversed(history) if upgrade.number > claim.after_upgrade)
    return next((upgrade for upgrade in since if upgrade.order.target == claim.warrant.target), None)


def has_clients(region: Region) -> bool:
    """Returns whether load balancers send clients to the region, according to the federation config."""
    return region.takes_writes and not region.seeding and not region.successor


def list_takeover_regions(matrix: Matrix, region: Region) -> list[Region]:
    """Returns the other regions that can take this one's clients: reachable, serving and replicating."""
    if not matrix.reports:
        return []
    lost = matrix.list_unreachable()
    ranked = matrix.federation.charter.rank_failover_targets(region)
    others = [peer for peer in ranked if not matrix.is_catching_up(peer)]
    return [peer for peer in others if has_clients(peer) and peer.state is RegionState.ACTIVE and peer.name not in lost]
