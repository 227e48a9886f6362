"""Identifies the errors that report a fixed limit, such as the maximum number of buckets. Retrying them cannot help.

Most of them are raised as Busy, which normally means "try again later". They keep that class because scripts rely on
its exit code. `is_fixed_limit_error` tells them apart, so that HTTP APIs report a 4xx status and jobs do not retry.
"""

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


def is_fixed_limit_error(error: DwError) -> bool:
    return isinstance(error, Busy | Conflict) and error.code in _CODES
