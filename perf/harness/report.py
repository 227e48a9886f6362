"""What was measured, as a table for people and JSON for scripts."""

import contextlib
import dataclasses
import json
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from rich import box
from rich.console import Console
from rich.table import Table

from perf.harness import aims
from perf.harness.aims import CEPH, CROWD, HEALTHY, MIB, SEAWEEDFS, Case, State, judged
from perf.harness.cluster import Memory
from perf.harness.disk import Disk
from perf.harness.limits import DATA, PARITY, Limits
from perf.harness.percentiles import percentiles_ms, written
from perf.harness.s3_load import Result

OURS = "dwd"
SMALL_BYTES_MAX = 256 * 1024
"""Up to here requests a second are compared, above it bytes."""
FEW = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class Cell:
    """One case of one system. `server_ms` is the processor time of all its processes for one operation."""

    system: str
    case: Case
    spread: bool
    """The client talked to all gateways, not only to the first."""
    operations: int
    errors: int
    ops_s: float
    p50_ms: float
    p95_ms: float
    p99_ms: float
    server_ms: float
    client_ms: float
    memory: Memory

    @classmethod
    def of(
        cls, system: str, case: Case, result: Result, *, spread: bool, server_seconds: float, memory: Memory
    ) -> Cell:
        count = len(result.latencies)
        p50, p95, p99 = percentiles_ms(result.latencies)
        return cls(
            system=system,
            case=case,
            spread=spread,
            operations=count,
            errors=len(result.errors),
            ops_s=count / result.seconds,
            p50_ms=p50,
            p95_ms=p95,
            p99_ms=p99,
            server_ms=server_seconds / max(1, count) * 1e3,
            client_ms=result.cpu / max(1, count) * 1e3,
            memory=memory,
        )

    def rate(self) -> str:
        small = self.case.size <= SMALL_BYTES_MAX
        rate = self.ops_s if small else self.ops_s * self.case.size / 1e6
        errors = f", {self.errors} errors" if self.errors else ""
        return f"{rate:.{0 if rate >= FEW else 1}f}{'/s' if small else ' MB/s'}{errors}"

    def told(self) -> str:
        return (
            f"{self.rate()}, p50 {self.p50_ms:.1f} ms, p95 {self.p95_ms:.1f} ms, servers {self.server_ms:.2f} ms, "
            f"client {self.client_ms:.2f} ms, {self.memory.peaks_mib:.0f} MiB"
        )


