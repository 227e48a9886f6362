"""Checks that the system gives each daemon the descriptors, memory and processors that it needs."""

from collections.abc import Iterator

from dwd.base.connection_shares import count_needed_connections
from dwd.base.limits import DEVICE_PROCESS_BYTES, PROCESS_BYTES
from dwd.base.units import MIB, counted, format_bytes
from dwd.features.diagnosis.core.check import DoctorFinding, check, critical, warning
from dwd.features.diagnosis.core.facts import Facts, Source

NEARLY_ALL = 0.9
SWAPPED_BYTES_MAX = 32 * MIB
DESCRIPTORS_USUAL = 131_072
"""The file descriptor limit that deploy/systemd/dwd.service sets."""


@check(
    "descriptors",
    "The file descriptor limit is too low",
    "The daemon accepts fewer connections than its settings allow, and rejects clients.",
    Source.MACHINES,
)
def descriptors(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        limit, used = machine.process.descriptors_limit, machine.process.descriptors_open
        wanted = max(DESCRIPTORS_USUAL, 2 * machine.descriptors_needed, 2 * used)
        command = f"systemctl edit dwd # on {machine.node}: LimitNOFILE={wanted}"
        if used > limit * NEARLY_ALL:
            yield critical(machine.node, f"{used:,} of {limit:,} file descriptors are in use", command)
        elif limit < machine.descriptors_needed:
            evidence = (
                f"the limit is {limit:,} file descriptors, but the settings require {machine.descriptors_needed:,}"
            )
            yield warning(machine.node, evidence, command)


@check(
    "grpc-connections",
    "A node accepts too few gRPC connections for the cluster",
    "Under load or during a rebuild, it refuses object data from some processes of other nodes.",
    Source.MACHINES,
)
def check_grpc_connections(facts: Facts) -> Iterator[DoctorFinding]:
    children = {machine.node: machine.gateway_workers + machine.device_processes for machine in facts.machines}
    peers, silent = len(facts.nodes) - 1, max(0, len(facts.nodes) - len(children))
    total = sum(children.values()) + silent * max(children.values(), default=0)
    for machine in facts.machines:
        limit, needed = machine.grpc_connections_max, count_needed_connections(peers, total - children[machine.node])
        if peers > 0 and 0 < limit < needed and len(machine.disks) > 1:  # a node without devices gets no object data
            evidence = f"the limit is {limit:,} connections, but {len(facts.nodes):,} nodes need {needed:,}"
            step = "raise [limits] grpc_connections_max, and LimitNOFILE if needed; then restart the node"
            yield warning(machine.node, evidence, f"dwctl config show {machine.node} # {step}")


@check("memory", "A daemon has too little memory", "The kernel may kill the daemon under load.", Source.MACHINES)
def memory(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        limit, used = machine.process.memory_limit, machine.process.resident
        needed = PROCESS_BYTES * (1 + machine.gateway_workers) + DEVICE_PROCESS_BYTES * machine.device_processes
        command = f"systemctl edit dwd # on {machine.node}: MemoryMax={2 * max(needed, used) // MIB}M, or add memory"
        if used > limit * NEARLY_ALL:
            yield critical(machine.node, f"using {format_bytes(used)} of {format_bytes(limit)}", command)
        elif limit < needed:
            evidence = f"the limit is {format_bytes(limit)}, but the daemon needs {format_bytes(needed)} under load"
            yield warning(machine.node, evidence, command)


@check(
    "swap",
    "A daemon is partly swapped out",
    "The daemon stalls whenever it accesses those pages, which triggers elections.",
    Source.MACHINES,
)
def swap(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        if machine.process.swapped > SWAPPED_BYTES_MAX:
            evidence = f"{format_bytes(machine.process.swapped)} is swapped out"
            yield warning(machine.node, evidence, f"systemctl set-property dwd MemorySwapMax=0 # on {machine.node}")


@check(
    "processors",
    "A node has fewer CPU cores than processes",
    "Heartbeats queue behind requests, which causes leader changes.",
    Source.MACHINES,
)
def processors(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        cores, workers = machine.process.cores, machine.gateway_workers
        if cores < 1:
            command = f"systemctl set-property dwd CPUQuota= # on {machine.node}"
            yield warning(machine.node, f"the CPU quota is {cores:.0%} of one core", command)
        elif workers > cores:
            command = f"dwctl config show {machine.node} # lower [gateway] workers"
            yield warning(machine.node, f"running {counted(workers, 'gateway worker')} on {cores:g} cores", command)


CHECKS = (descriptors, check_grpc_connections, memory, swap, processors)
