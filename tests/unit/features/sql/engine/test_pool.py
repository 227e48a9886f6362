"""Real workers are held to their limits, and leave nothing behind however they end."""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from dwd.base.errors import DwError
from dwd.base.units import MIB
from dwd.features.sql.core.answers import Part, Progress
from dwd.features.sql.core.frames import Protection
from dwd.features.sql.core.statements import Limits, Statement
from dwd.features.sql.engine import template
from dwd.features.sql.engine.pool import KEPT_FREE_BYTES, START_SECONDS, WorkerPool
from dwd.runtime.clock import SystemClock
from dwd.runtime.processes import resident_bytes
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.sql_worker import PATIENT, Sql, collect, running, sources_of

SPILLING = "select count(*) from (select md5(range::varchar) m from range(1000000) group by m)"
SMALL = replace(PATIENT, memory_bytes=80 * MIB, threads=1)
ONE = Statement(text="select 1")


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(60):
        while not condition():  # noqa: ASYNC110 - it waits for other processes
            await asyncio.sleep(0.01)


async def failure_of(parts: AsyncIterator[Part]) -> DwError:
    with pytest.raises(DwError) as failed:
        _ = [part async for part in parts]
    return failed.value


def code_of(sql: Sql, text: str, limits: Limits = PATIENT, **fields: float) -> str:
    with pytest.raises(DwError) as failed:
        sql.run(text, limits=limits, **fields)
    return failed.value.code


def test_a_recursive_bomb_ends_at_the_time_limit_which_a_statement_can_only_shorten(sql: Sql) -> None:
    bomb = "with recursive t(n) as (select 1 union all select n + 1 from t) select max(n) from t"
    assert code_of(sql, bomb, timeout_seconds=0.1) == "sql.timeout"
    assert code_of(sql, bomb, replace(PATIENT, seconds=0.1), timeout_seconds=1e6) == "sql.timeout"


@pytest.mark.slow
def test_a_result_is_refused_and_never_cut_when_it_has_too_many_rows(sql: Sql) -> None:
    limits = replace(PATIENT, rows=3000)
    assert sql.run("select * from range(3000)", limits=limits).summary.rows == 3000
    assert code_of(sql, "select * from range(3001)", limits) == "sql.too_many_rows"
    assert code_of(sql, "select * from range(100000) a, range(10000) b", limits) == "sql.too_many_rows"


@pytest.mark.parametrize("text", ["select length(repeat('x', 3000000000))", "select range(1000000000)"])
def test_a_query_fails_when_it_asks_for_too_much_memory(sql: Sql, text: str) -> None:
    assert code_of(sql, text, SMALL) == "sql.out_of_memory"


@pytest.mark.campaign
def test_a_query_fails_when_it_fills_memory_that_neither_duckdb_nor_the_kernel_refuses(sql: Sql) -> None:
    assert code_of(sql, "select length(md5(repeat('x', 600000000)))", SMALL) == "sql.out_of_memory"


@pytest.mark.campaign
def test_a_query_fails_when_one_row_is_too_large(sql: Sql) -> None:
    assert code_of(sql, "select repeat('x', 135000000)", replace(PATIENT, memory_bytes=2048 * MIB)) == "sql.too_long"


@pytest.mark.campaign
def test_a_query_spills_within_its_temporary_space_and_leaves_no_file(sql: Sql) -> None:
    assert sql.run(SPILLING, limits=SMALL).rows == [[1_000_000]]
    assert code_of(sql, SPILLING, replace(SMALL, temporary_bytes=MIB)) == "sql.temporary_space"
    sql.runner.run(until(lambda: not any(files for _, _, files in os.walk(sql.directory))))


def test_queries_together_may_spill_only_what_the_disk_can_spare(sql: Sql, monkeypatch: pytest.MonkeyPatch) -> None:
    free = KEPT_FREE_BYTES + PATIENT.temporary_bytes + MIB
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=free))

    async def story() -> None:
        async with AsyncExitStack() as stack:
            for _ in range(3):
                await stack.enter_async_context(sql.pool.run(ONE, sources_of(), PATIENT, judge=lambda _: None))
            assert sorted(run.limits.temporary_bytes for run in sql.pool._runs) == [0, MIB, PATIENT.temporary_bytes]

    sql.runner.run(story())


@pytest.mark.campaign
def test_a_query_spills_nothing_when_the_disk_is_nearly_full(sql: Sql, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=KEPT_FREE_BYTES - 1))
    assert code_of(sql, SPILLING, SMALL) == "sql.temporary_space"
    assert sql.run("select 1").rows == [[1]]


def test_a_killed_worker_fails_its_query_and_no_other(sql: Sql) -> None:
    async def story() -> None:
        async with running(sql.pool) as (process, parts):
            os.kill(process, signal.SIGKILL)
            assert (await failure_of(parts)).code == "sql.worker_lost"
        assert (await collect(sql.pool, ONE)).rows == [[1]]

    sql.runner.run(story())


def test_progress_is_told_and_the_worker_is_killed_when_the_client_goes_away(sql: Sql) -> None:
    async def story() -> None:
        async with running(sql.pool) as (process, parts):
            async for part in parts:
                if isinstance(part, Progress) and part.fraction is not None:
                    break
        await until(lambda: not resident_bytes(process))

    sql.runner.run(story())


