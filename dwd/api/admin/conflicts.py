"""What operators decide about conflicts: one by one, or by a bucket's strategy."""

from __future__ import annotations

import re
from dataclasses import replace

from dwd.api.admin.context import AdminContext
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.regions import Federation
from dwd.base.replication import REPLICATION, Strategy, encode_replication
from dwd.meta.core.shard.replication.conflict_commands import Keep
from dwd.meta.core.shard.replication.conflict_resolution import changed
from dwd.objects.documents import keep_document
from dwd.regions.conflicts.hook import Webhooks, hook_missing, merge_by
from dwd.regions.conflicts.inbox import dot_of
from dwd.regions.conflicts.resolution import OpenConflict, usual_suffix
from dwd.regions.conflicts.strategies import against_merging

KEEP_DAYS_MAX = 3_650
_CHOICES = {keep.name.lower(): keep for keep in Keep}
_HOOK = re.compile(r"[\w.~/-]{0,256}", re.ASCII)


@frozen
class Choice:
    """What an operator said about one conflict."""

    keep: str
    seen: str
    suffix: str = ""
    hook: str = ""


async def resolve(
    case: OpenConflict, federation: Federation, choice: Choice, webhooks: Webhooks, *, deadline: float
) -> str:
    """Returns the loser's new key, if it got one. Raises InvalidArgument, Unavailable, and as `OpenConflict` does."""
    keep = _CHOICES.get(choice.keep)
    if keep is None or (choice.suffix and keep is not Keep.BOTH):
        raise InvalidArgument("geo.conflict_choice", "keep current, loser, both or merged; only both takes a suffix")
    if not _HOOK.fullmatch(choice.hook) or (choice.hook and keep is not Keep.MERGED):
        raise InvalidArgument("geo.conflict_choice", "only merged takes a hook, as REMOTE or REMOTE/PATH")
    case.context.gate.require_open()
    if keep is Keep.BOTH:
        suffix = choice.suffix or usual_suffix(case.record, federation.charter)
        await case.keep_both(suffix, deadline=deadline)
        return case.record.key + suffix
    if dot_of(choice.seen) != case.record.seen:
        raise changed()
    if keep is not Keep.MERGED:
        await case.keep_one(keep, deadline=deadline)
    elif obstacle := against_merging(case.record):
        raise InvalidArgument("geo.conflict_choice", f"it cannot be merged: {obstacle}", hint="keep one side, or both")
    else:
        hook = choice.hook or case.context.meta.view.replication(case.row.name).hook
        await merge_by(webhooks, hook, case, federation.charter, deadline=deadline)
    return ""


async def set_strategy(context: AdminContext, bucket: str, *, name: str, hook: str, keep_days: int) -> None:
    """Changes what is given. Raises InvalidArgument; NotFound geo.hook_missing."""
    before = context.meta.view.replication(bucket)
    if name and name not in tuple(Strategy):
        raise InvalidArgument("geo.strategy", f"a strategy is one of {', '.join(Strategy)}")
    if keep_days > KEEP_DAYS_MAX:
        raise InvalidArgument("geo.strategy", f"losers are kept for at most {KEEP_DAYS_MAX} days")
    strategy = Strategy(name or before.strategy)
    if not _HOOK.fullmatch(hook) or (hook and strategy is not Strategy.MERGE):
        raise InvalidArgument("geo.strategy", "only the strategy merge takes a hook, as REMOTE or REMOTE/PATH")
    if strategy is Strategy.MERGE:
        hook = hook or before.hook
        remote = context.meta.view.remote(hook.partition("/")[0])
        if remote is None or not remote.endpoint:
            raise hook_missing(hook)
    after = replace(before, strategy=strategy, hook=hook, conflict_keep_days=keep_days or before.conflict_keep_days)
    await keep_document(
        context.regions.objects, bucket, REPLICATION, encode_replication(after), deadline=context.deadline()
    )
