"""Whether the system gives each daemon the descriptors, memory and processors that it needs."""

from __future__ import annotations

from collections.abc import Iterator

from dwd.base.units import MIB, counted, format_bytes
from dwd.features.diagnosis.core.check import DoctorFinding, check, critical, warning
from dwd.features.diagnosis.core.facts import Facts, Source

NEARLY_ALL = 0.9
PROCESS_BYTES = 512 * MIB
"""What a daemon or gateway worker takes at the peaks of docs/performance.md, rounded up."""
SWAPPED_BYTES_MAX = 32 * MIB
DESCRIPTORS_USUAL = 65_536
"""The limit in deploy/systemd/dwd.service."""


@check(
    "descriptors",
    "A daemon may open too few files",
    "It takes fewer connections than its settings allow, and turns clients away.",
    Source.MACHINES,
)
def descriptors(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        limit, used = machine.process.descriptors_limit, machine.process.descriptors_open
        wanted = max(DESCRIPTORS_USUAL, 2 * machine.descriptors_needed, 2 * used)
        command = f"systemctl edit dwd # on {machine.node}: LimitNOFILE={wanted}"
        if used > limit * NEARLY_ALL:
            yield critical(machine.node, f"{used:,} of its {limit:,} descriptors are in use", command)
        elif limit < machine.descriptors_needed:
            evidence = f"it may have {limit:,} descriptors, and its settings need {machine.descriptors_needed:,}"
            yield warning(machine.node, evidence, command)


@check("memory", "A daemon has too little memory", "The kernel kills it under load.", Source.MACHINES)
def memory(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        limit, used = machine.process.memory_limit, machine.process.resident
        needed = PROCESS_BYTES * (1 + machine.gateway_workers)
        command = f"systemctl edit dwd # on {machine.node}: MemoryMax={2 * max(needed, used) // MIB}M, or add memory"
        if used > limit * NEARLY_ALL:
            yield critical(machine.node, f"it holds {format_bytes(used)} of {format_bytes(limit)}", command)
        elif limit < needed:
            evidence = f"it may have {format_bytes(limit)}, and needs {format_bytes(needed)} under load"
            yield warning(machine.node, evidence, command)


@check(
    "swap",
    "A daemon is partly swapped out",
    "It stalls whenever it needs those pages, which starts elections.",
    Source.MACHINES,
)
def swap(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        if machine.process.swapped > SWAPPED_BYTES_MAX:
            evidence = f"{format_bytes(machine.process.swapped)} of it lie in swap"
            yield warning(machine.node, evidence, f"systemctl set-property dwd MemorySwapMax=0 # on {machine.node}")


@check(
    "processors",
    "A node has fewer cores than processes",
    "Heartbeats wait behind requests, and leaders lose their groups.",
    Source.MACHINES,
)
def processors(facts: Facts) -> Iterator[DoctorFinding]:
    for machine in facts.machines:
        cores, workers = machine.process.cores, machine.gateway_workers
        if cores < 1:
            command = f"systemctl set-property dwd CPUQuota= # on {machine.node}"
            yield warning(machine.node, f"its quota is {cores:.0%} of one core", command)
        elif workers > cores:
            command = f"dwctl config show {machine.node} # lower [gateway] workers"
            yield warning(machine.node, f"it runs {counted(workers, 'gateway worker')} on {cores:g} cores", command)


CHECKS = (descriptors, memory, swap, processors)
