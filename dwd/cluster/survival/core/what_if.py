"""Answers the question "what if this is lost?" for one snapshot of the cluster.

A request needs a node that serves clients, a quorum in its Raft groups, the cluster's keys, and enough fragments. A
write also needs devices with free space. Whatever is down already counts as lost too.

Invariants:
* A fact that is stale or missing gives UNKNOWN, never SERVES or RECOVERABLE.
* A recovery counts only on a replica that its leader reports as caught up, and a quorum only on voters that are not
  far behind. Without a leader nobody can tell, so the outcome is UNKNOWN.
"""

from collections.abc import Collection, Iterator, Set
from itertools import combinations

from dwd.base.disk_sets import list_disks
from dwd.base.escaping import quote_for_shell
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, GroupId, NodeId
from dwd.base.rescue_hint import CONFIG_OPTION, ISSUE_COMMAND, USE_COMMAND
from dwd.base.units import join_first_few
from dwd.blocks.placement.topology import DeviceHealth
from dwd.cluster.decommission.core.facts import GroupFacts
from dwd.cluster.decommission.core.quorum import format_group_names
from dwd.cluster.survival.core.fragment_check import FragmentCheck
from dwd.cluster.survival.core.loss import Hardware, Loss
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot
from dwd.cluster.survival.core.verdict import Finding, Need, Outcome, Verdict, rank_outcome
from dwd.cluster.survival.core.write_check import WriteCheck
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.raft.core.quorum import majority
from dwd.raft.core.types import MemberRole

REINSTALL = "dwctl help reinstall-one-of-several-nodes"
WITH_EMPTY_DISK = "with an empty disk in place of the dead one"
RECOVER = "dwctl cluster recover plan # then run the command that it prints"


@frozen
class _Replicas:
    """The members of a group, by node. Groups with equal members and states have the same fate."""

    voters: frozenset[NodeId]
    """The members that vote, including witnesses."""
    with_data: frozenset[NodeId]
    working: frozenset[NodeId]
    caught_up: frozenset[NodeId]
    far_behind: frozenset[NodeId]
    has_leader: bool
    is_joint: bool


@frozen
class _Fate:
    """What happens to a group. `text` continues a sentence that starts with the group's name."""

    outcome: Outcome
    text: str
    need: Need = Need.METADATA
    commands: tuple[str, ...] = ()


