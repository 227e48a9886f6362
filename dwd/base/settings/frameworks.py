"""The switches that say which frameworks of compliance hold for the cluster and for each bucket.

They stand this low because the doors, the audit trail and the classes of data all read them.

Invariants: a bucket cannot opt out of a framework that the cluster has enabled.
"""

from __future__ import annotations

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


def scope_of(key: str) -> Scope | None:
    """Returns the framework and the bucket that a key of the settings switches; None for any other key."""
    name, at = split_key(key)
    return Scope(framework=_FRAMEWORKS[name], bucket=at.bucket) if name in _FRAMEWORKS else None


def frameworks_of(stored: Stored, bucket: str = "") -> frozenset[Framework]:
    """Returns the frameworks that hold for a bucket; without one, those of the whole cluster.

    It takes some microseconds. On the path of requests, keep the answer until the topology is another object.
    """
    return frozenset(one for one, switch in ENABLED.items() if switch.of(stored) or switch.of(stored, bucket=bucket))
