"""Checks that voters and failure domains give the expected fault tolerance."""

from collections import Counter, defaultdict
from collections.abc import Iterator

from dwd.base.rescue_hint import WITHOUT_KEY
from dwd.base.units import counted, join_first_few
from dwd.features.diagnosis.core.check import DoctorFinding, advice, check, critical, warning
from dwd.features.diagnosis.core.facts import Facts, Source
from dwd.raft.core.quorum import majority

SAFE_VOTERS = 3
"""The fewest voters or zones that can tolerate the loss of one."""


@check("no-leader", "A Raft group has no leader", "All requests that need the group are rejected.", Source.STATUS)
def no_leader(facts: Facts) -> Iterator[DoctorFinding]:
    up = {node.name for node in facts.nodes if node.up}
    for group in facts.groups:
        if not group.leader:
            answering = sum(voter in up for voter in group.voters)
            evidence = f"{answering} of {len(group.voters)} voters are reachable"
            if answering >= majority(len(group.voters)):
                yield critical(f"group {group.group}", evidence, "dwctl raft status")
            else:
                yield critical(
                    f"group {group.group}",
                    evidence,
                    f"dwctl cluster recover plan # only if the other voters are permanently lost; {WITHOUT_KEY}",
                )


@check(
    "later-changes",
    "A node has set aside changes that the cluster lacks",
    "Acknowledged writes are missing, and only that node can export them.",
    Source.STATUS,
)
def later_changes(facts: Facts) -> Iterator[DoctorFinding]:
    for node in facts.nodes:
        if node.later_changes:
            evidence = f"{counted(node.later_changes, 'later change')} set aside after a recovery"
            yield critical(node.name, evidence, f"dwd set-aside list # on {node.name}")


@check(
    "few-voters",
    "A Raft group has fewer than three voters",
    "A single node failure makes the group unavailable.",
    Source.STATUS,
)
def few_voters(facts: Facts) -> Iterator[DoctorFinding]:
    if _count_split_votes(facts):
        return
    if 0 < len(facts.nodes) < SAFE_VOTERS:
        evidence = f"only {counted(len(facts.nodes), 'node')}"
        yield advice(
            "cluster",
            evidence,
            "dwctl node join-token # add nodes until there are three; the third can be a small arbiter without devices",
        )
        return
    for group in facts.groups:
        if 0 < len(group.voters) < SAFE_VOTERS:
            evidence = f"only {counted(len(group.voters), 'voter')} in a cluster of {len(facts.nodes)} nodes"
            yield warning(f"group {group.group}", evidence, f"dwctl raft member auto {group.group}")


@check(
    "split-votes",
    "The Raft groups have their only voters on different nodes",
    "The crash of either node stops some groups.",
    Source.STATUS,
)
def split_votes(facts: Facts) -> Iterator[DoctorFinding]:
    if votes := _count_split_votes(facts):
        evidence = "; ".join(f"{name} votes in {counted(count, 'group')}" for name, count in votes.most_common())
        yield warning("cluster", evidence, f"dwctl failover leader --all-of {votes.most_common()[-1][0]}")


def _count_split_votes(facts: Facts) -> Counter[str]:
    """Returns in how many groups each of two nodes is the only voter. It is empty unless both are."""
    votes = Counter(group.voters[0] for group in facts.groups if len(group.voters) == 1)
    return votes if len(facts.nodes) < SAFE_VOTERS and len(votes) > 1 else Counter()


@check(
    "even-voters",
    "A Raft group has an even number of voters",
    "The extra voter adds no fault tolerance, and each commit waits for one more acknowledgment.",
    Source.STATUS,
)
def even_voters(facts: Facts) -> Iterator[DoctorFinding]:
    for group in facts.groups:
        if len(group.voters) > SAFE_VOTERS and len(group.voters) % 2 == 0:
            evidence = f"{len(group.voters)} voters: {join_first_few(group.voters)}"
            yield warning(f"group {group.group}", evidence, f"dwctl raft member auto {group.group}")


@check(
    "one-zone",
    "The nodes are in fewer than three zones",
    "The failure of one server room or power feed can make the cluster unavailable.",
    Source.STATUS,
)
def one_zone(facts: Facts) -> Iterator[DoctorFinding]:
    zones = Counter(node.zone for node in facts.nodes)
    if len(facts.nodes) >= SAFE_VOTERS > len(zones):
        evidence = "; ".join(f"zone {zone} has {counted(count, 'node')}" for zone, count in zones.most_common())
        make_finding = warning if len(zones) == 1 else advice
        yield make_finding("cluster", evidence, "dwctl layout show # set each node's zone with [node] zone")


@check(
    "voters-in-one-zone",
    "The quorum of a Raft group depends on one zone",
    "If that zone fails, the group loses quorum, although the cluster has enough zones to avoid this.",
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
                evidence = f"{count} of {voters} voters are in zone {zone}"
                yield warning(f"group {group.group}", evidence, f"dwctl raft member auto {group.group}")


@check(
    "shared-machine",
    "Several nodes run on one machine",
    "The nodes fail together, but data is placed as if they were independent.",
    Source.MACHINES,
)
def shared_machine(facts: Facts) -> Iterator[DoctorFinding]:
    sharing: dict[str, list[str]] = defaultdict(list)
    for machine in facts.machines:
        if machine.process.boot:
            sharing[machine.process.boot].append(machine.node)
    make_finding = advice if all(machine.loopback for machine in facts.machines) else warning
    for nodes in sharing.values():
        if len(nodes) > 1:
            command = f"dwctl node replace {nodes[-1]} NEW # with a node on a separate machine"
            yield make_finding(join_first_few(nodes), "the nodes share one kernel", command)


@check(
    "no-witness",
    "Two regions have no witness",
    (
        "Neither region can distinguish an outage of the other from a partition. Both keep serving clients, and a "
        "failover requires --force."
    ),
    Source.CONTROL,
)
def no_witness(facts: Facts) -> Iterator[DoctorFinding]:
    if 1 < len(facts.regions) < SAFE_VOTERS:
        evidence = f"the only regions are {' and '.join(facts.regions)}"
        yield advice("federation", evidence, "dwctl region invite NAME --witness")


CHECKS = (
    no_leader,
    later_changes,
    few_voters,
    split_votes,
    even_voters,
    one_zone,
    voters_in_one_zone,
    shared_machine,
    no_witness,
)
