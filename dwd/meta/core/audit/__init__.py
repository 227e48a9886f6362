"""The audit log's state machine (the group `audit`): its commands, rows and queries.

`dwd.features.audit.recording` uses it.
"""
