"""Defines how the control Raft group stores restored records, such as schedules, until they are activated."""

PENDING_RESTORES = "restore.pending"
"""The kind of record that exists until a new cluster is restored."""
PAUSED = "restore.paused"
"""The path prefix (record kind) of a restored record that is not active yet. Its original path follows the prefix."""
