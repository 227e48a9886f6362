"""With the grammar out of the way, DuckDB refuses. With DuckDB out of the way, the kernel does."""

import json
import platform
import subprocess
import sys
from pathlib import Path
from typing import Any

import duckdb
import pytest

import dwd
from dwd.base.errors import InvalidArgument
from dwd.features.sql.worker.executor import require_query

STOPS = {
    "own-user": {"read", "write", "environment", "root"},
    "empty-root": {"read", "write", "environment", "program"},
    "landlock": {"read", "write", "environment", "program"},
    "no-network": {"tcp", "udp"},
}


@pytest.fixture(scope="module")
def reports() -> list[Any]:
    command = [sys.executable, "-m", "tests.unit.features.sql.engine.breakout"]
    done = subprocess.run(command, cwd=Path(dwd.__file__).parents[1], stdout=subprocess.PIPE, check=True, timeout=120)
    return [json.loads(line) for line in done.stdout.splitlines()]


def test_duckdb_refuses_files_extensions_and_settings_when_the_grammar_is_bypassed(reports: list[Any]) -> None:
    assert reports[0] == []


def test_only_one_query_is_given_to_duckdb_when_the_grammar_is_bypassed() -> None:
    with duckdb.connect() as connection:
        require_query(connection, "pivot (select 1 a, 2 b) on a in (1) using sum(b)")
        for text in (
            "pivot (select 1 a, 2 b) on a using sum(b)",
            "attach ':memory:'",
            "copy (select 1) to 'spills/a'",
            "create secret (type http)",
            "from a; from b",
        ):
            with pytest.raises(InvalidArgument, match=r"sql\.read_only"):
                require_query(connection, text)


@pytest.mark.parametrize("way", [1, 2, 3], ids=["as it is", "without privileges", "without namespaces"])
def test_each_protection_that_is_reported_stops_code_in_the_worker(reports: list[Any], way: int) -> None:
    has, passed = reports[way]["has"], set(reports[way]["passed"])
    assert "no-new-privileges" in has
    assert "spill" in passed
    assert not passed & {"descriptor"}.union(*(STOPS.get(protection, ()) for protection in has))


@pytest.mark.skipif(platform.machine() not in {"x86_64", "aarch64"}, reason="no filter for this processor")
def test_worker_starts_no_process(reports: list[Any]) -> None:
    assert [("no-forks" in one["has"], "fork" in one["passed"]) for one in reports[1:]] == [(True, False)] * 3
