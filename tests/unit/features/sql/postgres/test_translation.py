"""A sample of PostgreSQL's answers. tests/integration/test_sql_postgres_answers.py compares with a real server."""

from decimal import Decimal
from typing import Any

import pytest

from dwd.base.errors import DwError
from dwd.features.sql.core.catalogue import Catalogue, View
from dwd.features.sql.core.statements import Dialect, Encoding, Mode, Value
from dwd.features.sql.postgres.core.types import type_of
from dwd.features.sql.tables.system_tables import all_tables
from tests.sql_corpus.postgres_answers import table_as_parquet
from tests.support.fakes.memory_tables import MemoryTables
from tests.support.fakes.postgres_client import messages_in, values_in
from tests.support.fakes.sql_worker import Result, Sql

CATALOGUE = Catalogue(tables=all_tables(), views=(View(name="t", pattern="lake/t.parquet", format="parquet"),))
FILES = {"lake/t.parquet": table_as_parquet()}
ANSWERS = {
    r"'\x616263'::bytea = y": "t",
    r"'my_file' like 'my\_f%'": "t",
    "s similar to 'B%'": "t",
    r"'Ärger' ~ '^\w+$'": "t",
    """id = any('{"1","2"}')""": "t",
    "i / 2": "3",
    "extract(year from d) / 10": "202.4",
    "round(f)": "2",
    "(select floor(avg(1700000000123)) from generate_series(1, 5303))": "1700000000123",
    "(select avg(10) filter (where random() < 0.5) from generate_series(1, 1000))": "10",
    "(select count(*) from t where t is not null)": "4",
    "(select bool_and(g * 1234567891.0 / (g * 1234567891000000000::numeric) = 1e-9) from range(1, 300) r(g))": "t",
    "round(2.01 / 2, 2)": "1.01",
    "29 / 100.0 * 100 >= 29": "t",
    "round((1.0005 / 1 - 1) * 100, 1)": "0.1",
    "(select sum(v / 10) = 100 from (select 1.0 v from generate_series(1, 1000)) x)": "t",
    "(select sum(n * (1 - i / 100.0)) from t)": "1211.8193",
    "1000000 + 1 / 3.0 - 1000000": "0.33333333",
    "array[1000000 + 1 / 3.0 - 1000000]": "{0.33333333}",
    "(select array_agg(1000000 + 1 / 3.0 - 1000000))": "{0.33333333}",
    "(select round(variance(v), 2) from (values (1000000.1), (1000000.2)) x(v))": "0.01",
    "case when i > 9 then i / 3.0 - 1 else 1 / 1024.0 / 1024 end::float8": "9.5367431640625e-07",
    "(0 / 3.0 + nullif(i, 7)) is null": "t",
    "case when i > 9 then i / 3.0 - 1 else 1 / 1024.0 / 1024 end * 2 > 0": "t",
    "(select round(stddev(1700000000000 + v), 8) from (values (1), (2), (4)) x(v))": "1.52752523",
    "ceil((i / 3.0 * 3)::float8)": "7",
    "(select count(case when i <> 0 then 14 / i in (select 2) end) from t)": "3",
    "(select count(*) from t x where i = 0 or exists (select 1 from t where id = 14 / x.i))": "2",
    "(select count(case when id > 9 then (select id from t where 14 / i > 0) end) from t)": "0",
    "(select case when count(*) > 9 then (select id from t) else 0 end from t)": "0",
    "(select count(case when id in (select id from t where i <> 0) then (select 14 / i) end) from t)": "3",
    "(select array_agg(id order by 14 / i) filter (where i <> 0) from t)": "{2,1,4}",
    "(select id from t order by case when id = 2 then -1 else b + 1 / 3.0 - b end limit 1)": "2",
    "round(round(9.95 / 30 * 15, 9), 2)": "4.98",
    "round(9.95 * 15 / 30, 2)": "4.98",
    "floor(n / 4) * 2.5 || ''": "0.0",
    "('[-0.0, ' || id || ']')::jsonb": "[0.0, 1]",
    "n = '2.501'": "f",
    "(f / 16)::numeric": "0.15625",
    "b::float": "5000000001",
    "s::varchar(2)": "Bo",
    "s::char(5)": "Bonn ",
    "substring(s, -1, 4)": "Bo",
    "format('%I %s', s, w)": '"Bonn" {a,"b c"}',
    "to_char(ts, 'DD Mon YYYY')": "29 Feb 2024",
    "tz at time zone 'UTC+2'": "2024-07-01 21:30:00.75",
    "interval '-1 day 2 hours'": "-1 days +02:00:00",
    "j::jsonb ->> 'b'": '[1, "x"]',
    "j::json ->> 'b'": '[1, "x"]',
    """('{"aa":1,"b":' || i || '}')::jsonb""": '{"b": 7, "aa": 1}',
    "(i || '.50e-2')::jsonb": "0.0750",
    "substring('<a><b>' from '<(.*?)>.*')": "a",
    "(select j::jsonb ->> 'a' from t where id = 1 group by j::jsonb)": "1",
    "null::jsonb is null": "t",
    "lag(i, 1, 0.5) over ()": "0.5",
    "j::json -> 'z' is null": "t",
    "((i, null) = (7, null)) is null": "t",
    "(select array_agg(i order by i desc) from t)": "{NULL,7,2,0,-7}",
    "json_build_object('n', n)::text": '{"n" : 2.50}',
    """'{"a": [1.50]}'::json -> 'a' ->> 0""": "1.50",
    "(select x::text from (select 1 p, 'a' q) x)": "(1,a)",
    "(select sum(coalesce(length(s), 0)) / 4 from t)": "6",
    "to_jsonb(i) = '7.0'": "t",
    """case when o then j::jsonb end = '{"c":null,"b":[1,"x"],"a":1}'""": "t",
    "(select count(distinct v) from (values ('[1,2]'::jsonb), ('[1,2]')) x(v))": "1",
    "(select max(v / 2) from (select count(*) v from t union all select sum(i) from t))": "2",
    "to_timestamp('2024-01-01 12:30', 'YYYY-MM-DD HH:MI')": "2024-01-01 00:30:00+00",
    "timestamp 'epoch' + b * interval '1 millisecond'": "1970-02-27 20:53:20.001",
    r"regexp_substr('1.5x', '(\d+|\d+\.\d+)(.*)')": "1.5x",
}
OF_DUCKDB = [
    "show tables",
    "pivot (select 1.5::double x, 'a' y) on y in ('a') using sum(x * 2)",
    "select f * 2 g, try(g + 1), sum(columns('^f$')), [x * g for x in [1]] from t where id = 1 group by f",
    "select f * 2, sum(f) / 2 from t where id = 1 group by all",
    "select p[-1] from (select split(s, '_') p from t)",
    "pivot (select 1 x, 'a' y) on y in ('a') using sum(x)",
    "select * replace (a * 2 as a), columns('b') + 1, 1 c, c::text from (select 1 a, 2 b) order by all",
    "select split('a/b', '/')[-1], 'a'.upper(), format('{}%', 1), len(generate_series(1, 3)), '\\x61b'::blob",
    """select '{"a": [1]}' ->> '$.a[0]', [x * 2 for x in [1]], {'A': 1 + 1}, [1.0] <-> [3.0]""",
    "select try(pow(i, 2)), try_cast(k as int) from t where regexp_matches(s, '\\bmy')",
    'select "count_star()" from (select count(*), max(col0) from (values (1)))',
    f"select {' + '.join(['id'] * 150)} from t",
]


