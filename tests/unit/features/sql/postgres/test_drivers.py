"""What drivers need of a real worker: the types of parameters, COPY, and the session's time zone."""

import pytest

from dwd.base.errors import DwError
from dwd.features.sql.core.errors import position
from dwd.features.sql.core.statements import Encoding, Mode, Value
from dwd.features.sql.postgres.core.splitter import parse_copy_options
from dwd.features.sql.postgres.core.types import BY_NAME, type_of
from tests.support.fakes.postgres_client import messages_in, told
from tests.support.fakes.sql_worker import Sql
from tests.support.features.postgres import ask


@pytest.mark.parametrize(
    ("text", "types"),
    [
        ("select $1, $2 + 1, $3::date, $4::oid[], $5::int[] limit $6", "text int4 date _oid _int4 int8"),
        ("from sales where amount in ($1, $2) and time between $3 and now() - $4", "int8 int8 timestamptz interval"),
        ("from (select 1.5 p, 'a' k) where p > $1 and k = any($2) and k like $3 and $4", "numeric _text text bool"),
        ("select (select $1 < s.amount), coalesce($2, amount), amount / $3 from sales s", "int8 int8 int8"),
        ("from sales where (amount, time) > ($1, $2) and $3 in (select amount from sales)", "int8 timestamptz int8"),
        ("select round(price::numeric, $2) from read($1)", "text int4"),
        ("select substr($1, $2), sqrt($3) from range($4)", "text int8 float8 int8"),
        ("select amount from sales where amount <> all($1) group by 1 having count(*) > $2", "_int8 int8"),
        (
            "select $1::numeric, $2::bytea, $3::int, $4::bool, $5::float, $6::jsonb",
            "numeric bytea int4 bool float8 jsonb",
        ),
    ],
)
def test_description_infers_the_types_of_open_parameters(sql: Sql, text: str, types: str) -> None:
    assert " ".join(one.type or "text" for one in ask(sql, text, mode=Mode.DESCRIBE).head.parameters) == types


def test_parameters_are_described_as_text_when_inference_is_off(sql: Sql) -> None:
    text, settings = "select $1::int + 1 from sales where amount > $2", {"dwd.infer_parameter_types": "OFF"}
    assert [one.type for one in ask(sql, text, mode=Mode.DESCRIBE, settings=settings).head.parameters] == ["", ""]


@pytest.mark.parametrize(
    ("text", "values", "row"),
    [
        ("select round(1.255, $1), trunc(avg(amount), $2::int) from sales", [2, 0], ["1.26", "6"]),
        (
            "select s.amount::int / 2 as half, count(*) from read($1) s where amount > $2::int group by half",
            ["shop/*.csv", 5],
            ["3", "1"],
        ),
        ("select percentile_cont($1) within group (order by amount) from sales", [0.25], ["5.5"]),
        ("select round(amount::numeric * 0.25, $2) from read($1) limit 1", ["shop/*", 1], ["1.3"]),
        ("select year(time::date) y from read($1) group by y", ["shop/*"], ["2026"]),
        ("select sum(amount)::int as amount from read($1, format => $2)", ["shop/*", "csv"], ["12"]),
    ],
)
def test_description_holds_where_the_binder_needs_a_value(
    sql: Sql, text: str, values: list[Value], row: list[str]
) -> None:
    head = ask(sql, text, mode=Mode.DESCRIBE).head
    oids = tuple(BY_NAME[one.type or "text"].oid for one in head.parameters)
    named = {one.name: value for one, value in zip(head.parameters, values, strict=True)}
    result = ask(sql, text, named, parameter_oids=oids, encoding=Encoding.POSTGRES)
    assert told(result.data) == f"D({','.join(row)})"
    described, got = ([(one.name, type_of(one.type)) for one in each.columns] for each in (head, result.head))
    assert described == got


@pytest.mark.parametrize("text", ["from read($1)", "select r.* from read([$1]) r"])
def test_all_columns_of_an_unknown_pattern_cannot_be_described(sql: Sql, text: str) -> None:
    with pytest.raises(DwError, match="unknown until"):
        ask(sql, text, mode=Mode.DESCRIBE)


def test_error_keeps_its_position_behind_edits(sql: Sql) -> None:
    text = "select 'é', CAST('sales' AS regclass), nope from sales limit $1"
    with pytest.raises(DwError) as caught:
        ask(sql, text, mode=Mode.DESCRIBE)
    assert position(caught.value) == text.index("nope") + 1


@pytest.mark.parametrize(
    ("options", "lines"),
    [
        ("", ['\t\\N\ta,"\\\\\\né\t1']),
        ("delimiter as ',' null 'x'", [',x,a\\,"\\\\\\né,1']),
        ("with csv header force quote n", ['a,b,"c,",n', '"",,"a,""\\\né","1"']),
        ("(format 'csv', header false, delimiter E'\\t', escape '\\', null '1')", ['\t1\t"a,\\"\\\\\né"\t"1"']),
    ],
)
def test_copy_writes_one_message_a_line(sql: Sql, options: str, lines: list[str]) -> None:
    text = """select '' as a, null as b, 'a,"\\\né' as "c,", 1 as n"""
    data = ask(sql, text, encoding=Encoding.POSTGRES, copy=parse_copy_options(options)).data
    assert list(messages_in(data)) == [("d", f"{line}\n".encode()) for line in lines]


def test_binary_copy_has_its_header_in_the_first_row(sql: Sql) -> None:
    data = ask(sql, "values ('a'), (null)", encoding=Encoding.POSTGRES, copy=parse_copy_options("binary")).data
    rows = [b"PGCOPY\n\xff\r\n\0" + bytes(8) + b"\0\1\0\0\0\1a", b"\0\1\xff\xff\xff\xff", b"\xff\xff"]
    assert list(messages_in(data)) == [("d", row) for row in rows]


def test_times_are_shown_and_read_in_the_sessions_zone(sql: Sql) -> None:
    text = "select time::text, to_json(time)::text from sales where time < '2026-01-01 09:05'"
    assert ask(sql, text, settings={"timezone": "Asia/Tokyo"}).rows == [
        ["2026-01-01 09:01:00+09", '"2026-01-01T09:01:00+09:00"']
    ]
