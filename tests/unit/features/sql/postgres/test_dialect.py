"""PostgreSQL's dialect and catalogue, through a real worker."""

import re
from pathlib import Path

import pytest

from dwd.base.errors import DwError
from dwd.features.sql.core.errors import position, sqlstate
from dwd.features.sql.core.statements import Mode, Value
from tests.support.fakes.sql_worker import Sql
from tests.support.features.postgres import ask

CLIENTS = re.findall(
    r"^-- (\w+: .*), (\d+)\n((?s:.*?));$",
    (Path(__file__).parents[4] / "sql_corpus" / "postgres_clients.sql").read_text(),
    re.MULTILINE,
)


@pytest.mark.parametrize(("count", "text"), [case[1:] for case in CLIENTS], ids=[case[0] for case in CLIENTS])
def test_queries_of_clients_are_answered_and_not_suspected(sql: Sql, count: str, text: str) -> None:
    result = ask(sql, text)
    assert (result.summary.rows, result.findings) == (int(count), ())


def test_catalogue_shows_the_callers_tables_with_their_types_and_comments(sql: Sql) -> None:
    text = """
        SELECT attrelid::pg_catalog.regclass::text, attname, pg_catalog.format_type(atttypid, atttypmod),
            col_description(attrelid, attnum), obj_description(attrelid, 'pg_class')
        FROM pg_attribute WHERE attrelid = 'public.things'::regclass
            AND attname OPERATOR(pg_catalog.!~) '^x' COLLATE pg_catalog.default ORDER BY attnum"""
    assert ask(sql, text).rows == [
        ["things", "key", "text", "Its name.", "What there is."],
        ["things", "price", "numeric(9,2)", None, "What there is."],
        ["things", "tags", "text[]", None, "What there is."],
    ]


def test_elements_of_an_array_keep_their_quotes_and_brackets(sql: Sql) -> None:
    text = """SELECT '{''a'', it''s ,(b,[c,"d,''e",NULL}'::text[], 'O''Brien' = ANY('{O''Brien}')"""
    assert ask(sql, text).rows == [[["'a'", "it's", "(b", "[c", "d,'e", None], True]]


def test_functions_tell_of_the_session_and_never_of_the_engine(sql: Sql) -> None:
    text = """SELECT current_user, current_database(), current_setting('Application_Name'), version() ^@ 'Postgre',
        current_setting('temp_directory', true), quote_ident('select'), quote_ident('a"B'), parse_ident('A."b.C"')"""
    assert ask(sql, text, settings={"application_name": "it's"}).rows == [
        ["ann", "dwd", "it's", True, None, '"select"', '"a""B"', ["a", "b.C"]]
    ]


@pytest.mark.parametrize(
    ("text", "state"),
    [
        ("SELECT system.main.current_setting('temp_directory')", "42501"),
        ("SELECT pg_catalog.pg_catalog.getvariable('facts')", "42501"),
        ("SELECT * FROM pg_catalog.pg_prepared_statements", "42P01"),
        ("SELECT * FROM system.information_schema.tables", "42P01"),
        ("SELECT pg_catalog.pg_sleep(1)", "42501"),
        ("SELECT * FROM pg_catalog.pg_settings pg_catalog", "42P01"),
        ("SELECT * FROM information_schema.tables information_schema", "42P01"),
    ],
)
def test_dialect_opens_no_way_around_the_guard(sql: Sql, text: str, state: str) -> None:
    with pytest.raises(DwError) as caught:
        ask(sql, text)
    assert sqlstate(caught.value) == state


@pytest.mark.parametrize("rest", ["nope FROM pg_catalog.pg_class", "1 FROM nope"])
def test_errors_point_into_the_callers_text_after_edits(sql: Sql, rest: str) -> None:
    text = f"SELECT 'é', pg_catalog.version(), 'things'::regclass, {rest}"
    with pytest.raises(DwError) as caught:
        ask(sql, text)
    assert position(caught.value) == text.index("nope") + 1


