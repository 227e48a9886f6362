"""Identifies the errors of hard limits, for which retrying cannot help.

Most are raised as Busy, because scripts rely on its exit code. HTTP reports a 4xx, and jobs do not retry.
"""

from __future__ import annotations

from dwd.base.errors import Busy, Conflict, DwError

_CODES = frozenset(
    {
        "backup.repos",
        "escalation.too_many",
        "iam.limit",
        "meta.access_keys",
        "meta.api_tokens",
        "meta.authorities",
        "meta.buckets",
        "meta.devices",
        "meta.documents",
        "meta.named_keys",
        "meta.nodes",
        "meta.operators",
        "meta.remotes",
        "meta.settings",
        "meta.users",
        "security.allowances",
        "silence.too_many",
    }
)


def is_fixed_limit(error: DwError) -> bool:
    return isinstance(error, Busy | Conflict) and error.code in _CODES
