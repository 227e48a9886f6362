"""Rules about how safe the stored data is."""

from dwd.features.alerting.core.conditions.composite import Incomplete
from dwd.features.alerting.core.conditions.limits import Rate, Threshold
from dwd.features.alerting.core.conditions.signal import Signal
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, MINUTE, build_gauge_signal, increase
from dwd.runtime.observability.query import NODE, Combine

_UNCOUNTED = Threshold(build_gauge_signal("dwd.blocks.uncounted"))


def _make_count_condition(signal: Signal, says: str) -> Incomplete:
    """Returns a condition that holds while a block count is above zero.

    Its alert cannot clear until the leaders of all shards have reported their block counts.
    """
    return Incomplete(Threshold(signal, says=says), _UNCOUNTED, "block counts are missing for some shards")


def _make_block_count_signal(state: str) -> Signal:
    return build_gauge_signal("dwd.blocks.short", combine=Combine.SUM, state=state)


RULES = (
    Rule(
        name="BlocksUnreadable",
        condition=_make_count_condition(
            _make_block_count_signal("unreadable"), "Blocks with too few fragments: {value}"
        ),
        severity=Severity.CRITICAL,
        for_seconds=30,
        clear_seconds=MINUTE,
        summary="Some objects are unreadable",
        meaning="More devices are down than the profiles of some blocks can tolerate.",
        impact="Reads of the affected objects fail. The objects are lost unless one of the devices comes back.",
        diagnosis=(
            "Find the devices that are down. `dwctl heal damaged` lists the affected objects. If there are none, it "
            "says what else holds the blocks."
        ),
        command="dwctl why cluster",
        mitigation=(
            "Bring any of the failed nodes or disks back online, and do not retire them. If that is impossible, "
            "restore the objects from a backup."
        ),
        runbook="docs/troubleshooting.md#restore-the-lost-objects",
        inhibits=tuple(Inhibition(rule=name) for name in ("BlocksDegraded", "BlocksExposed", "RepairsFailing")),
    ),
    Rule(
        name="BlocksExposed",
        condition=_make_count_condition(_make_block_count_signal("exposed"), "Blocks with no redundancy left: {value}"),
        severity=Severity.CRITICAL,
        for_seconds=15 * MINUTE,
        clear_seconds=MINUTE,
        summary="Some objects have no redundancy left",
        meaning="Some blocks are missing fragments and cannot tolerate another failure. Repair has not caught up.",
        impact="If one more node or device fails, the affected objects become unreadable.",
        diagnosis="Check whether repair is progressing or waiting for a device. These blocks are repaired first.",
        command="dwctl heal status",
        mitigation=(
            "Do not restart other nodes. Bring failed nodes and devices back online, or add a node. Use `dwctl "
            "heal pace` to speed up repair."
        ),
        runbook="docs/nodes.md#replace-a-dead-node",
        inhibits=(Inhibition(rule="BlocksDegraded"),),
    ),
    Rule(
        name="SecondCopyMissing",
        condition=_make_count_condition(
            build_gauge_signal("dwd.blocks.without_second_copy", combine=Combine.SUM),
            "Blocks without a second copy: {value}",
        ),
        severity=Severity.WARNING,
        for_seconds=30,
        clear_seconds=MINUTE,
        summary="Some objects are stored on only one node or device",
        meaning="Objects were written while the other node or device was off, or they have lost their other copies.",
        impact="If the remaining node or device is lost before repair has added a copy, these objects are lost.",
        diagnosis="Check which node or device is off, and whether repair is progressing.",
        command="dwctl status",
        mitigation="Bring it back online, or replace it. Repair then adds the copies by itself.",
        runbook="docs/buckets.md#keep-writing-on-one-node",
    ),
    Rule(
        name="BlocksDegraded",
        condition=_make_count_condition(_make_block_count_signal("degraded"), "Degraded blocks: {value}"),
        severity=Severity.WARNING,
        for_seconds=HOUR,
        clear_seconds=MINUTE,
        summary="Some objects have reduced redundancy",
        meaning="For an hour, some blocks have had a fragment missing or stored on a handoff device.",
        impact="The affected objects tolerate fewer failures than their profile specifies.",
        diagnosis="Check the progress of repair and whether anything blocks it.",
        command="dwctl heal status",
        mitigation="Bring failed nodes and devices back online, or add devices to rebuild the fragments on.",
        runbook="docs/troubleshooting.md#find-out-why-something-waits",
    ),
    Rule(
        name="BlocksUnderprotected",
        condition=_make_count_condition(
            build_gauge_signal("dwd.blocks.underprotected", combine=Combine.SUM), "Blocks to convert: {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=HOUR,
        clear_seconds=MINUTE,
        summary="Some objects have less redundancy than new ones",
        meaning="For an hour, blocks of buckets with the profile auto have been waiting for a stronger profile.",
        impact="The affected objects tolerate only as many failures as before the cluster grew, possibly none.",
        diagnosis="Check the progress of repair, which converts the blocks.",
        command="dwctl heal status",
        mitigation="Bring failed nodes back online, add space, or speed up repair with `dwctl heal pace`.",
        runbook="docs/troubleshooting.md#find-out-why-something-waits",
    ),
    Rule(
        name="RepairsFailing",
        condition=_make_count_condition(
            build_gauge_signal("dwd.blocks.heal.parked", combine=Combine.SUM), "Blocks whose repair failed: {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=15 * MINUTE,
        clear_seconds=10 * MINUTE,
        summary="Some blocks cannot be repaired",
        meaning="Repair of some blocks failed several times and was deferred.",
        impact="The affected blocks remain degraded.",
        diagnosis="Check the error of each failed repair.",
        command="dwctl heal list --state parked",  # stored text
        mitigation="Fix the cause, then run `dwctl heal retry --all`.",
        runbook="docs/troubleshooting.md#find-out-why-something-waits",
    ),
    Rule(
        name="FragmentsCorrupt",
        condition=Rate(increase("dwd.blocks.bad_on_device", NODE, seconds=HOUR), 1, "Corrupt fragments found: {value}"),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=10 * MINUTE,
        summary="Corrupt fragments found on a device of {node}",
        meaning="A scrub or a compaction found fragments that do not match their checksums.",
        impact=(
            "The fragments are rebuilt from healthy ones, and clients never receive corrupt data. The disk may be "
            "failing."
        ),
        diagnosis="Identify the device with the corrupt fragments.",
        command="dwctl scrub status",
        mitigation="Scrub the device again. Replace the disk if the scrub finds more corruption.",
        runbook="docs/nodes.md#scrub-the-disks",
    ),
    Rule(
        name="WritesWeakened",
        condition=Rate(
            increase("dwd.blocks.writes.fallback", "wanted", seconds=10 * MINUTE),
            1,
            "Blocks written with a substitute profile: {value}",
        ),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=MINUTE,
        summary="New objects cannot be written with profile {wanted}",
        meaning="Too few devices are up for the profile, so writes use a substitute profile.",
        impact=(
            "The objects are re-encoded later. Their fault tolerance is reduced only in buckets that allow a fallback."
        ),
        diagnosis="Find the devices that are down.",
        command="dwctl device list",
        mitigation="Bring the devices back online, or choose a profile that fits the cluster.",
        runbook="docs/buckets.md#choose-a-profile",
    ),
)