def ask(sql: Sql, text: str, *values: Value, **fields: Any) -> Result:
    parameters = {str(number): value for number, value in enumerate(values, 1)}
    fields.setdefault("dialect", Dialect.POSTGRES)
    return sql.run(text, parameters, files=FILES, catalogue=CATALOGUE, tables=MemoryTables({"objects": []}), **fields)


@pytest.mark.slow
def test_expressions_have_the_values_of_postgresql(sql: Sql) -> None:
    [(_, row)] = messages_in(ask(sql, f"select {', '.join(ANSWERS)} from t limit 1", encoding=Encoding.POSTGRES).data)
    assert dict(zip(ANSWERS, values_in(row), strict=True)) == {text: one.encode() for text, one in ANSWERS.items()}


@pytest.mark.parametrize("text", ["select * from (select {} v) x", "select {} union all select 0 limit 1"])
def test_lost_digits_are_left_out_of_stars_and_unions(sql: Sql, text: str) -> None:
    assert ask(sql, text.format("1000000 + 1 / 3.0 - 1000000")).rows == [[Decimal("0.33333333")]]


def test_window_may_partition_and_sort_by_members_of_json(sql: Sql) -> None:
    text = "select rank() over (partition by j::jsonb #>> '{z}' order by j::json ->> 'a') from t order by id"
    assert ask(sql, text).rows == [[1], [2], [3], [3], [3]]


