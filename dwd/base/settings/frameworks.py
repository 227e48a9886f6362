"""The settings that enable compliance frameworks for the cluster and for each bucket.

They are in `dwd.base` because the APIs, the audit log and data classification all read them.

Invariants: a bucket cannot opt out of a framework that the cluster has enabled.
"""

from dwd.base.formats.compliance import Framework, Scope
from dwd.base.settings.declaration import Level, Setting, Stored
from dwd.base.settings.keys import split_key
from dwd.base.settings.kinds import SWITCH

ENABLED = {
    framework: Setting(
        name=f"compliance.{framework}",
        kind=SWITCH,
        default=False,
        per=Level.BUCKET,
        affects=(
            f"The APIs reject requests that {framework.label} forbids, and the cluster tests this enforcement. "
            "Change it only with `dwctl compliance enable` and `dwctl compliance disable`."
        ),
    )
    for framework in Framework
}
_FRAMEWORKS = {switch.name: framework for framework, switch in ENABLED.items()}


def parse_framework_key(key: str) -> Scope | None:
    """Returns the framework and bucket that a settings key enables, or None for an unrelated key."""
    name, scope = split_key(key)
    return Scope(framework=_FRAMEWORKS[name], bucket=scope.bucket) if name in _FRAMEWORKS else None


def enabled_frameworks(stored: Stored, bucket: str = "") -> frozenset[Framework]:
    """Returns the frameworks enabled for a bucket, or for the cluster if no bucket is given.

    This takes a few microseconds. On the request path, cache the result until `stored` is replaced by a new snapshot.
    """
    return frozenset(
        framework
        for framework, switch in ENABLED.items()
        if switch.effective_value(stored) or switch.effective_value(stored, bucket=bucket)
    )
