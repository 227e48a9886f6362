"""Every function of DuckDB that could do more than compute has been judged. A new DuckDB fails here until it is."""

import re
from typing import Any

import duckdb
import pytest

from dwd.features.sql.guard.names import REFUSED, TABLE_FUNCTIONS, explain_scalar_denial

# They reach files, secrets, settings, logs, Python objects or the catalogue, or run text.
REFUSED_TABLE_FUNCTIONS = re.compile(
    r"duckdb_\w+|pragma_\w+|parquet_\w+|read_\w+|\w+_scan(_dumb)?|\w+_external_resource(_type)?|\w+_grammar_extension"
    r"|(en|dis)able_(logging|profiling)|(force_)?checkpoint|glob|histogram(_values)?|json_execute_serialized_sql"
    r"|python_map_function|query(_table)?|sniff_csv|summary|test_\w+_types|truncate_duckdb_logs|which_secret"
)
HARMLESS_VOLATILE = {"error", "gen_random_uuid", "random", "uuid", "uuidv4", "uuidv7"}
HARMLESS_LOOKUPS = {"format_type"}  # it reads the names of types


@pytest.fixture(scope="module")
def functions() -> list[tuple[Any, ...]]:
    with duckdb.connect() as connection:
        return connection.execute(
            "SELECT DISTINCT function_name, function_type, has_side_effects OR stability = 'VOLATILE', macro_definition"
            " FROM duckdb_functions()"
        ).fetchall()


def test_every_table_function_is_judged(functions: list[tuple[Any, ...]]) -> None:
    names = {name for name, kind, _, _ in functions if kind in ("table", "table_macro")}
    assert names >= TABLE_FUNCTIONS
    assert {name for name in names - TABLE_FUNCTIONS if not REFUSED_TABLE_FUNCTIONS.fullmatch(name)} == set()


def test_every_function_with_side_effects_is_judged(functions: list[tuple[Any, ...]]) -> None:
    assert {
        name for name, _, effects, _ in functions if effects and not explain_scalar_denial(name)
    } == HARMLESS_VOLATILE


def test_no_allowed_macro_calls_what_is_refused(functions: list[tuple[Any, ...]]) -> None:
    tables = {name for name, kind, _, _ in functions if kind in ("table", "table_macro")} - TABLE_FUNCTIONS
    refused = (tables - {name for name, kind, _, _ in functions if kind == "aggregate"}) | set(REFUSED)
    calling = {name for name, kind, _, body in functions if kind == "macro" and refused & set(re.findall(r"\w+", body))}
    assert calling - set(REFUSED) == HARMLESS_LOOKUPS
