"""Whether the voters and failure domains survive what they seem to."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator

from dwd.base.units import counted, first_few
from dwd.features.diagnosis.core.check import DoctorFinding, advice, check, critical, warning
from dwd.features.diagnosis.core.facts import Facts, Source
from dwd.raft.core.quorum import majority

SAFE_VOTERS = 3
"""The fewest voters, or zones, of which one may be lost."""


@check("no-leader", "A group has no leader", "Every request that needs the group is refused.", Source.STATUS)
def no_leader(facts: Facts) -> Iterator[DoctorFinding]:
    up = {node.name for node in facts.nodes if node.up}
    for group in facts.groups:
        if not group.has_leader:
            answering = sum(voter in up for voter in group.voters)
            evidence = f"{answering} of its {len(group.voters)} voters answer"
            if answering >= majority(len(group.voters)):
                yield critical(f"group {group.group}", evidence, "dwctl raft status")
            else:
                yield critical(f"group {group.group}", evidence, "dwctl cluster recover plan # if they are lost")


@check(
    "few-voters",
    "A group has fewer than three voters",
    "The loss of one node stops the group.",
    Source.STATUS,
)
def few_voters(facts: Facts) -> Iterator[DoctorFinding]:
    if 0 < len(facts.nodes) < SAFE_VOTERS:
        evidence = f"it has {counted(len(facts.nodes), 'node')}"
        yield advice("cluster", evidence, "dwctl node join-token # add nodes until there are three")
        return
    for group in facts.groups:
        if 0 < len(group.voters) < SAFE_VOTERS:
            evidence = f"it has {counted(len(group.voters), 'voter')} among {len(facts.nodes)} nodes"
            yield warning(f"group {group.group}", evidence, f"dwctl raft member auto {group.group}")


@check(
    "even-voters",
    "A group has an even number of voters",
    "It survives no more losses than with one voter less, and each commit waits for one more.",
    Source.STATUS,
)
def even_voters(facts: Facts) -> Iterator[DoctorFinding]:
    for group in facts.groups:
        if len(group.voters) > SAFE_VOTERS and len(group.voters) % 2 == 0:
            evidence = f"it has {len(group.voters)} voters: {first_few(group.voters)}"
            yield warning(f"group {group.group}", evidence, f"dwctl raft member auto {group.group}")


@check(
    "one-zone",
    "The nodes stand in fewer than three zones",
    "The loss of one room or power feed can stop the cluster.",
    Source.STATUS,
)
def one_zone(facts: Facts) -> Iterator[DoctorFinding]:
    zones = Counter(node.zone for node in facts.nodes)
    if len(facts.nodes) >= SAFE_VOTERS > len(zones):
        evidence = "; ".join(f"zone {zone} has {counted(count, 'node')}" for zone, count in zones.most_common())
        found = warning if len(zones) == 1 else advice
        yield found("cluster", evidence, "dwctl layout show # each node names its zone in [node] zone")


@check(
    "voters-in-one-zone",
    "A group needs the voters of one zone",
    "The loss of that zone stops the group, although the cluster has enough zones to survive it.",
    Source.STATUS,
)
def voters_in_one_zone(facts: Facts) -> Iterator[DoctorFinding]:
    zone_of = {node.name: node.zone for node in facts.nodes}
    if len(set(zone_of.values())) < SAFE_VOTERS:
        return
    for group in facts.groups:
        voters = len(group.voters)
        for zone, count in Counter(zone_of[voter] for voter in group.voters if voter in zone_of).items():
            if voters >= SAFE_VOTERS and voters - count < majority(voters):
                evidence = f"{count} of its {voters} voters stand in zone {zone}"
                yield warning(f"group {group.group}", evidence, f"dwctl raft member auto {group.group}")


@check(
    "shared-machine",
    "Several nodes run on one machine",
    "They fail together, while data is placed as if they did not.",
    Source.MACHINES,
)
def shared_machine(facts: Facts) -> Iterator[DoctorFinding]:
    sharing: dict[str, list[str]] = defaultdict(list)
    for machine in facts.machines:
        if machine.process.boot:
            sharing[machine.process.boot].append(machine.node)
    found = advice if all(machine.loopback for machine in facts.machines) else warning
    for nodes in sharing.values():
        if len(nodes) > 1:
            command = f"dwctl node replace {nodes[-1]} NEW # with a node on a machine of its own"
            yield found(first_few(nodes), "they share one kernel", command)


@check(
    "no-witness",
    "Two regions have no witness",
    "Neither can know whether the other is lost or cut off. Both keep their clients, and a failover needs --force.",
    Source.CONTROL,
)
def no_witness(facts: Facts) -> Iterator[DoctorFinding]:
    if 1 < len(facts.regions) < SAFE_VOTERS:
        evidence = f"its only regions are {' and '.join(facts.regions)}"
        yield advice("federation", evidence, "dwctl region invite NAME --witness")


CHECKS = (no_leader, few_voters, even_voters, one_zone, voters_in_one_zone, shared_machine, no_witness)