class WhatIf:
    """Judges any number of losses against one snapshot."""

    def __init__(self, snapshot: SurvivalSnapshot) -> None:
        self.snapshot, self.hardware = snapshot, Hardware(snapshot)
        self.running = snapshot.list_running_nodes()
        self.readable = frozenset(
            view.device
            for view in snapshot.devices
            if view.health is DeviceHealth.UP and view.node in self.running and view.device in snapshot.spaces
        )
        self.writes = WriteCheck(snapshot, self.hardware, self.readable)
        self._fragments = FragmentCheck(snapshot, self.readable)
        self._metadata = MetadataCheck(snapshot, self.hardware, self.running)
        self._failed_over = frozenset(list_absences(snapshot.topology, AbsenceKind.FAILOVER))
        self._reports = snapshot.nodes or {}
        newest = max((report.keyring_version for report in self._reports.values()), default=0)
        self._lacking_keys = {node for node, report in self._reports.items() if 0 < report.keyring_version < newest}

    def ask(self, domains: Loss, *, devices: Collection[DeviceId] = (), data_dirs: Collection[NodeId] = ()) -> Verdict:
        """Judges the loss of `domains`, and of the disks under the devices and data directories.

        The verdict's notes name what else shares those disks, or the machines of the lost nodes.
        """
        asked = Loss(devices=frozenset(devices), data_dirs=frozenset(data_dirs))
        on_disks = self.hardware.select_disks(devices, data_dirs)
        notes = (
            *self.hardware.describe_shared_disks(asked, on_disks),
            *self.hardware.describe_shared_machines(domains.nodes),
            *self._describe_key_choice(on_disks),
        )
        loss = domains.merge(on_disks)
        return Verdict(findings=self.judge(loss).findings, notes=notes, access=self._list_access_commands(loss))

    def judge(self, loss: Loss) -> Verdict:
        """Judges the loss of these nodes, devices and directories.

        The outcome is UNKNOWN if it depends on whether they share a disk that is not identified.
        """
        verdict = self._judge_exactly(loss)
        if verdict.outcome is Outcome.LOST or (doubt := self.hardware.find_doubt(loss)) is None:
            return verdict
        worst = self._judge_exactly(doubt.worst)
        if _summarize(worst) == _summarize(verdict):
            return verdict
        text = f"the disk under {doubt.file_systems} cannot be identified; if it is shared, {worst.reason}"
        return Verdict(findings=(*verdict.findings, Finding(outcome=Outcome.UNKNOWN, need=Need.NODES, text=text)))

    def find_lost_groups(self, loss: Loss) -> tuple[frozenset[GroupId], frozenset[GroupId]]:
        """Returns the Raft groups that would have no replica left, and those with replicas only on nodes that are down.

        A node that can be restored from the metadata copy on its devices keeps its replicas.
        """
        damaged = loss.stopped - loss.nodes
        is_restored = bool(damaged) and self._can_restore(loss, damaged)
        gone = loss.nodes if is_restored else loss.stopped
        survivors = {
            group.group: {each.node for each in group.configuration.members if each.role is not MemberRole.WITNESS}
            - gone
            for group in self.snapshot.groups
            if group.configuration.members
        }
        return (
            frozenset(group for group, nodes in survivors.items() if not nodes),
            frozenset(group for group, nodes in survivors.items() if nodes and nodes.isdisjoint(self.running)),
        )

    def _can_restore(self, loss: Loss, damaged: Set[NodeId]) -> bool:
        """Returns whether only one node is `damaged`, and both a copy of its metadata and its key outlive the loss."""
        node, *others = damaged
        if others or node not in self._reports or self._reports[node].copy_devices <= loss.devices:
            return False
        return self._keeps_key(loss, node)

    def _keeps_key(self, loss: Loss, node: NodeId) -> bool:
        """Returns whether the key to the node's metadata copy survives: in identity_dir, whole, or as two shares."""
        report = self._reports[node]
        if node not in loss.identity_dirs or report.whole_key_devices - loss.devices:
            return True
        disks = [self.hardware.list_disks_under([device], ()) for device in report.share_devices - loss.devices]
        return any(a.isdisjoint(b) for a, b in combinations(disks, 2))

    def _describe_key_choice(self, loss: Loss) -> Iterator[str]:
        """Yields a sentence for each affected node whose disks are too few to keep its key both safe and secret."""
        for node, report in self._reports.items():
            name, key_disks = self.hardware.format_nodes([node]), list_disks(report.identity_disks)
            exposed = [d for d in report.whole_key_devices if not self.hardware.list_disks_under([d], ()) <= key_disks]
            if exposed and (node in loss.stopped or not loss.devices.isdisjoint(exposed)):
                yield (
                    f"{name} has two disks, and each has its whole key so that the other may fail; a discarded one "
                    "reveals encrypted objects unless it is erased; a third disk splits the key"
                )
            elif report.copy_devices - loss.devices and not self._keeps_key(loss, node):
                yield (
                    f"a copy of the metadata of {name} would be left, but not its key: that is rebuilt from two data "
                    "disks, so that one discarded disk reveals no encrypted object"
                )

    def _list_access_commands(self, loss: Loss) -> tuple[str, ...]:
        """Returns the commands that give root on a survivor an operator directory, if a machine's own may be gone."""
        is_any_down = len(self.running) < len(self.snapshot.topology.nodes)
        hosts = self.running - loss.stopped or self.running - loss.nodes
        if not hosts or not (loss.stopped or is_any_down):
            return ()
        comment = f"# on {self.hardware.list_names(hosts)[0]}, if your operator directory is lost"
        return f"{ISSUE_COMMAND} {comment}", f"{USE_COMMAND} {comment}"

    def _judge_exactly(self, loss: Loss) -> Verdict:
        verdict = Verdict(findings=tuple(self._check_without(loss, loss.stopped)))
        if (damaged := loss.stopped - loss.nodes) and verdict.outcome in {Outcome.UNKNOWN, Outcome.LOST}:
            remedies = (self._check_after_restoring(loss, damaged), self._check_after_reinstalling(loss, damaged))
            candidates = (verdict, *(Verdict(findings=findings) for findings in map(tuple, remedies) if findings))
            verdict = min(candidates, key=lambda candidate: rank_outcome(candidate.outcome))
        if unidentified := self.hardware.list_unidentified(loss):
            text = f"{self.hardware.format_nodes(unidentified)} did not report which directories share a disk"
            verdict = Verdict(
                findings=(*verdict.findings, Finding(outcome=Outcome.UNKNOWN, need=Need.NODES, text=text))
            )
        return verdict

    def _check_without(self, loss: Loss, stopped: Set[NodeId]) -> Iterator[Finding]:
        """Checks all needs while the nodes in `stopped` are off. Nothing is said of writes once data is lost."""
        gone = loss.devices | self.hardware.list_devices(stopped)
        stored = [*self._metadata.check(stopped), *self._check_keys(stopped), *self._fragments.check(gone)]
        yield from stored
        if all(finding.outcome is not Outcome.LOST for finding in stored):
            yield from self._check_serving_nodes(stopped)
            yield from self.writes.check(Loss(nodes=frozenset(stopped)), gone)

    def _check_after_reinstalling(self, loss: Loss, damaged: Set[NodeId]) -> Iterator[Finding]:
        """Checks the needs once the `damaged` nodes have joined again as new nodes, with their other devices."""
        gone = loss.devices | self.hardware.list_devices(loss.nodes)
        yield from (*self._metadata.check(loss.stopped), *self._check_keys(loss.stopped))
        names = self.hardware.list_names(damaged)
        yield Finding(
            outcome=Outcome.RECOVERABLE,
            need=Need.FRAGMENTS,
            text=f"the other devices of {join_first_few(names)} would be needed, and come back with a reinstallation",
            commands=tuple(f"{REINSTALL} # for {name}" for name in names),
        )
        yield from self._fragments.check(gone)
        yield from self.writes.check(Loss(nodes=loss.nodes), gone)

    def _check_after_restoring(self, loss: Loss, damaged: Set[NodeId]) -> Iterator[Finding]:
        """Checks the needs once the `damaged` node is restored from its metadata copy. Yields nothing without one."""
        if not self._can_restore(loss, damaged):
            return
        (name,) = self.hardware.list_names(damaged)
        replaced = self.hardware.select_disks(data_dirs=loss.data_dirs).devices
        has_all_devices = self.hardware.list_devices(damaged) - replaced <= self.readable - loss.devices
        has_all_nodes = not loss.nodes and len(self.running) == len(self.snapshot.topology.nodes)
        text = f"{name} would stop until it is restored from the copy on its devices"
        if len(self.snapshot.topology.nodes) > 1:  # only a node that is alone waits for its copy
            text += ", without its last 5 seconds"
        commands: tuple[str, ...] = (f"systemctl start dwd # on {name}, {WITH_EMPTY_DISK}",)
        if not (has_all_devices and has_all_nodes):  # a start would wait for what may have later changes
            restore = f"dwd restore-metadata {CONFIG_OPTION}" + ("" if has_all_devices else " --force")
            commands = (f"{restore} # on {name}, {WITH_EMPTY_DISK}", f"systemctl start dwd # on {name}")
        yield Finding(outcome=Outcome.RECOVERABLE, need=Need.METADATA, text=text, commands=commands)
        yield from self._check_without(loss, loss.nodes)

    def _check_keys(self, stopped: Set[NodeId]) -> Iterator[Finding]:
        survivors = self.running - stopped
        if survivors and survivors <= self._lacking_keys:
            text = f"only {self.hardware.format_nodes(survivors)} would be left, without the cluster's newest key"
            yield Finding(outcome=Outcome.UNKNOWN, need=Need.KEYS, text=text)

    def _check_serving_nodes(self, stopped: Set[NodeId]) -> Iterator[Finding]:
        survivors = self.running - stopped
        if survivors and survivors <= self._failed_over:
            names = self.hardware.list_names(survivors)
            yield Finding(
                outcome=Outcome.RECOVERABLE,
                need=Need.NODES,
                text="every remaining node is failed over, and serves no clients",
                commands=tuple(f"dwctl failover node {quote_for_shell(name)} --return" for name in names),
            )


