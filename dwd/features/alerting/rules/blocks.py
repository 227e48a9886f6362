"""Rules about how safe the stored data is."""

from __future__ import annotations

from dwd.features.alerting.core.conditions.composite import Incomplete
from dwd.features.alerting.core.conditions.limits import Rate, Threshold
from dwd.features.alerting.core.conditions.signal import Signal
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, MINUTE, gain, level
from dwd.runtime.observability.query import NODE, Combine

_UNCOUNTED = Threshold(level("dwd.blocks.uncounted"))


def _counted(signal: Signal, says: str) -> Incomplete:
    """Each node counts the blocks of the shards that it leads."""
    return Incomplete(Threshold(signal, says=says), _UNCOUNTED, "the blocks of some shards have not been counted")


def _short(state: str) -> Signal:
    return level("dwd.blocks.short", combine=Combine.SUM, state=state)


RULES = (
    Rule(
        name="BlocksUnreadable",
        condition=_counted(_short("unreadable"), "Blocks with too few fragments: {value}"),
        severity=Severity.CRITICAL,
        for_seconds=30,
        clear_seconds=MINUTE,
        summary="Some objects cannot be read",
        meaning="More devices are down than the profiles of some blocks survive.",
        impact="Reads of those objects fail. They are lost unless one of those devices comes back.",
        diagnosis="See which devices are down. `dwctl heal list` names the objects.",
        command="dwctl why cluster",
        mitigation="Bring back any of those nodes or disks, and retire none. Otherwise restore the objects.",
        runbook="docs/how-to/backups.md#restore-from-a-backup",
        inhibits=tuple(Inhibition(rule=name) for name in ("BlocksDegraded", "BlocksExposed", "RepairsFailing")),
    ),
    Rule(
        name="BlocksExposed",
        condition=_counted(_short("exposed"), "Blocks with no fragment to spare: {value}"),
        severity=Severity.CRITICAL,
        for_seconds=15 * MINUTE,
        clear_seconds=MINUTE,
        summary="Some objects are one loss from unreadable",
        meaning="Blocks lack fragments, and would not survive one more loss. Healing has not caught up.",
        impact="The loss of one more node or device makes those objects unreadable.",
        diagnosis="See whether healing goes on or waits for a device. It takes these blocks first.",
        command="dwctl heal status",
        mitigation="Restart no other node. Bring back what is down, or add a node. `dwctl heal pace` speeds it up.",
        runbook="docs/how-to/nodes.md#replace-a-dead-node",
        inhibits=(Inhibition(rule="BlocksDegraded"),),
    ),
    Rule(
        name="BlocksDegraded",
        condition=_counted(_short("degraded"), "Blocks that are not fully redundant: {value}"),
        severity=Severity.WARNING,
        for_seconds=HOUR,
        clear_seconds=MINUTE,
        summary="Some objects have less redundancy than they should",
        meaning="For an hour, blocks have lacked a fragment or had one on loan.",
        impact="They survive fewer losses than their profile promises.",
        diagnosis="See how far healing is, and what it waits for.",
        command="dwctl heal status",
        mitigation="Bring back what is down, or add devices on which the fragments can be rebuilt.",
        runbook="docs/how-to/troubleshooting.md#find-out-why-something-waits",
    ),
    Rule(
        name="RepairsFailing",
        condition=_counted(level("dwd.blocks.heal.parked", combine=Combine.SUM), "Blocks whose repair failed: {value}"),
        severity=Severity.WARNING,
        for_seconds=15 * MINUTE,
        clear_seconds=10 * MINUTE,
        summary="Some blocks cannot be repaired",
        meaning="Repairs failed several times, and their blocks were parked to be tried later.",
        impact="Those blocks stay short of fragments.",
        diagnosis="Read why each repair failed.",
        command="dwctl heal list --state parked",
        mitigation="Remove the cause, then say `dwctl heal retry --all`.",
        runbook="docs/how-to/troubleshooting.md#find-out-why-something-waits",
    ),
    Rule(
        name="FragmentsCorrupt",
        condition=Rate(gain("dwd.blocks.bad_on_device", NODE, seconds=HOUR), 1, "Bad fragments found: {value}"),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=10 * MINUTE,
        summary="Fragments have rotted on a device of {node}",
        meaning="A scrub or a compaction found fragments that do not match their checksums.",
        impact="They are rebuilt from the others, and no client gets wrong bytes. The disk may be failing.",
        diagnosis="See on which device they were found.",
        command="dwctl scrub status",
        mitigation="Scrub that device again. Replace its disk if more are found.",
        runbook="docs/how-to/disks.md#scrub-the-disks",
    ),
    Rule(
        name="WritesWeakened",
        condition=Rate(
            gain("dwd.blocks.writes.fallback", "wanted", seconds=10 * MINUTE), 1, "Blocks with another profile: {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=MINUTE,
        summary="New objects do not get the profile {wanted}",
        meaning="Too few devices are up for the profile, so another one stands in.",
        impact="They are encoded anew later. They survive less only where the bucket allows a fallback.",
        diagnosis="See which devices are missing.",
        command="dwctl device list",
        mitigation="Bring them back, or choose a profile that fits the cluster.",
        runbook="docs/how-to/buckets.md#choose-a-profile",
    ),
)