def test_no_process_runs_two_queries(sql: Sql) -> None:
    async def process_of_a_query() -> int:
        async with running(sql.pool, "select 1") as (process, parts):
            _ = [part async for part in parts]
            return process

    assert sql.runner.run(process_of_a_query()) != sql.runner.run(process_of_a_query())


def test_queries_that_are_given_up_at_once_do_not_overrun_the_template(sql: Sql) -> None:
    async def story() -> None:
        async with running(sql.pool):
            found = sql.pool._template
            assert found is not None
            found._process.send_signal(signal.SIGSTOP)  # it is as slow as can be
            try:
                for _ in range(300):
                    async with sql.pool.run(ONE, sources_of(), PATIENT, judge=lambda _: None):
                        await asyncio.sleep(0)
            finally:
                found._process.send_signal(signal.SIGCONT)
            assert (await collect(sql.pool, ONE)).rows == [[1]]
            assert sql.pool._template is found, "the query of another user was killed with it"

    sql.runner.run(story())


@pytest.mark.campaign
async def test_a_template_that_hangs_is_replaced(tmp_path: Path) -> None:
    clock = ManualClock()
    pool = WorkerPool(tmp_path, clock, low_priority=False)
    try:
        async with pool.run(ONE, sources_of(), PATIENT, judge=lambda _: None):
            assert pool._template is not None
            process = pool._template._process
            process.send_signal(signal.SIGSTOP)
        clock.advance(START_SECONDS)
        assert (await asyncio.wait_for(collect(pool, ONE), 60)).rows == [[1]]
        await until(lambda: process.poll() is not None)
    finally:
        await pool.close()


@pytest.mark.slow
async def test_an_idle_pool_ends_its_processes_and_removes_what_a_crash_left(tmp_path: Path) -> None:
    (tmp_path / "crashed" / "1").mkdir(parents=True)
    pool = WorkerPool(tmp_path, SystemClock(), low_priority=False, idle_seconds=0.0)
    try:
        assert pool._template is None
        async with running(pool):
            assert pool._template is not None
            process = pool._template._process
        await until(lambda: process.poll() is not None and not any(tmp_path.iterdir()))
    finally:
        await pool.close()


async def test_a_query_fails_clearly_when_another_release_is_installed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(template, "VERSION", "0.0.0")
    pool = WorkerPool(tmp_path, SystemClock())
    with pytest.raises(DwError, match="cannot start a process"):
        await collect(pool, ONE)
    await pool.close()


@pytest.mark.campaign
async def test_workers_die_with_their_template_and_the_next_query_gets_another(tmp_path: Path) -> None:
    pool = WorkerPool(tmp_path, SystemClock())
    try:
        async with running(pool) as (process, parts):
            assert os.getpriority(os.PRIO_PROCESS, process) > os.getpriority(os.PRIO_PROCESS, 0)
            assert pool._template is not None
            pool._template._process.kill()
            assert (await failure_of(parts)).code == "sql.worker_lost"
        assert Protection.LOW_PRIORITY in pool.protections
        async with running(pool) as (process, parts):
            await pool.close()
            assert "shutting down" in (await failure_of(parts)).message
            assert not resident_bytes(process)
    finally:
        await pool.close()


@pytest.mark.campaign
async def test_a_dead_template_is_replaced_while_its_socket_is_still_open(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A worker that was just forked holds that socket, and so does a thread that has yet to exit."""
    pool = WorkerPool(tmp_path, SystemClock())
    try:
        async with running(pool) as (_, parts):
            dead = pool._template
            monkeypatch.setattr(template, "has_hung_up", lambda _socket: False)
            dead._process.kill()
            assert (await failure_of(parts)).code == "sql.worker_lost"
        assert (await collect(pool, ONE)).rows == [[1]]
        assert pool._template is not dead
    finally:
        await pool.close()


@pytest.mark.campaign
async def test_workers_die_with_the_daemon_and_their_files_are_removed(tmp_path: Path) -> None:
    program = f"""
import asyncio, os, pathlib
from dwd.features.sql.engine.pool import WorkerPool
from dwd.runtime.clock import SystemClock
from tests.support.fakes.sql_worker import running
async def main():
    async with running(WorkerPool(pathlib.Path({str(tmp_path)!r}), SystemClock())) as (process, _):
        print(process, flush=True)
        os.kill(os.getpid(), 9)
asyncio.run(main())
"""
    daemon = await asyncio.to_thread(subprocess.run, [sys.executable, "-c", program], stdout=subprocess.PIPE)
    await until(lambda: not resident_bytes(int(daemon.stdout)) and not any(tmp_path.iterdir()))


@pytest.mark.parametrize(("ending", "blamed"), [("kill -ILL $$", True), ("exit 1", False)])
async def test_error_names_the_processor_when_duckdb_cannot_run_on_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, ending: str, blamed: bool
) -> None:
    (python := tmp_path / "python").write_text(f"#!/bin/bash\nulimit -c 0\nuntil read -t0 -u$5; do :; done\n{ending}\n")
    python.chmod(0o755)
    monkeypatch.setattr(sys, "executable", str(python))
    pool = WorkerPool(tmp_path / "sql", SystemClock())
    with pytest.raises(DwError) as raised:
        await collect(pool, Statement(text="SELECT 1"))
    await pool.close()
    assert ("AVX2" in raised.value.hint) == blamed