@dataclass(slots=True, kw_only=True)
class Report:
    """`idle_cpu_percent` is of one core, for all daemons together."""

    load_average: float
    disk: Disk
    limits: Limits
    idle_cpu_percent: float = 0.0
    idle_mib: float = 0.0
    cells: list[Cell] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)

    @contextlib.contextmanager
    def stage(self, name: str) -> Iterator[None]:
        """Note how long a stage took, and how it failed: the others are still worth measuring."""
        began = time.monotonic()
        try:
            yield
        except (SystemExit, Exception) as error:  # noqa: BLE001 - it is shown, and decides the exit status
            self.failures.append(f"{name} FAILED: {type(error).__name__}: {error}")
        self.notes.append(f"{name} took {time.monotonic() - began:.0f} s")

    def ratio(self, cell: Cell, yardstick: str) -> float | None:
        """Return the cell's rate by the yardstick's; None where that was not measured."""
        usual = dataclasses.replace(cell.case, state=State.USUAL)
        other = self._cell(OURS, usual, spread=cell.spread) if yardstick == HEALTHY else self._cell(yardstick, usual)
        return cell.ops_s / other.ops_s if other and other.operations else None

    def write(self, path: Path) -> None:
        document = dataclasses.asdict(self)
        for cell, values in zip(self.cells, document["cells"], strict=True):
            wanted = aims.ratios_wanted(cell.case) if cell.system == OURS else {}
            values["ratios"] = {name: {"ratio": self.ratio(cell, name), "aim": aim} for name, aim in wanted.items()}
        path.write_text(json.dumps(document, indent=1))

    def show(self, console: Console) -> None:
        title = "S3 on six daemons, rs-4-2, every answer after fsync. Client on all nodes | on one; (aim), ! missed"
        table = Table("", title=title, title_justify="left", box=box.SIMPLE_HEAD)
        for head in (OURS, SEAWEEDFS, CEPH, f"of {SEAWEEDFS}", f"of {CEPH}", f"of {HEALTHY}", "p95 / p50"):
            table.add_column(head, justify="right")
        for cell in self._ours():
            if cell.spread and cell.case.size != aims.LARGE:
                table.add_row(*self._row(cell))
        console.print(table, self._latencies())
        limits, idle = self.limits, judged(self.idle_cpu_percent, most=aims.IDLE_PERCENT_MAX, digits=1)
        for line in (
            *self._memory(),
            f"idle, just after the start: {idle} % of a core in all, the largest has {self.idle_mib:.0f} MiB",
            f"load average at the start: {self.load_average:.2f}",
            _disk_line(self.disk),
            f"{DATA}+{PARITY}: ISA-L {limits.isal_mb_s:.0f} MB/s as writes call it, pyeclib {limits.pyeclib_mb_s:.0f}",
            f"one mutual-TLS gRPC stream: {limits.stream_mb_s:.0f} MB/s, {limits.stream_ms_mib:.2f} ms of CPU a MiB",
            *self.notes,
            *self.failures,
        ):
            console.print(line)

    def beside(self, other: str) -> Table:
        """Compare this tree's cells with those of another: rates, latencies, and processor time of the servers."""
        title = f"beside {other}: above 1 is more, of the rate better, of the others worse"
        table = Table("", "rate", "p50", "p99", "server ms", title=title, box=box.SIMPLE_HEAD)
        for cell in self._ours():
            before = self._cell(other, cell.case, spread=cell.spread)
            if before is not None and before.operations:
                ratios = (getattr(cell, of) / getattr(before, of) for of in ("ops_s", "p50_ms", "p99_ms", "server_ms"))
                table.add_row(case_name(cell.case), *(f"{ratio:.2f}" for ratio in ratios))
        return table

    def _latencies(self) -> Table:
        title = "p50 / p95 / p99 in ms, client on all nodes. Of fewer than 100 requests, p99 is the slowest"
        table = Table("", title=title, title_justify="left", box=box.SIMPLE_HEAD)
        for head in ("requests", OURS, SEAWEEDFS, CEPH):
            table.add_column(head, justify="right")
        for cell in self._ours():
            if cell.spread and cell.case.size != aims.LARGE:
                each = (cell, self._cell(SEAWEEDFS, cell.case), self._cell(CEPH, cell.case))
                texts = (written(one.p50_ms, one.p95_ms, one.p99_ms) if one else "" for one in each)
                table.add_row(case_name(cell.case), f"{cell.operations:,}", *texts)
        return table

    def _row(self, cell: Cell) -> Iterator[str]:
        case, wanted = cell.case, aims.ratios_wanted(cell.case)
        both = [each for each in (cell, self._cell(OURS, case, spread=False)) if each]
        yield case_name(case)
        yield " | ".join(each.rate() for each in both)
        for name in (SEAWEEDFS, CEPH):
            yield peer.rate() if (peer := self._cell(name, case)) else ""
        for name in (SEAWEEDFS, CEPH, HEALTHY):
            ratios = (self.ratio(each, name) for each in both if name in wanted)
            yield " | ".join(judged(ratio, least=wanted[name]) for ratio in ratios if ratio is not None)
        most = aims.P95_OF_P50_MAX if case.concurrency == CROWD else None
        yield " | ".join(judged(each.p95_ms / each.p50_ms, most=most, digits=1) for each in both if each.operations)

    def _memory(self) -> Iterator[str]:
        for cell in self._ours():
            case, large = cell.case, cell.case.size == aims.LARGE
            if case.concurrency == CROWD and case.size >= 16 * MIB and case.state is State.USUAL:
                of_all = judged(cell.memory.peaks_mib, most=None if large else aims.MEMORY_OF_ALL_MIB_MAX, digits=0)
                of_one = judged(cell.memory.peak_mib, most=aims.MEMORY_MIB_MAX if large else None, digits=0)
                how = ("" if cell.spread else ", one node") + (f", {cell.errors} errors" if cell.errors else "")
                yield f"memory, {case_name(case)}{how}: the peaks add up to {of_all} MiB, the largest is {of_one} MiB"

    def _ours(self) -> list[Cell]:
        return [cell for cell in self.cells if cell.system == OURS]

    def _cell(self, system: str, case: Case, *, spread: bool = True) -> Cell | None:
        return next((c for c in self.cells if (c.system, c.case, c.spread) == (system, case, spread)), None)


def case_name(case: Case) -> str:
    what = f"{aims.LISTED_KEYS:,} keys" if case.verb == "list" else size_name(case.size)
    return f"{case.verb.upper()} {what} at {case.concurrency}" + (f", {case.state}" if case.state else "")


def _disk_line(disk: Disk) -> str:
    return (
        f"disk: {disk.write_mb_s:.0f} MB/s sequential with fdatasync, {disk.read_mb_s:.0f} MB/s read; "
        f"one fdatasync {disk.sync_ms_p50:.2f} ms (p99 {disk.sync_ms_p99:.2f})"
    )


def size_name(size: int) -> str:
    return f"{size // 2**20} MiB" if size >= 2**20 else f"{size // 2**10} KiB"
