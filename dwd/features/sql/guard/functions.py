"""Decides which DuckDB functions a query may call.

Table functions can access files, so they have an allowlist. Most scalar functions only compute, so they have a
denylist. tests/unit/features/sql/guard/test_functions.py fails when DuckDB adds an unclassified function.
"""

from __future__ import annotations

TABLE_FUNCTIONS = frozenset(
    """
    generate_series icu_calendar_names json_each json_tree pg_timezone_names pragma_version range repeat repeat_row
    unnest
    """.split()  # noqa: SIM905 - a list would take a line for each
)

_REASONS = {
    "it runs or parses text as SQL": "json_deserialize_sql json_execute_serialized_sql json_serialize_plan "
    "json_serialize_sql query query_table",
    "it exposes information about the query process": "current_connection_id current_query current_query_id "
    "current_setting current_transaction_id get_block_size getenv getvariable index_key parse_duckdb_log_message "
    "pg_get_constraintdef pg_get_viewdef stats txid_current vector_type",
    "it has side effects": "currval nextval setseed setval write_log",
    "it only sleeps": "pg_sleep sleep_ms",
    "it accepts raw bytes as internal engine state": "combine combine_aggr finalize to_aggregate_state",
}
REFUSED = {name: reason for reason, names in _REASONS.items() for name in names.split()}
_INTERNAL = "__internal"
_FILE_WORDS = ("read_", "parquet_", "glob", "sniff_", "_scan")


def explain_scalar_denial(name: str) -> str:
    """Returns why a scalar or aggregate function is forbidden, or an empty string if it is allowed."""
    return "it is internal to the engine" if name.startswith(_INTERNAL) else REFUSED.get(name, "")


def table_function_hint(name: str) -> str:
    """Returns the error hint for a table function that is not on the allowlist."""
    if any(word in name for word in _FILE_WORDS):
        return "use read('bucket/prefix/*.parquet') to read Parquet, CSV and JSON from buckets"
    return f"allowed table functions: read, {', '.join(sorted(TABLE_FUNCTIONS))}"