def test_description_has_the_types_of_the_result_when_parameters_are_declared(sql: Sql) -> None:
    text, oids = "SELECT $1, $2, $3, 'b c' = ANY($4)", (20, 1186, 2950, 0)
    values: dict[str, Value] = {"1": 1, "2": "14 months 0 days 5 microseconds", "3": "0" * 32, "4": '{a,"b c"}'}
    ran, described = (
        ask(sql, text, values, parameter_oids=oids),
        ask(sql, text, mode=Mode.DESCRIBE, parameter_oids=oids),
    )
    assert [one.type for one in ran.head.columns] == ["BIGINT", "INTERVAL", "UUID", "BOOLEAN"]
    assert (described.head.columns, ran.rows[0][3]) == (ran.head.columns, True)


def test_a_name_that_is_computed_is_cast_to_regclass_as_a_literal_is(sql: Sql) -> None:
    text = """SELECT obj_description(quote_ident(table_name)::regclass), ('int8')::regtype::oid,
            (SELECT count(*) FROM pg_attribute WHERE attrelid = table_name::regclass)
        FROM information_schema.tables WHERE table_name = 'things'"""
    assert ask(sql, text).rows == [["What there is.", 20, 3]]
    with pytest.raises(DwError, match="nope does not exist"):
        ask(sql, "SELECT 'nope'::text::regclass")


def test_an_array_that_is_a_parameter_takes_a_subscript(sql: Sql) -> None:
    assert ask(sql, "SELECT $1[2], $1[2:3]", {"1": (5, 6, 7)}, parameter_oids=(1007,)).rows == [[6, [6, 7]]]


@pytest.mark.parametrize("alias", ["pg_catalog", "information_schema"])
def test_an_alias_may_have_the_name_of_a_schema(sql: Sql, alias: str) -> None:
    text = f"SELECT (SELECT {alias}.n FROM (SELECT 2 n)), pg_catalog.current_database() FROM (SELECT 1 n) {alias}"
    assert ask(sql, text).rows == [[1, "dwd"]]


def test_table_privilege_is_that_of_the_caller(sql: Sql) -> None:
    text = """
        SELECT 1 FROM pg_class WHERE has_table_privilege(oid, 'SELECT') AND has_table_privilege('pg_roles', 'select')
        AND has_table_privilege(current_user, 'dwd.PUBLIC.Sales', 'SELECT')
        AND NOT has_table_privilege('things', 'SELECT')
        AND NOT has_table_privilege('sales', 'INSERT') AND has_table_privilege(7, 'SELECT') IS NULL
    """
    assert ask(sql, text).summary.rows == 1
    with pytest.raises(DwError, match="nothing does not exist"):
        ask(sql, "SELECT has_table_privilege('nothing', 'SELECT')")


AS_IN_1_1 = {"dwd.dialect": "DuckDB"}


def test_session_gets_the_answers_of_1_1_when_it_chooses_duckdb(sql: Sql) -> None:
    text = """select 7 / 2 as Half, count(*), isinf(1 / 0), first(n order by n desc), '{a,b(}'::text[],
        ('{"a": [4]}'::jsonb -> 'a' -> 0)::int, pg_size_pretty(2048) from (values (null), (1)) t(n)"""
    result = ask(sql, text, settings=AS_IN_1_1)
    assert result.rows == [[3.5, 2, True, 1, ["a", "b("], 4, "2.0 KiB"]]
    assert [column.name for column in result.head.columns[:2]] == ["Half", "count_star()"]


def test_parameters_stay_text_when_the_session_chooses_duckdb(sql: Sql) -> None:
    result = ask(sql, "select 1 from sales where amount > $1", mode=Mode.DESCRIBE, settings=AS_IN_1_1)
    assert [parameter.type for parameter in result.head.parameters] == [""]


@pytest.mark.slow
@pytest.mark.parametrize(("count", "text"), [case[1:] for case in CLIENTS], ids=[case[0] for case in CLIENTS])
def test_clients_read_the_catalogue_when_the_session_chooses_duckdb(sql: Sql, count: str, text: str) -> None:
    assert len(ask(sql, text, settings=AS_IN_1_1).rows) == int(count)
