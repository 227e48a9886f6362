"""Makes the rows of the system tables in the daemon. See docs/design/sql.md.

Invariant: where a right or a node is missing, the query fails. No row and no value is left out in silence.
"""
