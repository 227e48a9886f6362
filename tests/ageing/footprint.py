"""Measures the disk space, memory and I/O of a store that has settled."""

from __future__ import annotations

import re
import sqlite3
import statistics
import time
from collections import Counter
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path

from dwd.base.ids import AUDIT_GROUP
from dwd.blocks.placement.core.profiles import parse_scheme
from tests.ageing.client import BUCKET
from tests.ageing.store import HEAL_SECONDS, Store
from tests.integration.harness import until

SETTLE_DAYS = 11
"""Abandoned uploads expire after seven days. Then their blocks are collected, and the volumes compacted."""
IDLE_DAYS, IDLE_DAY_SECONDS = 3, 2.0
EXCLUDED = re.compile(rf"audit|ballast|metrics\.sqlite|{AUDIT_GROUP:016x}")
"""The audit log and the metric history are meant to grow. The ballast is reserved free space."""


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
    idle_calls: float
    """Read and write system calls in a stepped day without clients."""


def settle_and_measure(store: Store) -> Footprint:
    """Takes SETTLE_DAYS + IDLE_DAYS days."""
    live_bytes = store.client.check_all()
    for _ in range(SETTLE_DAYS):
        store.pass_night()
        until("the workers rest", lambda: _require_rest(store), seconds=HEAL_SECONDS)
    assert store.client.count_uploads() == 0, "abandoned uploads did not expire"
    idle_calls = statistics.median(_count_idle_calls(store) for _ in range(IDLE_DAYS))
    memory, files, tables, device_bytes = Counter(), Counter(), Counter(), 0
    for host in store.hosts:
        daemon, *children = host.list_processes()
        assert len(children) > len(host.disks), "a gateway worker or a device process is not running"
        memory["daemons"] += _read_memory(daemon)
        memory["their processes"] += sum(map(_read_memory, children))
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
    busy = [worker for worker in workers if worker["name"].startswith("blocks.") and worker["state"] != "idle"]
    failing = [worker for worker in workers if worker["state"] in {"backing_off", "failed"}]
    assert not busy + failing, busy + failing
    return True


def _count_idle_calls(store: Store) -> int:
    files = [Path(f"/proc/{pid}/io") for host in store.hosts for pid in host.list_processes()]

    def count_calls() -> int:
        return sum(int(calls) for file in files for calls in re.findall(r"sysc[rw]: (\d+)", file.read_text()))

    before = count_calls()
    store.pass_night()
    time.sleep(IDLE_DAY_SECONDS)
    return count_calls() - before


def _read_memory(pid: int) -> int:
    return 1024 * int(re.findall(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0])


def _measure_directory(directory: Path) -> Counter[str]:
    """Returns the allocated bytes below each entry."""
    sizes = Counter[str]()
    for path in directory.rglob("*"):
        if not EXCLUDED.search(str(relative := path.relative_to(directory))):
            with suppress(FileNotFoundError):
                sizes[relative.parts[0]] += 512 * path.stat().st_blocks
    return sizes


def _measure_tables(database: Path) -> Counter[str]:
    with closing(sqlite3.connect(f"file:{database}?mode=ro", uri=True)) as connection:
        return Counter(dict(connection.execute("SELECT name, sum(pgsize) FROM dbstat GROUP BY name")))
