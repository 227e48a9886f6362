"""Two nodes are restarted in turns under clients. The one that stays answers every request, and nothing is lost."""

import asyncio
from itertools import cycle, islice

import pytest

from dwd.base.errors import DwError
from tests.history.clients import BUCKET, S3, TIMEOUT_SECONDS, Client, Keys
from tests.history.record import History, Outcome
from tests.history.run import _make_bucket, _settle
from tests.history.verdict import judge
from tests.history.world import CLOCK, World
from tests.support.daemons.harness import until
from tests.support.sampling import by_form

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
CLIENTS = 3
PAUSE_SECONDS = 0.05
OPERATIONS_ALONE = 20
"""How many operations a node must complete while the other is off."""


def await_repair(world):
    def is_healthy():
        try:
            return world.status().health == "healthy"
        except DwError:
            return False

    until("the cluster is healthy", is_healthy, seconds=120)
    world.dwctl("wait", "cluster=healthy", "heal=done", "--timeout", "2m").good()


def reboot_in_turns(world, history, began, count):
    """Returns (node, start, end) for each reboot."""
    reboots = []
    for name in islice(cycle(world.names), count):
        start = CLOCK.monotonic() - began
        world.stop(name)
        stopped = len(history.operations)

        def has_served_alone(stopped=stopped):
            return sum(done.outcome is Outcome.OK for done in history.operations[stopped:]) >= OPERATIONS_ALONE

        until("the other node serves alone", has_served_alone)
        world.start(name)
        await_repair(world)
        reboots.append((name, start, CLOCK.monotonic() - began))
    return reboots


async def play(world, history, count):
    endpoints, keys, began = {name: world.endpoint(name) for name in world.names}, Keys(), CLOCK.monotonic()
    s3 = S3(world.s3, endpoints, connect_seconds=TIMEOUT_SECONDS)  # on a busy machine, the client itself can stall

    async def work(client):
        while not rebooting.done():
            await client.step()
            await asyncio.sleep(PAUSE_SECONDS)

    try:
        await _make_bucket(s3, world)
        world.dwctl("bucket", "set-profile", BUCKET, "auto", "--allow-fallback", "--yes").good()
        await_repair(world)
        clients = [Client(number, history.seed, s3, keys, history, began) for number in range(CLIENTS)]
        async with asyncio.TaskGroup() as tasks:
            rebooting = tasks.create_task(asyncio.to_thread(reboot_in_turns, world, history, began, count))
            for client in clients:
                tasks.create_task(work(client))
        assert await _settle(world, clients[0], keys) == []
    finally:
        await s3.close()
    return rebooting.result()


def test_node_that_stays_answers_every_request_while_the_two_reboot_in_turns(tmp_path):
    world, history, count = World(tmp_path, nodes=2), History(seed=1), by_form(short=4, long=50)
    try:
        world.up()
        reboots = asyncio.run(play(world, history, count))
        world.read_logs()
        logs = "".join(world.folder.log(name).read_text(errors="replace") for name in world.names)
    finally:
        world.down()

    def is_excused(operation):
        return any(
            operation.node == name and start <= operation.end and operation.start <= end for name, start, end in reboots
        )

    failed = [done for done in history.operations if done.outcome in {Outcome.REFUSED, Outcome.UNKNOWN}]
    verdict = judge(history)
    print(f"{count} reboots, {len(history.operations) - len(failed)} answers; {verdict}")  # noqa: T201 - for -s
    assert [operation for operation in failed if not is_excused(operation)][:3] == []
    assert verdict.good, str(verdict)
    assert world.alarms == []
    assert logs.count("votes handed over") == count
