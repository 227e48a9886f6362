"""Reports which backups may still hold disposed data, and until when."""

from dwd.base.ids import Stamp, stamp_ms
from dwd.base.units import DAY_MS, counted, format_instant
from dwd.features.backup.catalogue.entries import Policy, policies, repos, runs
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.retention import Retention
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.repository.partitions import DEAD_ROW_MS_MAX


async def describe_backup_copies(dr: DrContext, place: Scope, since: Stamp) -> list[str]:
    """Describes, for each backup repository, how long it may still contain the disposed data.

    `since` is when the oldest disposed version was written. Every repository is listed, even if no current policy backs
    up this data there. A policy may have covered the data earlier, or another cluster may have written to the
    repository.
    """
    all_policies, sentences = [(record.name, record.value) async for record in policies(dr).each()], []
    async for repo in repos(dr).each():
        later = [record.value async for record in runs(dr, repo.name).each() if record.value.cut >= since]
        if later:
            first, last = later[0], later[-1]
            which = f"backup {last.backup}" if first is last else f"its backups from {first.backup} to {last.backup}"
            until = f"until a prune removes {which} (as of {format_instant(stamp_ms(last.cut))})"
        else:
            until = "in its change archive or in backups unknown to this cluster, until a prune removes them"
        until += f", and the backups of the {DEAD_ROW_MS_MAX // DAY_MS} days after the disposal"
        keeping = [
            f"Policy {name} {_describe_retention(policy.retention)}."
            for name, policy in all_policies
            if _is_backed_up_by(policy, repo.name, place)
        ]
        rules = " ".join(keeping) or "No backup policy limits how long it is kept."
        sentences.append(f"Repository {repo.name} was not modified and may contain the data {until}. {rules}")
    return sentences


def _is_backed_up_by(policy: Policy, repo: str, place: Scope) -> bool:
    scope = policy.scope
    overlap = scope.covers(place.bucket, place.prefix) or place.covers(scope.bucket or place.bucket, scope.prefix)
    return policy.repo == repo and overlap


def _describe_retention(retention: Retention) -> str:
    if retention.keeps_all:
        return "keeps its backups indefinitely"
    counts = {
        "latest": retention.last,
        "daily": retention.daily,
        "weekly": retention.weekly,
        "monthly": retention.monthly,
        "yearly": retention.yearly,
    }
    rules = [counted(count, f"{name} backup") for name, count in counts.items() if count]
    if retention.point_in_time_days:
        rules.append(f"all changes for {counted(retention.point_in_time_days, 'day')}")
    return f"keeps {', '.join(rules)}"
