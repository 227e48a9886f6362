"""Lists what this region backs up automatically."""

from __future__ import annotations

from dwd.features.backup.api.backups import describe_policies
from dwd.features.backup.context import dr_context
from dwd.features.context import FeatureContext


async def list_automatic_scopes(context: FeatureContext) -> list[str]:
    """Returns the scope of each scheduled or continuous backup policy: BUCKET/PREFIX, or "" for the whole cluster."""
    policies = [info.settings for info in await describe_policies(dr_context(context))]
    return [
        policy.bucket and f"{policy.bucket}/{policy.prefix}"
        for policy in policies
        if policy.schedule or policy.continuous
    ]
