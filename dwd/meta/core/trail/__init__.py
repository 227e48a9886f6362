"""The audit log's state machine (the group `audit`): its commands, rows and queries. `dwd.audit` uses it."""
