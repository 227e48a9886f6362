"""The state machine of the group `audit`: its commands, its rows, and what it answers. `dwd.audit` uses it."""
