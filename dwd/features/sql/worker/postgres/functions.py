"""Defines DuckDB macros for the PostgreSQL functions that clients call. Only those that a query names are created.

Macros look up catalog data in DuckDB variables, which are bound as values. They avoid subqueries, whose columns could
shadow the column names in a macro's arguments.
"""

import re
from collections.abc import Mapping
from typing import LiteralString

from duckdb import DuckDBPyConnection

from dwd.base.sql_text import quote_identifier
from dwd.features.sql.worker.postgres.contents import Contents

_VARIABLE = re.compile(r"getvariable\('(\w+)'\)")
_NOTHING: LiteralString = "(a, b := NULL, c := NULL) AS NULL::VARCHAR"
_UNKNOWN_SIZE: LiteralString = "(a, b := NULL) AS NULL::BIGINT"
_READS_ONLY: LiteralString = "(a, b, c := NULL) AS regexp_matches(coalesce(c, b::VARCHAR), 'select|usage|connect', 'i')"
_BARE: LiteralString = (
    r"""replace(regexp_replace(a::VARCHAR, '^([^.]+\.)?"?(public|pg_catalog)"?\.', '', 'i'), '"', '')"""
)
_MAY_READ: LiteralString = (
    f"coalesce(getvariable('readable')[lower({_BARE})]::BOOLEAN, "
    "CASE WHEN try_cast(a AS BIGINT) IS NULL THEN error(a || ' does not exist') END) AND b ILIKE '%select%'"
)
_IS_CALLER: LiteralString = "getvariable('facts')['user'] IN (who::VARCHAR, getvariable('roles')[who::VARCHAR])"


def _build_oid_lookup(variable: LiteralString) -> LiteralString:
    return f"map_keys(getvariable('{variable}'))[list_position(map_values(getvariable('{variable}')), {_BARE})]::BIGINT"


def _build_oid_or_error(*variables: LiteralString) -> LiteralString:
    lookups = ", ".join(_build_oid_lookup(variable) for variable in variables)
    return f"coalesce(try_cast(a AS BIGINT), {lookups}, error(a || ' does not exist'))"


def _build_name_oid_conversion(*variables: LiteralString) -> LiteralString:
    """Returns SQL that converts a name to its oid, or an oid to its name, depending on the value."""
    name = f"getvariable('{variables[0]}')[a::VARCHAR]"
    return f"CASE WHEN try_cast(a AS BIGINT) IS NULL THEN {_build_oid_or_error(*variables)}::VARCHAR ELSE {name} END"


