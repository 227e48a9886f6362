"""Makes the rows of the system tables in the daemon. See docs/design/sql.md.

Invariant: if a permission or a node is missing, the query fails. No row or value is silently omitted.
"""
