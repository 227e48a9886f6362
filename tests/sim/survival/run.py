"""Compares the survival model's claims with the truth, in clusters drawn from seeds: `make sim-survival`.

For each cluster it asks about every node, disk and zone, and about random combinations. A claim is false if a block
would be unreadable, a real write would fail, a group could not elect a leader or be recovered, or the printed commands
would not help. A settled cluster must also get the best answer that is true, so that "unknown" cannot pass.
"""

import argparse
import asyncio
import logging
import shlex
import sys
from collections import Counter

import structlog

from dwd.base.ids import parse_hex_id
from dwd.base.policy import Goal
from dwd.cluster.survival.core.fragment_check import GOAL_ONLY
from dwd.cluster.survival.core.loss import Loss
from dwd.cluster.survival.core.verdict import Outcome
from dwd.cluster.survival.core.what_if import REINSTALL, WhatIf
from dwd.meta.core.control.rows import DeviceState
from dwd.raft.core.types import MemberRole
from dwd.raft.quorum_loss.plan import GroupMember, NodeReport, ReplicaReport, make_plan
from tests.sim.survival.world import COMMIT, draw_world

QUESTIONS = 6
NEW_NODES_MAX = 7


async def check_seed(seed, outcomes=None):
    """Returns the false claims about this seed's cluster, and counts all claims in `outcomes`."""
    world, is_settled = await draw_world(seed)
    model, faults = WhatIf(world.take_snapshot()), []
    for nodes, zone, devices, data_dirs in draw_questions(world):
        domains = Loss(nodes=frozenset(nodes))
        if zone:
            domains = domains.merge(model.hardware.select_domain(Goal.ZONE, zone))
        verdict = model.ask(domains, devices=devices, data_dirs=data_dirs)
        if outcomes is not None:
            outcomes[verdict.outcome.value] += 1
        disks = {world.disks[owner] for owner in (*devices, *data_dirs)}
        stopped = {
            n for n, row in world.nodes.items() if n in nodes or row.domain.zone == zone or world.disks[n] in disks
        }
        if fault := await check_claim(world, verdict, stopped, disks, is_settled=is_settled):
            asked = f"nodes {nodes}, zone {zone!r}, devices {devices}, data_dirs {data_dirs}"
            faults.append(f"seed {seed}, after {world.story}, without {asked}: {fault}; the claim: {verdict}")
    return faults


def draw_questions(world):
    random, nodes, devices = world.random, sorted(world.list_running()), sorted(world.list_readable())
    singles = [
        ([], "", [], []),
        *(([node], "", [], []) for node in nodes),
        *(([], "", [device], []) for device in devices),
        *(([], "", [], [node]) for node in nodes[:1]),
        *(([], zone, [], []) for zone in sorted({row.domain.zone for row in world.nodes.values()})),
    ]
    combined = [
        (
            random.sample(nodes, random.randint(0, len(nodes) - 1)),
            "",
            random.sample(devices, min(len(devices), count)),
            [],
        )
        for count in (0, 1, 2)
    ]
    return random.sample(singles, min(len(singles), QUESTIONS - len(combined))) + combined


async def check_claim(world, verdict, stopped, disks, *, is_settled):
    """Makes the loss happen in a copy of the world. Returns what contradicts the verdict, or an empty string."""
    after = world.copy()
    for node in stopped:
        after.stop_node(node)
    for device in world.list_readable():
        if world.disks[device] in disks:
            after.set_device_state(device, DeviceState.FAILED)
    running = after.list_running()
    has_metadata, has_quorums = can_recover(after, running), all(after.find_leader(g, running) for g in after.groups)
    is_readable = has_quorums and has_fragments(after)
    for name in (command.rpartition(" ")[2] for command in verdict.commands if command.startswith(REINSTALL)):
        after.start_node(int(name.removeprefix("n")))
    has_data = has_metadata and has_fragments(after)
    if verdict.outcome in {Outcome.SERVES, Outcome.RECOVERABLE} and not has_data:
        return "data is lost"
    if verdict.reads_continue and not is_readable:
        return "reads stop"
    if verdict.outcome is Outcome.SERVES:
        return "" if await can_keep_writing(after) else "writes fail"
    if verdict.outcome is Outcome.RECOVERABLE:
        if is_settled and is_readable and after.list_running() == running and await can_write(after):
            return "it keeps serving"
        return await run_commands(after, verdict.commands, has_quorums=has_quorums)
    if is_settled and verdict.outcome is Outcome.UNKNOWN:
        is_new_data_in_doubt = has_data and any(GOAL_ONLY in finding.text for finding in verdict.findings)
        return "" if is_new_data_in_doubt else "everything is known"
    return "no data is lost" if is_settled and has_data else ""


