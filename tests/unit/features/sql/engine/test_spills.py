"""What a query spills is encrypted, and comes back as it was."""

import os
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

import pytest

from dwd.base.errors import DwError
from dwd.base.units import MIB
from dwd.features.sql.core.statements import Limits
from dwd.features.sql.worker import database
from dwd.features.sql.worker.files.system import FoundFiles
from dwd.features.sql.worker.spills import DIRECTORY, PAGE_BYTES, STORED_BYTES, Spills
from tests.support.fakes.sql_worker import PATIENT, Sql


def fail(error: DwError) -> NoReturn:
    raise error


def test_spilled_rows_are_not_on_the_disk_in_plaintext(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with database.connect(FoundFiles(lambda *_: b"", fail), spills := Spills(fail)) as connection:
        database.apply_limits_and_lock(connection, spills, Limits(memory_bytes=16 * MIB, threads=1))
        connection.execute("create table t as select repeat('diagnosis', 20) || range as a from range(100000)")
        files = [path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()]
        assert {b"diagnosis" in one for one in files} == {False}
        assert connection.execute("select sum(a[181:]::int) from t").fetchall() == [(sum(range(100_000)),)]


def test_values_that_are_larger_than_a_block_are_spilled(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with database.connect(FoundFiles(lambda *_: b"", fail), spills := Spills(fail)) as connection:
        database.apply_limits_and_lock(connection, spills, Limits(memory_bytes=16 * MIB, threads=1))
        for number in range(16):
            connection.execute(f"create table t{number} as select repeat('x', 1000000) as a")
        assert list(tmp_path.glob("*.block"))
        assert connection.execute("from t0").fetchall() == [("x" * 1_000_000,)]


def test_file_takes_any_range_within_the_limit_and_notices_damage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    spills, model, path = Spills(fail), bytearray(), f"{DIRECTORY}/a"
    spills.reset_for_query(3 * STORED_BYTES)
    spills.open(path)
    for start, length in ((0, 8), (8, 2 * PAGE_BYTES), (PAGE_BYTES - 1, 2), (0, PAGE_BYTES)):
        model[start : start + length] = data = os.urandom(length)
        spills.write_at(path, start, data)
        assert spills.read_at(path, 3, MIB) == model[3:]
    spills.rm(path)
    spills.open(path).write(bytes(model))
    (tmp_path / "a").write_bytes(bytes(STORED_BYTES))
    with pytest.raises(DwError, match="corrupted"):
        spills.read_at(path, 0, 1)
    with pytest.raises(DwError, match="of temporary space"):
        spills.write_at(path, 3 * PAGE_BYTES, b"x")


def test_each_query_spills_under_its_own_key(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    spills, path = Spills(fail), f"{DIRECTORY}/a"
    spills.reset_for_query(STORED_BYTES)
    spills.open(path).write(b"x")
    spills.reset_for_query(STORED_BYTES)
    with pytest.raises(DwError, match="corrupted"):
        spills.read_at(path, 0, 1)


@pytest.mark.campaign
def test_threads_sort_more_than_fits_into_memory(sql: Sql) -> None:
    text = """
        with t as materialized (select repeat(md5(range::text), 10) m from range(600000))
        select count(*) from (from t order by m[:32] offset 1) where m = repeat(m[:32], 10)
    """
    limits = replace(PATIENT, memory_bytes=256 * MIB, threads=3)
    assert sql.run(text, limits=limits).rows == [[599_999]]
    with pytest.raises(DwError, match=r"sql\.temporary_space"):
        sql.run(text, limits=replace(limits, temporary_bytes=MIB))
