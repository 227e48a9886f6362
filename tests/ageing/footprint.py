"""Measures the disk space, memory and I/O of a store that has settled."""

import re
import sqlite3
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from dwd.base.ids import AUDIT_GROUP
from dwd.base.units import KIB
from dwd.blocks.placement.core.profiles import parse_scheme
from tests.ageing.client import BUCKET
from tests.ageing.file_calls import record_file_calls
from tests.ageing.store import HEAL_SECONDS, Store
from tests.support.daemons.harness import until

SETTLE_DAYS = 11
"""Abandoned uploads expire after seven days. Then their blocks are collected, and the volumes compacted."""
IDLE_DAYS = 7
"""One scrub period, so that the figure does not depend on the day of the week."""
TRACE_SECONDS = 1.0
QUIET_TRIES = 3
DAILY_WORKERS = ("blocks.", "meta.scan", "meta.vacuum")
EXCLUDED = re.compile(rf"audit|ballast|metrics\.sqlite|{AUDIT_GROUP:016x}")
"""The audit log and the metric history are meant to grow. The ballast is reserved free space."""
IN_AUDIT_BUCKET = "bucket LIKE 'dwd-audit-%'"
EXCLUDED_ROWS = {
    "objects": IN_AUDIT_BUCKET,
    "versions": IN_AUDIT_BUCKET,
    "inline_data": f"id IN (SELECT inline_id FROM versions WHERE {IN_AUDIT_BUCKET} AND inline_id IS NOT NULL)",
    "tallies": "TRUE",
    "tally_causes": "TRUE",
    "records": "path LIKE 'slo.report/%' OR path LIKE 'slo.outages/%'",
}
"""Tables also hold the audit log's archive, and the history of SLO metrics."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Footprint:
    """Sums over all hosts. The counters give bytes by process, by file and by table."""

    ideal_bytes: float
    """Live bytes times the profile's overhead."""
    device_bytes: int
    memory: Counter[str]
    metadata_files: Counter[str]
    tables: Counter[str]
    """Preallocated logs dominate the files of a small store, and would hide a growing table."""
    idle_calls: Counter[str]
    """File reads and writes of a week without clients."""


def settle_and_measure(store: Store) -> Footprint:
    """Takes SETTLE_DAYS + IDLE_DAYS days."""
    live_bytes = store.client.check_all()
    for _ in range(SETTLE_DAYS):
        store.pass_night()
        until("the workers rest", lambda: _require_rest(store), seconds=HEAL_SECONDS)
    assert store.client.count_uploads() == 0, "abandoned uploads did not expire"
    idle_calls = sum((_trace_idle_day(store) for _ in range(IDLE_DAYS)), Counter())
    memory, files, tables, device_bytes = Counter(), Counter(), Counter(), 0
    for host in store.hosts:
        daemon, *children = host.list_processes()
        assert len(children) > len(host.disks), "a gateway worker or a device process is not running"
        memory["daemons"] += KIB * _read_status(daemon, "RssAnon")
        for pid in children:
            module = Path(f"/proc/{pid}/cmdline").read_text()
            kind = next((name for name in ("device_processes", "shard_processes") if name in module), "gateway_workers")
            memory[kind.replace("_", " ")] += KIB * _read_status(pid, "RssAnon")
        files += _measure_directory(host.data) + _measure_directory(host.identity)
        for disk in host.disks:
            sizes = _measure_directory(disk.path)
            files["copy on the devices"] += sizes.pop("metadata", 0)
            device_bytes += sizes.total()
        for database in host.data.glob("groups/*/*/state.db"):
            if not EXCLUDED.search(database.parents[1].name):
                tables += _measure_tables(database)
    scheme = next(entry["stored_as"] for entry in store.dwctl("bucket", "list")["buckets"] if entry["name"] == BUCKET)
    store.report(f"measured {live_bytes >> 20} MiB of objects, stored as {scheme}")
    return Footprint(
        ideal_bytes=live_bytes * parse_scheme(scheme).overhead,
        device_bytes=device_bytes,
        memory=memory,
        metadata_files=files,
        tables=tables,
        idle_calls=idle_calls,
    )


def _require_rest(store: Store) -> bool:
    time.sleep(0.2)
    workers = store.ask(lambda client: client.ask(client.stub.ListWorkers, client.pb.ListWorkersRequest()))["workers"]
    busy = [worker for worker in workers if worker["name"].startswith(DAILY_WORKERS) and worker["state"] != "idle"]
    failing = [worker for worker in workers if worker["state"] in {"backing_off", "failed"}]
    assert not busy + failing, busy + failing
    assert len({worker["node"] for worker in workers}) == len(store.hosts), "a node did not list its workers"
    return True


def _trace_idle_day(store: Store) -> Counter[str]:
    """Counts the file reads and writes of a day's background work, and of the quiet time after it.

    The day's database reads are left out, because they cover the excluded rows too.
    """
    with _tracing(store) as daily_calls:
        store.pass_night()
        time.sleep(TRACE_SECONDS)
        until("the workers rest", lambda: _require_rest(store), seconds=HEAL_SECONDS)
    for tries_left in reversed(range(QUIET_TRIES)):
        with _tracing(store) as quiet_calls:
            time.sleep(TRACE_SECONDS)
        if not tries_left or "write N.log" not in quiet_calls:
            break
        daily_calls += quiet_calls  # the day's last commit, such as that of the log of outages, came only now
    return Counter([call for call in daily_calls if not call.startswith("read state.db")] + quiet_calls)


@contextmanager
def _tracing(store: Store) -> Iterator[list[str]]:
    """Fills the list with entries such as "write index.sqlite"."""
    pids, calls = {pid for host in store.hosts for pid in host.list_processes()}, []
    with record_file_calls(store.root, pids) as recorded:
        yield calls
    for verb, path in recorded:
        if not EXCLUDED.search(str(path)):
            calls.append(f"{verb} {re.sub('[0-9a-f]{8,}', 'N', path.name)}")


def _read_status(pid: int, field: str) -> int:
    return int(re.findall(rf"{field}:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0])


def _measure_directory(directory: Path) -> Counter[str]:
    """Returns the allocated bytes below each entry."""
    sizes = Counter[str]()
    for path in directory.rglob("*"):
        if not EXCLUDED.search(str(relative := path.relative_to(directory))):
            with suppress(FileNotFoundError):
                sizes[relative.parts[0]] += 512 * path.stat().st_blocks
    return sizes


def _measure_tables(database: Path) -> Counter[str]:
    """Returns the bytes of each table's values."""
    sizes = Counter[str]()
    with closing(sqlite3.connect(f"file:{database}?mode=ro", uri=True)) as connection:
        for (table,) in connection.execute("SELECT name FROM sqlite_schema WHERE type = 'table'").fetchall():
            for row in connection.execute(f"SELECT * FROM {table} WHERE NOT ({EXCLUDED_ROWS.get(table, 'FALSE')})"):
                name = f"records of {row[0].rpartition('/')[0]}" if table == "records" else table
                sizes[name] += sum(len(value) if isinstance(value, str | bytes) else 8 for value in row)
    return sizes
