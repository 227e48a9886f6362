"""What the project wants of each figure, and how far a run is from it."""

from dataclasses import dataclass
from enum import StrEnum

KIB, MIB = 1024, 1024 * 1024
SIZES = (4 * KIB, 64 * KIB, MIB, 16 * MIB)
LARGE, CROWD, LISTED_KEYS = 128 * MIB, 64, 10_000

MINIO, SEAWEEDFS, CEPH, HEALTHY = "MinIO", "SeaweedFS", "Ceph", "healthy"


class State(StrEnum):
    """How our cluster runs; peers always run as usual."""

    USUAL = ""
    DEGRADED = "two dead"
    CLEAR = "bulk clear"


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """What a store is asked to do."""

    verb: str
    size: int
    concurrency: int
    state: State = State.USUAL


OF_SEAWEEDFS = {
    "put": dict(zip(SIZES, (1.0, 1.5, 2.5, 3.0), strict=True)),
    "get": dict(zip(SIZES, (1.5, 1.0, 1.0, 0.9), strict=True)),
    "list": {KIB: 1.5},
    "delete": {KIB: 1.0},
}
CLEAR_OF_SEAWEEDFS, OF_CEPH, DEGRADED_OF_HEALTHY = 1.0, 1.5, 0.8


def ratios_wanted(case: Case) -> dict[str, float | None]:
    """Return the yardsticks of a case, each with the least ratio to its rate; None where there is no aim."""
    if case.state is State.DEGRADED:
        return {HEALTHY: DEGRADED_OF_HEALTHY}
    if case.state is State.CLEAR:
        return {SEAWEEDFS: CLEAR_OF_SEAWEEDFS}
    lone_sync = case == Case(verb="put", size=4 * KIB, concurrency=1)  # SeaweedFS does not wait for the disk
    return {SEAWEEDFS: None if lone_sync else OF_SEAWEEDFS[case.verb].get(case.size), CEPH: OF_CEPH}


def of_minio(case: Case) -> float:
    """Return the least ratio to MinIO's rate, with TLS everywhere."""
    if case.verb == "delete":
        return 3.0
    return 1.0 if case.concurrency == 1 else dict(zip(SIZES, (2.5, 1.5, 1.25, 1.0), strict=True)).get(case.size, 1.0)


def of_etcd(verb: str, concurrency: int) -> float:
    """Return the least ratio to etcd's rate of commits ("put") or of linearizable reads."""
    if verb == "put":
        return 0.6 if concurrency == 1 else 1.0
    return 1.3


BUDGET_MS = {
    (verb, size): budget
    for verb, budgets in (("put", (0.9, 2.2, 8.0, 90.0)), ("get", (0.35, 0.7, 2.2, 18.0)))
    for size, budget in zip(SIZES, budgets, strict=True)
}
"""The processor time that all six daemons may use for one operation."""
CONSENSUS_BUDGET_US = {"put": 150, "get": 50}
"""The same for three members, with a `CROWD` of requests at once."""

P95_OF_P50_MAX = 3.0
"""With a `CROWD` of requests at once."""
MEMORY_OF_ALL_MIB_MAX = 1638
"""What six daemons may hold for a `CROWD` of requests of 16 MiB: 1.6 GiB."""
MEMORY_MIB_MAX = 400
"""What one daemon may hold for a `CROWD` of `LARGE` requests."""
IDLE_PERCENT_MAX = 3.0
"""The share of one core that six idle daemons may use."""

REBUILD_OF_DISK = 0.5
"""Of the disk's sequential write rate, while a lost node is rebuilt and clients are idle."""
REBUILD_OF_MINIO = 1.2
REBUILD_P99_MAX = 2.0
"""Clients' p99 during a rebuild, of theirs before."""


def judged(value: float, *, least: float | None = None, most: float | None = None, digits: int = 2) -> str:
    """Write a figure with its aim in brackets, and an exclamation mark where it misses that."""
    aim = least or most
    missed = (least is not None and value < least) or (most is not None and value > most)
    return f"{value:.{digits}f}" + (f" ({aim:g})" if aim else "") + ("!" if missed else "")
