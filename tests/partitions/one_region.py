"""Five nodes under faults of their links, with a client at each. The history of all clients must be linearizable."""

import asyncio
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path

from tests.history.clients import BUCKET, S3, Client, Keys
from tests.history.record import History, Outcome, is_acknowledged
from tests.history.verdict import judge
from tests.history.world import CLOCK
from tests.partitions.hosts import Host, sent_by, start_and_join
from tests.partitions.results import Result
from tests.support import child_processes
from tests.support.daemons.harness import until

GAP_SECONDS_MAX = 3.0
LINE_GAP_SECONDS_MAX = 4.0
"""The ends of a line find each other hop by hop, through three nodes."""
HEAL_SECONDS = 10.0
PAUSE_SECONDS = 0.1
"""Between two requests of a client. Five daemons share the machine with the clients."""


@dataclass
class Plan:
    """What each host drops. `apart` have no path to a majority. `found` is what the doctor must name."""

    drops: dict[Host, list[str]] = field(default_factory=dict)
    apart: tuple[Host, ...] = ()
    found: str = ""

    def between(self, one: Host, others: list[Host], which: str = "") -> Plan:
        self.drops.setdefault(one, []).append(f"{sent_by(*others)} {which}")
        for other in others:
            self.drops.setdefault(other, []).append(f"{sent_by(one)} {which}")
        return self


def ring(hosts):
    plan = Plan(found="broken-link")
    for place, host in enumerate(hosts):
        plan.between(host, [hosts[(place + 2) % 5]])
    return plan


def line(hosts):
    return ring(hosts).between(hosts[0], [hosts[4]])


FAULTS = {
    "none": lambda _: Plan(),
    "leader cut off": lambda h: Plan(apart=(h[0],)).between(h[0], h[1:]),
    "one link cut": lambda h: Plan(found="broken-link").between(h[0], [h[1]]),
    "one port barred": lambda h: Plan({h[0]: [f"{sent_by(h[1])} tcp dport 7400"]}, found="broken-link"),
    "ring": ring,
    "line": line,
    "mtu 1400": lambda h: Plan(found="wrong-mtu").between(h[0], h[1:], "meta length > 1400"),
    "15 % loss": lambda h: Plan().between(h[0], h[1:], "numgen random mod 100 < 15"),
}
"""Each is given the hosts, with the leader of the shard first."""


def play(root: Path, only: list[str], seconds: float) -> Iterator[Result]:
    if not (faults := [name for name in only or FAULTS if name in FAULTS]):
        return
    with ExitStack() as stack, asyncio.Runner() as runner:
        hosts = _cluster(root, stack)
        history, keys, began = History(), Keys(), CLOCK.monotonic()
        for name in faults:
            yield runner.run(_hold(name, hosts, history, keys, began, seconds))
        verdict = judge(history)
        wrong = () if verdict.good else (str(verdict),)
        yield Result(fault="the history of all these", seen=f"{len(history.operations)} operations", wrong=wrong)


def _cluster(root: Path, stack: ExitStack) -> list[Host]:
    hosts = [Host(root, f"n{at}", f"10.77.0.{at}", stack) for at in range(1, 6)]
    first = start_and_join(hosts)

    def settled():
        status = first.dwctl("cluster", "status").good().json
        return status["health"] == "healthy" and [one["state"] for one in status["devices"]] == ["active"] * 5

    until("five nodes serve", lambda: settled() and all(host.passes("ready") for host in hosts), seconds=180)
    until("the layout has five devices", lambda: first.dwctl("bucket", "create", BUCKET, "--profile", "rs-3-2").good())
    for host in hosts:
        child_processes.require_running(host.process.pid)
    return hosts


async def _hold(name: str, hosts: list[Host], history: History, keys: Keys, began: float, seconds: float) -> Result:
    plan = FAULTS[name](await asyncio.to_thread(_leader_first, hosts))
    doors = [S3(hosts[0].s3_settings(), {host.name: f"http://{host.s3}"}) for host in hosts]
    stop, first = asyncio.Event(), len(history.operations)  # no two clients have one number

    async def work(client: Client) -> None:
        while not stop.is_set():
            await client.step()
            await asyncio.sleep(PAUSE_SECONDS)

    async with asyncio.TaskGroup() as group:
        for number, door in enumerate(doors, first):
            group.create_task(work(Client(number, 1, door, keys, history, began)))
        await asyncio.sleep(2)
        start = CLOCK.monotonic() - began
        await asyncio.gather(*(asyncio.to_thread(host.drop, *rules) for host, rules in plan.drops.items()))
        await asyncio.sleep(seconds)
        end = CLOCK.monotonic() - began
        wrong = await asyncio.to_thread(_what_is_told, plan, hosts)
        await asyncio.gather(*(asyncio.to_thread(host.drop) for host in plan.drops))
        await asyncio.sleep(HEAL_SECONDS)
        stop.set()
    for door in doors:
        await door.close()
    served = [host.name for host in hosts if host not in plan.apart]
    gap, where = max((_gap(history, node, start, end), node) for node in served)
    during = [one for one in history.operations if one.node in served and start <= one.end <= end]
    failed = [one for one in during if one.outcome in {Outcome.REFUSED, Outcome.UNKNOWN}]
    if gap > (gap_max := LINE_GAP_SECONDS_MAX if name == "line" else GAP_SECONDS_MAX):
        wrong.append(f"{where} completed nothing for more than {gap_max:.0f} s")
    wrong += [
        f"{node} wrote nothing"
        for node in served
        if not any(one.node == node and is_acknowledged(one) for one in during)
    ]
    seen = [f"{len(failed)} of {len(during)} requests failed"]
    seen += [f"    {one.verb.value} at {one.node}, second {one.end - start:.1f}: {one.said!r}" for one in failed[:3]]
    return Result(fault=name, gap_seconds=gap, seen="\n".join(seen), wrong=tuple(wrong))


def _leader_first(hosts: list[Host]) -> list[Host]:
    def direct():
        nodes = hosts[0].dwctl("node", "links").exits(0, 1).json["nodes"]
        return [link["state"] for node in nodes for link in node["links"]] == ["direct"] * 20

    until("all links are direct", direct)
    status = hosts[0].dwctl("cluster", "status").good().json
    leader = next(group["leader"] for group in status["groups"] if group["group"] == 1)
    name = next(node["name"] for node in status["nodes"] if node["id"] == leader)
    return sorted(hosts, key=lambda host: host.name != name)


def _what_is_told(plan: Plan, hosts: list[Host]) -> list[str]:
    wrong = [f"/health/ready of {one.name} is wrong" for one in hosts if one.passes("ready") == (one in plan.apart)]
    if plan.found:
        checks = hosts[0].dwctl("doctor").json["checks"]
        if not next(check for check in checks if check["name"] == plan.found)["findings"]:
            wrong.append(f"the doctor does not find {plan.found}")
    return wrong


def _gap(history: History, node: str, start: float, end: float) -> float:
    """Returns the longest time in which the node's client completed no request."""
    done = (one.end for one in history.operations if one.node == node and one.outcome in {Outcome.OK, Outcome.FAILED})
    return max(later - earlier for earlier, later in pairwise([start, *(at for at in done if start < at < end), end]))
