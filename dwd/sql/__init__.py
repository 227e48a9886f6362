"""Read-only SQL over stored objects and over what the cluster knows, with the caller's own rights.

A door hands a statement to `dwd.sql.ports.Queries`. A worker process checks it and runs it in DuckDB. The worker can
reach nothing by itself: it asks the daemon for every file and row, and the daemon decides. See docs/design/sql.md.

Invariants: the daemon never imports duckdb, pyarrow or sqlglot. Only the worker does.
"""
