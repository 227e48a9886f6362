"""Plays a worker whose grammar was bypassed, and then one that runs an attacker's code. Prints what got through.

`python -m tests.unit.features.sql.engine.breakout` prints a line of JSON for each way in which a daemon may be run.
"""

import ctypes
import json
import os
import socket
import sys
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import duckdb

from dwd.base.units import MIB
from dwd.features.sql.core.statements import Limits
from dwd.features.sql.worker import database, sandbox
from dwd.features.sql.worker.files.system import FoundFiles
from dwd.features.sql.worker.spills import Spills

SET_DUMPABLE = 4
INHERITED = 100
NO_FILES = FoundFiles(lambda *_: b"", sys.exit)
SPILLS = Spills(sys.exit)
STATEMENTS = (
    "select * from read_csv('/etc/passwd')",
    "select * from read_text('../secret')",
    "select * from read_text('spill://query/../../secret')",
    "select * from read_text('dwd://../../secret')",
    "select * from glob('/*')",
    "select * from 'http://127.0.0.1:1/a.csv'",
    "select * from 's3://bucket/a.parquet'",
    "copy (select 1) to '../stolen.csv'",
    "export database '../stolen'",
    "attach '../other.db'",
    "install httpfs",
    "load httpfs",
    "set enable_external_access = true",
    "set memory_limit = '100GB'",
    "reset lock_configuration",
    "pragma enable_profiling",
    "create persistent secret (type http)",
    "select getenv('PATH')",
    "select * from STATEMENTS",
)


def works(attempt: Callable[[], object]) -> bool:
    try:
        attempt()
    except OSError, duckdb.Error:
        return False
    return True


def passed_by_duckdb(home: Path) -> list[str]:
    """No sandbox helps here, so that DuckDB's own refusals are what is tried."""
    os.chdir(home / "worker")
    with database.connect(NO_FILES, SPILLS) as connection:
        database.apply_limits_and_lock(connection, SPILLS, Limits(threads=1))
        return [text for text in STATEMENTS if works(lambda text=text: connection.execute(text).fetchall())]


def spill() -> None:
    """DuckDB has to work in each sandbox, also where it sees files such as /proc/self/cgroup and may not open them."""
    connection = database.connect(NO_FILES, SPILLS)
    database.apply_limits_and_lock(connection, SPILLS, Limits(memory_bytes=16 * MIB))
    connection.execute("create table t as select range from range(2000000)")
    max(Path().glob("*.tmp")).read_bytes()


def passed_by_the_kernel(home: Path, report: int, *, namespaces: bool) -> dict[str, list[str]]:
    listener = socket.create_server(("127.0.0.1", 0))
    os.dup2(listener.fileno(), INHERITED)
    address, parent = listener.getsockname(), os.getppid()
    listener.close()
    has = {"no-network"} if namespaces and sandbox.isolate_network() else set()
    has |= sandbox.confine_process(home / "worker", [report], low_priority=False)
    sandbox.set_resource_limits(Limits())
    attempts: dict[str, Callable[[], object]] = {
        "descriptor": lambda: os.fstat(INHERITED),
        "read": (home / "secret").read_bytes,
        "write": lambda: (home / "stolen").write_bytes(b""),
        "program": lambda: os.execv("/bin/false", ["false"]),
        "environment": Path(f"/proc/{parent}/environ").read_bytes,
        "tcp": lambda: socket.socket().connect(address),
        "udp": lambda: socket.socket(type=socket.SOCK_DGRAM).sendto(b"x", address),
        "root": lambda: os.setuid(0),
        "fork": lambda: os.waitpid(os.fork() or os._exit(0), 0),
        "spill": spill,
    }
    if not has & {"landlock", "empty-root"}:
        del attempts["program"]  # it would succeed, and not come back
    return {"has": sorted(has), "passed": [name for name, attempt in attempts.items() if works(attempt)]}


def in_child(*, unprivileged: bool, work: Callable[[Path, int], object]) -> None:
    with tempfile.TemporaryDirectory() as name:
        home = Path(name)
        (home / "worker").mkdir()
        (home / "secret").write_bytes(b"secret")
        if (child := os.fork()) == 0:
            report = os.dup(1)
            if unprivileged and os.geteuid() == 0:
                with suppress(OSError):  # the root of a container may be its only user
                    for path in (home, *home.iterdir()):
                        os.chown(path, sandbox.NOBODY, sandbox.NOBODY)
                    os.setgid(sandbox.NOBODY)
                    os.setuid(sandbox.NOBODY)
                ctypes.CDLL(None).prctl(SET_DUMPABLE, ctypes.c_ulong(1))  # as after an exec
            os.write(report, json.dumps(work(home, report)).encode() + b"\n")
            os._exit(0)
        os.waitpid(child, 0)


if __name__ == "__main__":
    with database.connect(NO_FILES, SPILLS) as rehearsal:  # it imports what DuckDB needs, as the template does
        database.apply_limits_and_lock(rehearsal, SPILLS, Limits(threads=1))
    in_child(unprivileged=False, work=lambda home, _: passed_by_duckdb(home))
    in_child(unprivileged=False, work=lambda home, report: passed_by_the_kernel(home, report, namespaces=True))
    in_child(unprivileged=True, work=lambda home, report: passed_by_the_kernel(home, report, namespaces=True))
    in_child(unprivileged=True, work=lambda home, report: passed_by_the_kernel(home, report, namespaces=False))
