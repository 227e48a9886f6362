"""Runs statements through real worker processes, over sources in memory."""

import asyncio
import fnmatch
import json
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import NotFound, PermissionDenied
from dwd.features.sql.core.answers import Batch, Head, Part, Summary
from dwd.features.sql.core.catalogue import Catalogue, File
from dwd.features.sql.core.findings import InjectionFinding
from dwd.features.sql.core.statements import Limits, Statement, Value
from dwd.features.sql.engine.pool import WorkerPool
from dwd.features.sql.ports import Engine, Files, Sources, Tables
from dwd.runtime.clock import SystemClock

ENDLESS = "select sum(a.range + b.range) from range(1000000000) a, range(1000000) b"
PATIENT = Limits(seconds=120.0, sandbox_required=False)
"""No test may fail because the machine is slow, or its kernel offers no sandbox."""


class MemoryFiles:
    """`Files` over bytes by "BUCKET/KEY". It notes every range."""

    def __init__(self, files: Mapping[str, bytes]) -> None:
        self.files = files
        self.reads: list[tuple[str, int, int]] = []

    async def find(self, pattern: str) -> tuple[File, ...]:
        paths = sorted(fnmatch.filter(self.files, pattern.removeprefix("s3://")))
        if not paths:
            raise NotFound("sql.no_such_file", f"no object matches {pattern}")
        return tuple(File(path=path, size=len(self.files[path]), modified_unix_ms=0) for path in paths)

    async def read(self, path: str, offset: int, length: int) -> bytes:
        self.reads.append((path, offset, length))
        return self.files[path][offset : offset + length]


class NoTables:
    def scan(self, request: bytes) -> AsyncIterator[bytes]:
        raise PermissionDenied("access.denied", "there are no system tables")


@dataclass
class Result:
    parts: list[Part] = field(default_factory=list)
    findings: tuple[InjectionFinding, ...] = ()

    @property
    def head(self) -> Head:
        return next(part for part in self.parts if isinstance(part, Head))

    @property
    def summary(self) -> Summary:
        return next(part for part in self.parts if isinstance(part, Summary))

    @property
    def data(self) -> bytes:
        return b"".join(part.data for part in self.parts if isinstance(part, Batch))

    @property
    def rows(self) -> list[list[Any]]:
        return [json.loads(line, parse_float=Decimal) for line in self.data.splitlines()]


def sources_of(
    files: Mapping[str, bytes] | Files | None = None, tables: Tables | None = None, catalogue: Catalogue | None = None
) -> Sources:
    given = MemoryFiles(files or {}) if files is None or isinstance(files, Mapping) else files
    return Sources(catalogue=catalogue or Catalogue(), files=given, tables=tables or NoTables())


async def collect(
    engine: Engine, statement: Statement, sources: Sources | None = None, limits: Limits = PATIENT
) -> Result:
    """Returns the whole answer. Findings are noted, and refuse nothing."""
    result = Result()

    def judge(findings: tuple[InjectionFinding, ...]) -> None:
        result.findings = findings

    async with engine.run(statement, sources or sources_of(), limits, judge=judge) as parts:
        result.parts = [part async for part in parts]
    return result


class Sql:
    """A pool with an event loop of its own, for tests that have none."""

    def __init__(self, runner: asyncio.Runner, directory: Path) -> None:
        self.runner = runner
        self.directory = directory
        self.pool = WorkerPool(directory, SystemClock(), low_priority=False)

    def run(
        self,
        text: str,
        parameters: Mapping[str, Value] | None = None,
        *,
        files: Mapping[str, bytes] | Files | None = None,
        tables: Tables | None = None,
        catalogue: Catalogue | None = None,
        limits: Limits = PATIENT,
        **fields: Any,
    ) -> Result:
        """`fields` are those of a Statement."""
        statement = Statement(text=text, parameters=parameters or {}, **fields)
        return self.runner.run(collect(self.pool, statement, sources_of(files, tables, catalogue), limits))


@pytest.fixture(scope="session")
def sql(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Sql]:
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        made = Sql(runner, tmp_path_factory.mktemp("sql"))
        yield made
        runner.run(made.pool.close())


@asynccontextmanager
async def running(pool: WorkerPool, text: str = ENDLESS) -> AsyncIterator[tuple[int, AsyncIterator[Part]]]:
    """Gives the pid of a worker that has begun its answer, and the rest of that."""
    async with pool.run(Statement(text=text), sources_of(), PATIENT, judge=lambda _: None) as parts:
        while not isinstance(await anext(parts), Head):
            pass
        (run,) = pool._runs
        assert run.ready is not None
        yield run.ready.process, parts
