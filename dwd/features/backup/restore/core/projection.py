"""Projects how long a restore takes, from its versions and bytes, its nodes, its limit, and measured speeds.

A model gives the time of each step at a nominal speed. A measurement scales that time by how much longer the measured
work took than the model says. What stays an assumption is the cost of a version compared with that of a byte, and the
gain from a different number of nodes.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum

from dwd.base.estimates import Speed, Work
from dwd.base.frozen import frozen
from dwd.base.units import MIB, counted, format_bytes, format_duration, format_time_left

CORES_PER_NODE = 2
"""The cores that a node's slices keep busy in a cluster, including the work of the nodes that store the replicas."""
NODES_PER_SHARD = 3
"""How many nodes can write small versions at full speed to one metadata shard."""


class Step(StrEnum):
    WRITE = "writing"
    READ_BACK = "reading back"


NOMINAL_SPEEDS = {
    Step.WRITE: Speed(objects_per_second=3_500, bytes_per_second=120 * MIB),
    Step.READ_BACK: Speed(objects_per_second=5_000, bytes_per_second=300 * MIB),
}
"""The speeds of one node. Source: the restores in docs/performance.md."""


@frozen
class Machine:
    """The machine of a node. Nodes that share one have the same `id`."""

    id: str
    cores: int


@frozen
class Crew:
    """The nodes that take part in a restore. `speedup` is their nominal speed as a multiple of one node's."""

    nodes: int = 1
    speedup: float = 1.0
    shards: int = 1

    def estimate_seconds(self, step: Step, work: Work) -> float:
        for_objects = min(self.speedup, NODES_PER_SHARD * self.shards)
        share = Work(objects=work.objects / for_objects, bytes=work.bytes / self.speedup)
        return NOMINAL_SPEEDS[step].estimate_seconds(share)


def form_crew(machines: Sequence[Machine], shards: int) -> Crew:
    """Returns the crew of the nodes on these machines, which has one entry for each node."""
    cores = sum({machine.id: machine.cores for machine in machines}.values())
    return Crew(nodes=len(machines), speedup=max(1.0, min(len(machines), cores / CORES_PER_NODE)), shards=shards)


@frozen
class Measurement:
    """How long one step of a restore took without a limit. `job` is a phrase like "drill j7"."""

    job: str
    work: Work
    seconds: float
    crew: Crew
    location: str = ""
    """The location of the repository."""


@frozen
class Projection:
    """The seconds of each step, and sentences that say what they rest on."""

    steps: Mapping[Step, float]
    nodes: int
    basis: tuple[str, ...]

    @property
    def seconds(self) -> float:
        return sum(self.steps.values())

    def __str__(self) -> str:
        steps = ", ".join(f"{step} {_format_seconds(seconds)}" for step, seconds in self.steps.items())
        return f"about {_format_seconds(self.seconds)} on {counted(self.nodes, 'node')} ({steps})"


def project_restore(
    work: Mapping[Step, Work],
    crew: Crew,
    measured: Mapping[Step, Measurement],
    *,
    bytes_per_second: int = 0,
    read_bytes_per_second: float = 0.0,
) -> Projection:
    """Projects the time of these steps.

    `bytes_per_second` is the restore's limit. `read_bytes_per_second` is how fast one node has just read from the
    repository. It counts only if no writing was measured. Either may be 0.
    """
    steps, basis = dict[Step, float](), list[str]()
    for step, amount in work.items():
        seconds = crew.estimate_seconds(step, amount)
        if known := measured.get(step):
            seconds *= known.seconds / known.crew.estimate_seconds(step, known.work)
            reason = _describe_measurement(known, crew)
        elif step is Step.WRITE and read_bytes_per_second:
            seconds = max(seconds, amount.bytes / (read_bytes_per_second * crew.nodes))
            reason = f"a nominal speed, and the {format_bytes(int(read_bytes_per_second))}/s of a test read by one node"
        else:
            reason = "a nominal speed"
        if bytes_per_second and amount.bytes / bytes_per_second > seconds:
            seconds, reason = amount.bytes / bytes_per_second, f"the limit of {format_bytes(bytes_per_second)}/s"
        steps[step] = seconds
        basis.append(f"the time for {step} {describe_work(amount)} rests on {reason}")
    return Projection(steps=steps, nodes=crew.nodes, basis=tuple(basis))


def describe_work(work: Work) -> str:
    return f"{counted(round(work.objects), 'version', commas=True)} ({format_bytes(round(work.bytes))})"


def _describe_measurement(known: Measurement, crew: Crew) -> str:
    took = f"{describe_work(known.work)} in {format_duration(known.seconds)} on {counted(known.crew.nodes, 'node')}"
    scaled = "" if known.crew.nodes == crew.nodes else f", scaled to {counted(crew.nodes, 'node')}"
    return f"the speed measured in {known.job}: {took}{scaled}"


def _format_seconds(seconds: float) -> str:
    return format_time_left(max(1, round(seconds)))
