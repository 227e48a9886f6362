"""What the guard lets through, what it refuses, and what it says of both."""

from typing import Any

import pytest

from dwd.base.errors import DwError
from dwd.features.sql.core.catalogue import Catalogue, Table, View
from dwd.features.sql.core.errors import position, sqlstate
from dwd.features.sql.core.statements import TEXT_BYTES_MAX, Mode, Statement
from dwd.features.sql.guard import kinds
from dwd.features.sql.guard.check import check
from dwd.features.sql.guard.checked import Checked, Vocabulary
from dwd.features.sql.guard.tree import walk_nodes

CATALOGUE = Catalogue(
    tables=(Table(name="objects", columns=()), Table(name="events", columns=())),
    views=(View(name="Sales", pattern="b/*.csv", format="csv"),),
)
DIALECT = Vocabulary(
    qualifiers=frozenset({("public",), ("dwd", "public")}),
    relations=frozenset({("pg_catalog", "pg_class")}),
    functions=frozenset({"current_setting"}),
)


def checked(text: str, **values: Any) -> Checked:
    parameters = {name.removeprefix("_"): value for name, value in values.items()}
    return check(Statement(text=text, parameters=parameters), CATALOGUE, DIALECT)


def refusal(text: str, **values: Any) -> DwError:
    with pytest.raises(DwError) as caught:
        checked(text, **values)
    assert caught.value.hint
    return caught.value


# The caret stands before the character that the error points at.
REFUSED = {
    "sql.read_only": [
        "^insert into objects values (1)",
        "/* é */ ^DELETE from objects",
        "^create macro f() as 1",
        "^checkpoint",
        "explain analyze ^drop table objects",
        "with x as (select 1) ^update objects set key = 1",
        "with x as (^delete from objects returning *) from x",
        "select 1 ^into x",
        "select 1 from objects ^for update",
    ],
    "sql.not_supported": [
        "^copy objects to '/tmp/x'",
        "^attach '/tmp/x'",
        "^install httpfs",
        "^load httpfs",
        "^set enable_external_access = true",
        "^call checkpoint()",
        "^pragma enable_profiling",
        "^pragma table_info(objects) x",
        "^show all tables",
        "describe",
        "from (show databases)",
        "from 's3://b/a.csv' at (version => 1)",
        "pragma table_info('s3://b/a.csv')",
        "pivot objects on key using count(*)",
        "from ^read('b/a.csv') with ordinality",
    ],
    "sql.several_statements": ["select 1; ^select 2", "select 1 --\r; ^drop table x", "select '\\'; ^select 1"],
    "sql.syntax": [
        "^selec 1",
        "select ^'é",
        "select 1 ^/* /* */",
        "select 'é', ? frm ^x y",
        "^explain",
        "select ^$a$ b",
    ],
    "sql.empty": ["", " ; -- nothing"],
    "sql.invalid_text": ["select 1^\0; drop table x", "select '^\ud800'"],
    "sql.too_complex": ["select " + "(" * 100 + "^(1", "select 1" + " + 1" * 1100],
    "sql.forbidden_function": [
        "from ^read_csv('/etc/passwd')",
        "from ^system.main.\"READ_TEXT\"('/etc/passwd')",
        "from ^glob('*')",
        "from ^query('select 1')",
        "from ^histogram('duckdb_settings', name)",
        "from ^main.read('b/a.csv')",
        "from range((select count(*) from ^duckdb_settings()))",
        "select 'é', ^getenv('HOME')",
        "select 'HOME'.^getenv()",
        "select [^sleep_ms(x) for x in [1]]",
        "select 1 order by 1 limit ^nextval('s')",
        "select ^system.main.current_setting('temp_directory')",
        "select ^__internal_barrier(1)",
    ],
    "sql.no_such_table": [
        "from ^'/etc/passwd.csv'",
        "describe 'file://b/a.parquet'",
        'from ^main."s3://b/a.csv"',
        "from ^\"url#1\", 's3://b/a.csv'",
        "from ^duckdb_settings",
        "from ^information_schema.tables",
        "from ^temp.objects",
        "from ^\"read#1\", read('b/a.csv')",
        "with duckdb_logs as (from ^duckdb_logs) select 1",
        "with a as (from ^duckdb_logs), duckdb_logs as (select 1) from a",
        "with recursive duckdb_logs as (from ^duckdb_logs union all select 1) select 1",
        "from (with duckdb_logs as (select 1) select 1), ^duckdb_logs",
        "with duckdb_logs as (select 1) from ^main.duckdb_logs",
        "with \u212a as (select 1) from ^k",
    ],
    "sql.mixed_parameters": ["select ?, ^$a", "select $1, ^?", "select $a, ^$1"],
    "sql.missing_parameter": ["select $a", "select ?"],
    "sql.invalid_read": [
        "from ^read()",
        "from ^read('a', 'b')",
        "from ^read([])",
        "from ^read(['a', 1])",
        "from ^read('b/' || 'a')",
        "from objects, ^read(key)",
        "from ^read((select 'a'))",
        "from ^read('a', header = true, HEADER => false)",
    ],
}


