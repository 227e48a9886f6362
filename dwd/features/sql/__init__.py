"""Runs read-only SQL over stored objects and system tables, with the caller's own permissions.

Every API passes its statements to `service.queries`. A sandboxed worker process checks each statement and runs it in
DuckDB. The worker cannot access data directly. It requests every file and row from the daemon, which authorizes the
request. See docs/sql.md#design.
Invariant: the daemon never imports duckdb, pyarrow or sqlglot. Only the worker does.
"""
