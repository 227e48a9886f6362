"""Reads cluster events from the control group, which is the Raft group for cluster-wide state.

Events matter most during an outage, so another replica answers if the group's leader cannot.
"""

from dwd.api.admin.context import AdminContext
from dwd.base.errors import Busy, DeadlineExceeded, Unavailable
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.query import Query

LEADER_SECONDS = 2.0


async def read_history[A](context: AdminContext, query: Query[A], *, led: bool = True) -> tuple[A, bool]:
    """Queries the control group. Returns the answer, and whether the answer may be stale.

    The leader is tried first, unless `led` is false. The fallback is a nearby replica.
    """
    meta, clock = context.meta, context.clock
    if led:
        try:
            return await meta.read(query, deadline=clock.monotonic() + LEADER_SECONDS), False
        except Unavailable, DeadlineExceeded, Busy:
            pass
    return await meta.read_nearby(CONTROL_GROUP, query, deadline=clock.monotonic() + LEADER_SECONDS), True
