"""Defines how the control Raft group stores restored records, such as schedules, until they are activated."""

PAUSED = "restore.paused"
"""The path prefix (record kind) of a restored record that is not active yet. Its original path follows the prefix."""
