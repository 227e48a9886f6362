"""The processes that run queries. Only they import DuckDB, Arrow and sqlglot. See docs/sql.md#design.

Hazard: a sandboxed worker cannot open Python's files, so any import in it fails. Workers are forked from a template
process, which must import everything that a query needs.
"""
