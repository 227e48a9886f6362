"""The audit log: `recording` writes it, `retention` archives it, and `siem` exports it.

`recording.hook.request_auditor` records requests. `api` serves the calls that query and manage the log.
"""
