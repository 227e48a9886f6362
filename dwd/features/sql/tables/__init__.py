"""Produces the rows of the system tables. It runs in the daemon. See docs/sql.md#design.

Invariant: if the caller lacks a permission, or a needed node is unreachable, the query fails. No row or value is
silently omitted.
"""