class MetadataCheck:
    """Checks any number of losses against one snapshot. `running` are the nodes that respond now."""

    def __init__(self, snapshot: SurvivalSnapshot, hardware: Hardware, running: Set[NodeId]) -> None:
        self._hardware, reports = hardware, snapshot.nodes or {}
        self._full = {node for node, report in reports.items() if report.is_full}
        self._unable_to_lead = {node for node, report in reports.items() if not report.can_lead}
        self._groups: dict[_Replicas, list[str]] = {}
        for group in snapshot.groups:
            self._groups.setdefault(_summarize_group(group, running), []).append(group.name)
        self._troubled = [replicas for replicas in self._groups if self._judge(replicas, frozenset())]
        self._by_voter: dict[NodeId, list[_Replicas]] = {}
        for replicas in self._groups:
            for node in replicas.voters:
                self._by_voter.setdefault(node, []).append(replicas)

    def check(self, stopped: Set[NodeId]) -> Iterator[Finding]:
        """Yields a finding for each kind of trouble that groups have without these nodes."""
        affected = (replicas for node in sorted(stopped) for replicas in self._by_voter.get(node, ()))
        names_by_fate: dict[_Fate, list[str]] = {}
        for replicas in dict.fromkeys((*self._troubled, *affected)):
            if fate := self._judge(replicas, stopped):
                names_by_fate.setdefault(fate, []).extend(self._groups[replicas])
        for fate, names in names_by_fate.items():
            text = f"{format_group_names(names)} {fate.text}"
            yield Finding(outcome=fate.outcome, need=fate.need, text=text, commands=fate.commands)

    def _judge(self, replicas: _Replicas, stopped: Set[NodeId]) -> _Fate | None:
        voters, quorum = replicas.working & replicas.voters - stopped, majority(len(replicas.voters))
        if replicas.with_data and replicas.with_data <= stopped:
            return _Fate(outcome=Outcome.LOST, text="would have no replica left")
        if not replicas.has_leader:
            return _Fate(outcome=Outcome.UNKNOWN, text="cannot be assessed without a leader: see `dwctl why cluster`")
        if replicas.is_joint and not replicas.voters.isdisjoint(stopped):
            return _Fate(outcome=Outcome.UNKNOWN, text="cannot be assessed during a change of voters")
        if len(voters) < quorum or voters.isdisjoint(replicas.with_data):
            return self._judge_recovery(replicas, stopped)
        return self._judge_quorum(replicas, voters, quorum)

    def _judge_quorum(self, replicas: _Replicas, voters: Set[NodeId], quorum: int) -> _Fate | None:
        """Checks that the remaining `voters`, which are a majority, can elect a leader and commit."""
        current = voters - replicas.far_behind
        if len(current) < quorum or current.isdisjoint(replicas.with_data):
            return self._describe_lag(voters - current)
        if current & replicas.with_data <= self._unable_to_lead:
            names = self._hardware.format_nodes(current & replicas.with_data)
            return _Fate(outcome=Outcome.UNKNOWN, text=f"would have to be led by {names}, whose clock is wrong")
        if len(current - self._full) < quorum:
            names = self._hardware.format_nodes(current & self._full)
            text = f"would reject new objects, because the metadata disk of {names} is full"
            command = "dwctl help free-a-full-metadata-disk"
            return _Fate(outcome=Outcome.RECOVERABLE, text=text, need=Need.WRITES, commands=(command,))
        return None

    def _judge_recovery(self, replicas: _Replicas, stopped: Set[NodeId]) -> _Fate:
        survivors = replicas.with_data - stopped
        if not survivors & replicas.working:
            names = self._hardware.format_nodes(survivors)
            return _Fate(outcome=Outcome.LOST, text=f"would have no replica left, unless that on {names} comes back")
        if not survivors & replicas.working & replicas.caught_up:
            return self._describe_lag(survivors & replicas.working)
        if len(replicas.voters) == 1:
            text = "would stop until recovered from the metadata mirror, which has every acknowledged write"
        else:
            text = "would have no quorum until recovered, which can lose the writes of the last moments"
        return _Fate(outcome=Outcome.RECOVERABLE, text=text, commands=(RECOVER,))

    def _describe_lag(self, lagging: Set[NodeId]) -> _Fate:
        names = self._hardware.format_nodes(lagging)
        return _Fate(outcome=Outcome.UNKNOWN, text=f"would depend on {names}, which has not caught up")


def _summarize(verdict: Verdict) -> tuple[Outcome, bool, tuple[str, ...]]:
    """Returns what a verdict promises, without its reasons."""
    return verdict.outcome, verdict.reads_continue, verdict.commands


def _summarize_group(group: GroupFacts, running: Set[NodeId]) -> _Replicas:
    members = group.configuration.members
    return _Replicas(
        voters=group.voters,
        with_data=frozenset(member.node for member in members if member.role is not MemberRole.WITNESS),
        working=group.working & running,
        caught_up=group.working - group.lagging,
        far_behind=group.far_behind,
        has_leader=group.leader in running,
        is_joint=group.configuration.is_joint,
    )
