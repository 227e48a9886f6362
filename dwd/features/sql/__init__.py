"""Read-only SQL over stored objects and system tables, with the caller's own rights.

A statement from any API enters at `service.queries`. A worker process checks it and runs it in DuckDB. The worker can
reach nothing by itself: it asks the daemon for every file and row, and the daemon decides. See docs/design/sql.md.

Invariants: the daemon never imports duckdb, pyarrow or sqlglot. Only the worker does.
"""