@pytest.mark.parametrize(
    ("code", "marked"),
    [(code, text) for code, texts in REFUSED.items() for text in texts],
    ids=lambda text: ascii(text[:60]),
)
def test_refuses_with_code_hint_and_position(code: str, marked: str) -> None:
    error = refusal(marked.replace("^", ""))
    assert (error.code, position(error)) == (code, marked.find("^") + 1), marked
    assert sqlstate(error) != "XX000"


def test_refuses_by_kind_before_duckdb_sees_the_text(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.features.sql.guard.check.parse", None)
    for text in (*REFUSED["sql.read_only"], *REFUSED["sql.several_statements"]):
        refusal(text.replace("^", ""))


@pytest.mark.parametrize("text", REFUSED["sql.read_only"])
def test_duckdbs_parser_refuses_writes_when_sqlglot_gives_up(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kinds, "SQLGLOT_NODES_MAX", 0)
    refusal(text.replace("^", ""))


def test_refuses_a_text_of_too_many_bytes() -> None:
    assert refusal("select '" + "é" * (TEXT_BYTES_MAX // 2) + "'").code == "sql.too_long"


def test_suggests_a_table_or_read() -> None:
    assert refusal("from objcts").hint == "did you mean objects?"
    assert "dwctl sql table" in refusal("create view v as select 1").hint
    assert "read(" in refusal("from 'b/a.parquet'").hint


def test_names_each_source_once_whatever_its_case() -> None:
    result = checked('with e as (from OBJECTS) from e, "objects" o, main.sales, pg_catalog.pg_class')
    assert (result.tables, result.views) == (CATALOGUE.tables[:1], CATALOGUE.views)
    assert result.relations == {("pg_catalog", "pg_class")}


def test_marks_only_the_real_table_when_a_with_query_has_its_name() -> None:
    result = checked("with objects as (from objects real) from objects own")
    marks = {
        node["alias"]: node.get("resolved") for node in walk_nodes(result.tree) if node.get("type") == "BASE_TABLE"
    }
    assert marks == {"real": "objects", "own": None}


def test_a_qualified_table_stays_apart_from_a_with_query() -> None:
    text = checked("with objects as (select 1) from dwd . public.objects a, objects b").text
    assert text.split() == "with objects as (select 1) from main.objects a, objects b".split()  # noqa: SIM905


def test_allows_a_function_that_the_dialect_has_replaced() -> None:
    assert checked("select current_setting('server_version')")


@pytest.mark.parametrize(
    ("prefix", "mode"),
    [("", None), ("EXPLAIN", Mode.EXPLAIN), ("explain analyze", Mode.ANALYZE), ("explain (analyze)", Mode.ANALYZE)],
)
def test_leaves_the_query_alone_without_explain_and_what_surrounds_it(prefix: str, mode: Mode | None) -> None:
    result = checked(f"-- a\n{prefix} (select /* b */ 1) ; -- c")
    assert (result.text, result.explain) == ("(select /* b */ 1)", mode)


def test_read_gets_patterns_and_options_as_values() -> None:
    text = "select ? from read([?, 'b/it''s'], header => true, SKIP = -1, delim := ?, types = {'a': 'INT'}) where ?"
    result = checked(text, _1=1, _2="b/'); --", _3=";", _4=True)
    (read,) = result.reads
    assert read.patterns == ("b/'); --", "b/it's")
    assert read.options == {"header": True, "skip": -1, "delim": ";", "types": (("a", "INT"),)}
    assert result.text.split() == ["select", "$1", "from", '"read#1"', "AS", "read", "where", "$4"]
    assert (result.values, result.parameters) == ({"1": 1, "4": True}, ("1", "2", "3", "4"))
    assert result.position(result.text.index("where")) == text.index("where") + 1


@pytest.mark.parametrize(
    "text",
    [
        "describe read($p)",
        "from r: read($p)",
        "from objects, lateral READ ($p) t(a)",
        "select case (from read($p)) when 1 then 1 when 2 then 2 end",
    ],
)
def test_read_stands_wherever_a_table_may(text: str) -> None:
    assert [read.patterns for read in checked(text, p=("b/1", "b/2")).reads] == [("b/1", "b/2")]


def test_matches_parameters_whatever_their_case() -> None:
    result = checked("select $Day, $b, $DAY", day=1, B=2)
    assert (result.parameters, result.values) == (("Day", "b"), {"Day": 1, "b": 2})
    assert refusal("select $a", a=1, A=2).code == "sql.surplus_parameter"


def test_refuses_a_surplus_value_without_showing_it() -> None:
    error = refusal("select '$a' -- $a", a="hunter2")
    assert (error.code, "hunter2" in error.message) == ("sql.surplus_parameter", False)


def test_describing_needs_no_values() -> None:
    assert check(Statement(text="select $2, $1", mode=Mode.DESCRIBE), CATALOGUE).values == {"1": None, "2": None}
