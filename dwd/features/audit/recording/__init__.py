"""Records the audit log: a hash chain of records in its own Raft group. See docs/compliance.md#design.

A request enters at `hook.request_auditor`. `recorder` appends its event, and `reader` reads the log.
"""