_MACROS: Mapping[str, LiteralString] = {
    "user current_user current_role session_user": "() AS getvariable('facts')['user']",
    "current_database current_catalog": "() AS getvariable('facts')['database']",
    "current_schema": "() AS getvariable('facts')['schema']",
    "current_schemas": "(a) AS list_concat(CASE WHEN a THEN ['pg_catalog'] END, [getvariable('facts')['schema']])",
    "version": "() AS 'PostgreSQL ' || getvariable('settings')['server_version']",
    "current_setting": "(a, b := false) AS coalesce(getvariable('settings')[lower(a)], "
    "CASE WHEN NOT b THEN error('a session has no setting ' || a) END)",
    "set_config": "(a, b, c) AS if(getvariable('settings')[lower(a)] = b, b, "
    "error('a query cannot change a setting; use SET'))",
    "pg_my_temp_schema": "() AS 0::BIGINT",
    "pg_is_in_recovery": "() AS false",
    "pg_encoding_to_char": "(a) AS CASE WHEN a = 6 THEN 'UTF8' ELSE '' END",
    # The casts to regclass and its kin become calls of these.
    "regclass_oid": f"(a) AS {_build_oid_or_error('relations')}",
    "regclass_name": f"(a) AS {_build_name_oid_conversion('relations')}",
    "regtype_oid": f"(a) AS {_build_oid_or_error('types', 'type_names')}",
    "regtype_name": f"(a) AS {_build_name_oid_conversion('types', 'type_names')}",
    "regnamespace_oid": f"(a) AS {_build_oid_or_error('schemas')}",
    "regnamespace_name": f"(a) AS {_build_name_oid_conversion('schemas')}",
    "regproc_oid": f"(a) AS {_BARE}",
    "regproc_name": "(a) AS a::VARCHAR",
    "regproc_number": "(a) AS getvariable('functions')[a]::BIGINT",
    "regtype_names": "(a) AS list_transform(a, lambda v: coalesce(getvariable('types')[v::VARCHAR], v::VARCHAR))",
    "to_regclass": f"(a) AS {_build_oid_lookup('relations')}",
    "to_regtype": f"(a) AS coalesce({_build_oid_lookup('types')}, {_build_oid_lookup('type_names')})",
    "pg_get_userbyid": "(a) AS getvariable('roles')[a::VARCHAR]",
    "pg_get_viewdef": "(a, b := NULL) AS getvariable('patterns')[a::VARCHAR]",
    "obj_description": "(a, b := NULL) AS getvariable('comments')[a::VARCHAR || '.0']",
    "col_description": "(a, b) AS getvariable('comments')[a::VARCHAR || '.' || b::VARCHAR]",
    "format_type": "(a, b) AS getvariable('types')[a::VARCHAR] || "
    "CASE WHEN b > 0 THEN '(' || ((b - 4) >> 16) || ',' || ((b - 4) & 65535) || ')' ELSE '' END",
    "pg_table_is_visible pg_type_is_visible pg_function_is_visible pg_collation_is_visible": "(a) AS a IS NOT NULL",
    "has_table_privilege": f"(a, b) AS {_MAY_READ}, (who, a, b) AS CASE WHEN {_IS_CALLER} THEN {_MAY_READ} END",
    "has_schema_privilege has_database_privilege": _READS_ONLY,
    "pg_relation_is_publishable": "(a) AS false",
    # They describe things that do not exist here: defaults, indexes, constraints, rules, triggers and functions.
    "pg_get_constraintdef pg_get_expr pg_get_function_arguments pg_get_function_result "
    "pg_get_indexdef pg_get_partkeydef pg_get_ruledef pg_get_statisticsobjdef_columns "
    "pg_get_serial_sequence pg_get_triggerdef pg_tablespace_location shobj_description": _NOTHING,
    "pg_database_size pg_relation_size pg_stat_get_numscans pg_table_size pg_total_relation_size": _UNKNOWN_SIZE,
    "pg_size_pretty": "(a) AS format_bytes(a::BIGINT)",  # the translation replaces it in PostgreSQL's dialect
    "array_lower": "(a, b) AS CASE WHEN len(a) > 0 AND b = 1 THEN 1 END",
    "array_upper": "(a, b) AS CASE WHEN len(a) > 0 AND b = 1 THEN len(a) END",
    "_pg_expandarray": "(a) AS unnest(list_transform(a, lambda v, i: {'x': v, 'n': i}))",
    "quote_ident": """(a) AS CASE WHEN regexp_full_match(a, '[a-z_][a-z0-9_]*') """
    """AND NOT list_contains(getvariable('keywords'), a) THEN a ELSE '"' || replace(a, '"', '""') || '"' END""",
    "parse_ident": """(a) AS list_transform(regexp_extract_all(a, '"(?:[^"]|"")*"|[^.]+'), """
    """lambda v: CASE WHEN v[1] = '"' THEN replace(v[2:-2], '""', '"') ELSE lower(trim(v)) END)""",
    "date_bin": "(a, b, c) AS time_bucket(a::INTERVAL, b, c)",
    "pg_get_keywords": "() AS TABLE SELECT keyword_name AS word, upper(keyword_category[1]) AS catcode, "
    "keyword_category AS catdesc FROM duckdb_keywords()",
}
"""The macro definitions. Each key lists the names that share a definition, separated by spaces."""
FUNCTIONS = frozenset(name for names in _MACROS for name in names.split())


def define_macros(connection: DuckDBPyConnection, wanted: frozenset[str], contents: Contents) -> None:
    variables: set[str] = set()
    for names, definition in _MACROS.items():
        for name in wanted.intersection(names.split()):
            connection.execute(f"CREATE TEMP MACRO {quote_identifier(name)}{definition}")
            variables.update(_VARIABLE.findall(definition))
    for variable in variables:
        if variable == "keywords":
            connection.execute(
                "SET VARIABLE keywords = "
                "(SELECT list(keyword_name) FROM duckdb_keywords() WHERE keyword_category <> 'unreserved')"
            )
        else:
            pairs = contents.build_lookup_table(variable)
            statement = f"SET VARIABLE {quote_identifier(variable)} = map(?::VARCHAR[], ?::VARCHAR[])"
            connection.execute(statement, [list(pairs), list(pairs.values())])