def has_fragments(world):
    readable = world.list_readable()
    return all(world.is_readable(row, readable) for row in world.rows)


async def can_write(world):
    for policy in world.policies:
        if not all(await world.write_everywhere(policy)):
            return False
    return True


async def can_keep_writing(world):
    can_write_now = await can_write(world)
    if not (can_write_now and world.is_layout_due):
        return can_write_now
    world.apply_layout()
    return await can_write(world)


def can_recover(world, running):
    """Returns whether every group can elect a leader, or gets all committed entries back from a recovery."""
    lost = {group: replicas for group, replicas in world.groups.items() if not world.find_leader(group, running)}
    reports = [
        NodeReport(
            node=node,
            epoch=0,
            replicas=tuple(
                report_replica(group, replicas, node) for group, replicas in lost.items() if node in replicas
            ),
        )
        for node in running
    ]
    plan = make_plan(reports, world.nodes, lost)
    return all(group.chosen and group.kept == COMMIT for group in plan.groups)


def report_replica(group, replicas, node):
    own = replicas[node]
    return ReplicaReport(
        group=group,
        replica=node,
        term=2,
        last_term=2,
        last_index=own.last,
        commit=own.last,
        leads=False,
        doubtful=False,
        unfit="witness" if own.role is MemberRole.WITNESS else "",
        members=tuple(
            GroupMember(node=n, replica=n, votes=r.role is not MemberRole.LEARNER) for n, r in replicas.items()
        ),
        outgoing=(),
    )


async def run_commands(world, commands, *, has_quorums):
    """Does what the commands do. Returns what is still wrong afterwards, or an empty string."""
    for command in commands:
        match shlex.split(command, comments=True)[1:]:
            case ["cluster", "recover", "plan"]:
                has_quorums = True
            case ["operator-issue", *_] | ["context", "use", _]:
                pass  # the world has no credentials
            case ["help", "reinstall-one-of-several-nodes"]:
                pass  # the node is back already
            case ["node", "join-token"]:
                for number in range(NEW_NODES_MAX):
                    world.add_node("abc"[number % 3], [1])
            case ["node", "remove", name, "--force", *_]:
                world.remove_node(int(name.removeprefix("n")))
            case ["device", "retire", device, "--force"]:
                world.set_device_state(parse_hex_id(device), DeviceState.LOST)
            case ["settings", "set", assignment]:
                world.set_setting(*assignment.split("="))
            case _:
                return f"`{command}` is not a known command"
    if not has_quorums:
        return "no command restores the quorum"
    world.apply_layout()
    return "" if await can_write(world) else "writes fail after the commands"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=3000)
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    arguments, outcomes, failed = parser.parse_args(), Counter(), 0
    for seed in range(arguments.seed, arguments.seed + arguments.seeds):
        if faults := asyncio.run(check_seed(seed, outcomes)):
            failed += 1
            print(faults[0], f"  again: python -m tests.sim.survival.run --seed {seed} --seeds 1", sep="\n", flush=True)
    print(f"{arguments.seeds} seeds, {failed} with false claims; {outcomes.total()} claims: {dict(outcomes)}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
