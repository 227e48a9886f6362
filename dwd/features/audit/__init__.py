"""The audit log: `recording` writes it, `retention` archives it, and `siem` exports it.

Requests are recorded from `recording.hook.request_auditor`. Calls of auditors enter at `api`.
"""
