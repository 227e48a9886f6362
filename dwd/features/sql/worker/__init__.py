"""The processes that run queries. Only they import DuckDB, Arrow and sqlglot. See docs/design/sql.md.

Hazard: a worker can open no file, so it can import nothing. Whatever a query needs is imported by the template.
"""
