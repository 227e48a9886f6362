"""Finds the changes of settings after which the trash keeps less."""

from dwd.base.errors import DwError
from dwd.base.settings.frameworks import ENABLED
from dwd.base.settings.proposal import Proposal
from dwd.features.context import FeatureContext
from dwd.meta.trash.client import Trash
from dwd.meta.trash.settings import TRASH_PERIOD, trash_seconds


async def list_shortened_periods(context: FeatureContext, proposal: Proposal) -> list[str]:
    """Describes each effective period that gets shorter. Enabling a framework counts only if it drops entries."""
    changes = []
    for effect in proposal.effects():
        bucket, is_period = effect.scope.bucket, effect.setting is TRASH_PERIOD
        if not ((is_period or effect.setting in ENABLED.values()) and _is_shortened(proposal, bucket)):
            continue
        trash = Trash(context.meta, context.clock)
        if is_period or await _drops_entries(trash, proposal, bucket):
            period = TRASH_PERIOD.kind.show(trash_seconds(proposal.after, bucket))
            scope, cause = f" for bucket {bucket}" if bucket else "", "" if is_period else " by enabling a framework"
            changes.append(f"{TRASH_PERIOD.name} to {period}{scope}{cause}")
    return changes


def _is_shortened(proposal: Proposal, bucket: str) -> bool:
    return trash_seconds(proposal.after, bucket) < trash_seconds(proposal.before, bucket)


async def _drops_entries(trash: Trash, proposal: Proposal, bucket: str) -> bool:
    try:
        async for total in trash.iter_totals(bucket):
            if total.entries and _is_shortened(proposal, total.bucket):
                return True
    except DwError:  # a shard that does not answer may have some
        return True
    return False
