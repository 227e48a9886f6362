"""Implements the state machine of the Raft group `audit`, which stores the audit log.

`dwd.features.audit.recording` uses its commands and queries.
"""
