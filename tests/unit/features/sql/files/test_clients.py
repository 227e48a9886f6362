"""Files as PostgreSQL's drivers ask for them, and the advice that an error about a file gives."""

import re

import pytest

from dwd.base.errors import DwError
from dwd.features.sql.core.catalogue import Catalogue, View
from dwd.features.sql.core.statements import Dialect, Statement
from dwd.features.sql.guard.check import check
from tests.support.fakes.sql_in_process import InProcess
from tests.support.fakes.sql_worker import Sql

FILES = {"b/t.csv": b"Id,Qty\n1,9\n2,n/a\n"}


@pytest.mark.slow
def test_the_port_keeps_the_case_of_columns(sql: Sql) -> None:
    text = "SELECT *, Id / 2 AS half, row_to_json(t)::text FROM 's3://b/t.csv' JOIN (SELECT 1 AS id) o USING (id)"
    result = sql.run(text, files=FILES, dialect=Dialect.POSTGRES)
    assert [one.name for one in result.head.columns[:2]] == ["Id", "Qty"]
    assert result.rows == [[1, "9", 0, '{"Id":1,"Qty":"9"}']]


def test_lists_may_come_as_the_text_of_arrays(sql: Sql) -> None:
    text = "SELECT b FROM read($1, nullstr => $2, names => $3)"
    values = {"1": "{b/t.csv}", "2": '{"",n/a}', "3": "{a,b}"}
    assert sql.run(text, values, files=FILES, dialect=Dialect.POSTGRES).rows == [[9], [None]]


def test_read_takes_arrays_and_casts_that_change_nothing() -> None:
    text = "FROM read(ARRAY[$1::VARCHAR]::text[], skip => $2::INTEGER, header => true::boolean)"
    (read,) = check(Statement(text=text, parameters={"1": "b/t.csv", "2": 1}), Catalogue()).reads
    assert (read.patterns, read.options) == (("b/t.csv",), {"skip": 1, "header": True})
    for changed in ("'b/t.csv'::varchar(3)", "'b/t.csv'::int", "['b/t.csv']::text", "['b/t.csv']::int[]"):
        with pytest.raises(DwError, match="accepts only"):
            check(Statement(text="FROM read(@)".replace("@", changed)), Catalogue())


@pytest.mark.parametrize(("text", "place"), [("FROM 's3://b/t.csv'", "read('s3://"), ("FROM v", "--option")])
def test_advice_says_where_an_option_goes(sql: Sql, text: str, place: str) -> None:
    catalogue = Catalogue(views=(View(name="v", pattern="b/t.csv", format="csv"),))
    with pytest.raises(DwError) as caught:
        sql.run(text, files={"b/t.csv": b"a,b\nx,1\nTotal,1\n"}, catalogue=catalogue)
    assert place in caught.value.hint


def test_a_column_outside_the_sample_gets_advice(sql: Sql) -> None:
    files = {f"b/y={year}/t.csv": b"a\n1\n" for year in range(10, 20)} | {"b/y=20/t.csv": b"a,late\n1,2\n"}
    with pytest.raises(DwError) as caught:
        sql.run("SELECT late FROM read('b/*') WHERE y = 20", files=files)
    assert "union_by_name => true" in caught.value.hint


def test_the_advice_for_amounts_works_as_written() -> None:
    files = InProcess({"b/t.csv": "id;Net price\n0;$1,200.50\n1;1.200,50 €\n".encode()})
    with pytest.raises(DwError) as caught:
        files.run("""SELECT sum("Net price") FROM read('b/*')""")
    point, comma = re.findall(r"translate.*?DOUBLE", caught.value.hint)
    assert files.run(f"SELECT if(id = 0, {point}, {comma}) FROM read('b/*')") == [(1200.5,), (1200.5,)]


@pytest.mark.parametrize(
    ("key", "text"),
    [
        ("b/t.csv", "FROM read('b/*')"),
        ("b/t.csv", "WITH w AS (SELECT id, qty FROM read('b/*')) FROM (FROM w)"),
        ("b/t.json", "FROM read('b/*') UNION FROM read('b/*')"),
    ],
)
def test_sorting_by_position_concerns_only_that_column(key: str, text: str) -> None:
    files = InProcess({key: FILES.get(key, b'{"id": 1, "day": "31.01.2024"}\n{"id": 2, "day": "01.02.2024"}')})
    assert [row[0] for row in files.run(f"{text} ORDER BY 1")] == [1, 2]
    with pytest.raises(DwError, match="dates"):
        files.run(f"{text} ORDER BY 2")


def test_a_parsed_date_may_keep_the_name_of_its_text() -> None:
    files = InProcess({"b/t.json": b'{"d": "01.02.2024"}\n{"d": "31.01.2024"}'})
    assert files.run("SELECT strptime(d, '%d.%m.%Y') AS d FROM read('b/*') ORDER BY d")[0][0].day == 31


def test_a_renamed_column_is_not_sorted_as_text() -> None:
    assert InProcess(FILES).run("SELECT max(a) FROM read('b/*') t(a, b)") == [(2,)]
    with pytest.raises(DwError, match="among numbers"):
        InProcess(FILES).run("SELECT max(b) FROM read('b/*') t(a, b)")


def test_names_that_differ_in_case_are_not_numbered(sql: Sql) -> None:
    result = sql.run("FROM (SELECT 1 AS id, * FROM 's3://b/t.csv') s", files=FILES, dialect=Dialect.POSTGRES)
    assert [one.name for one in result.head.columns] == ["id", "Id", "Qty"]
