"""Implements records: small named values that the control Raft group stores, uninterpreted, for other packages."""