def test_columns_have_the_names_of_postgresql(sql: Sql) -> None:
    head = ask(sql, """select count(*), 1 + 1, max(i)::text, '1'::int, 1 as Total, 1 as "Sum" from t""").head
    assert [one.name for one in head.columns] == ["count", "?column?", "max", "int4", "total", "Sum"]


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("f / 0", "by zero"),
        ("k::int", "integer"),
        ("a[-1]", "subscript"),
        ("max(f * 1e308::float8)", "out of range"),
        ("1 + f / 1e200::float8 / 1e200::float8", "out of range"),
        ("(k || 'e-999')::float8", "out of range"),
        ("1e-999::float8", "out of range"),
        ("sum((select 1e308::float8))", "out of range"),
        ("""'{"a": 1, "a": 2}'::json -> 'a'""", "repeats a key"),
        ("substring(s, '(a|ab|bc)+')", "repeated groups"),
        ("substring('1.5x', '^(1|1.5).*$')", "several lengths"),
        ("substring('aaab', 'a*(?:aab)?')", "several lengths"),
        ("regexp_replace(s, k || '?(ab)?', '')", "computed pattern"),
        ("(select count(*) from (select x.id, y.id from t x, t y order by id) z)", "ambiguous"),
        ("regexp_match('aba', '^(a(b)?)+$')", "optional group"),
        ("to_jsonb(k)::int", "not a number"),
        ("rank() over (order by j::json -> 'a')", "sorting JSON"),
        ("substring('abcd', '(a|ab)(c|bcd)')", "several lengths"),
        ("regexp_replace(s, '.*', 'x', 'g')", "empty string"),
        ("regexp_split_to_array(s, 'n*')", "empty string"),
        ("to_jsonb(i) > '10'", "sorting JSON"),
        ("(select to_jsonb(i) v from t order by v limit 1)", "sorting JSON"),
    ],
)
def test_query_fails_where_duckdb_would_give_another_answer(sql: Sql, text: str, words: str) -> None:
    with pytest.raises(DwError, match=words):
        ask(sql, f"select {text} from t")


def test_other_dialect_keeps_the_meaning_of_duckdb(sql: Sql) -> None:
    text = r"select i / 2, '_' like '\_' from t order by i desc limit 1"
    assert ask(sql, text, dialect=Dialect.DUCKDB).rows == [[3.5, False]]


@pytest.mark.slow
@pytest.mark.parametrize("text", OF_DUCKDB, ids=range(len(OF_DUCKDB)))
def test_syntax_of_duckdb_keeps_its_meaning(sql: Sql, text: str) -> None:
    assert ask(sql, text).rows == ask(sql, text, dialect=Dialect.DUCKDB).rows


def test_filters_reach_system_tables_with_their_new_meaning(sql: Sql) -> None:
    text = "select size / 2 from public.objects where bucket = any('{a,b}') and key like $1 || 7 / 2 || '%'"
    plan = ask(sql, text, r"my\_", mode=Mode.EXPLAIN).summary.plan
    assert "bucket is 'a', is 'b'; key starts with 'my_3'" in plan


@pytest.mark.parametrize("condition", [r"s like 'my\_%'", "i > 7 / 2", "n > '2.501'", "r > 0.5", "f > 0.5::float8 * 2"])
def test_filters_reach_parquet(sql: Sql, condition: str) -> None:
    assert "Filters:" in ask(sql, f"select id from t where {condition}", mode=Mode.EXPLAIN).summary.plan


def test_description_has_the_types_of_the_result_when_parameters_are_open(sql: Sql) -> None:
    uses = {"i / ?": "2", "round(n / ?, 2)": "1.5", "?::numeric": "1.2345", "to_char(d, ?)": "YY", "s ~ ?": "o"}
    uses |= {"date_part(?, ts)": "second", "substring(s from ?)": "o.", "i = any(?)": "{7}", "?::bytea": r"\x00"}
    text = f"select {', '.join(uses)} from t"
    heads = ask(sql, text, mode=Mode.DESCRIBE).head, ask(sql, text, *uses.values()).head
    described, ran = ([type_of(column.type).name for column in head.columns] for head in heads)
    assert described == ran


def test_strings_and_names_stay_whole_when_the_query_is_printed(sql: Sql) -> None:
    result = ask(sql, r'''select 'a''); --\' || $1::varchar(3) as "b"" from x"''', "'\"$2")
    assert (result.head.columns[0].name, result.rows) == ('b" from x', [["a'); --\\'\"$"]])


def test_star_has_the_columns_of_postgresql(sql: Sql) -> None:
    head = ask(
        sql, "select * from (select * from (select s, id from t) x join (select id, s from t) y using (id)) z"
    ).head
    assert [one.name for one in head.columns] == ["id", "s", "s"]


def test_volatile_operand_is_evaluated_once(sql: Sql) -> None:
    impossible = """(random() < 0.5, 1) not in ((true, 1), (false, 1)) or (random() < 0.5, 1) > (true, 2)
        or format('%1$s%1$s', random() < 0.5) = 'tf'
        or regexp_match(if(random() < 0.5, 'aa', 'bb'), '(.)(.)') = '{a,b}'"""
    assert ask(sql, f"select count(*) from range(200) where {impossible}").rows == [[0]]


def test_error_in_a_translated_call_has_its_position(sql: Sql) -> None:
    text = "select 'é', upper(i) from t"
    with pytest.raises(DwError) as caught:
        ask(sql, text)
    assert caught.value.fields["position"] == text.index("upper") + 1


def test_division_by_zero_shows_no_translated_text(sql: Sql) -> None:
    with pytest.raises(DwError) as caught:
        ask(sql, "select i / 0 from t")
    assert caught.value.message == "Division by zero"
