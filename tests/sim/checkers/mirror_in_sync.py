"""A mirror that its voter reports as in sync has every acknowledged entry on its disk.

An entry counts as acknowledged once any replica has committed it. The checker remembers that across restarts, because
a restarted voter may not know its former commit index.
"""

from collections.abc import Callable

from dwd.base.ids import GroupId
from dwd.raft.core.describe import build_status
from dwd.raft.core.effects import Effects
from dwd.raft.core.state import State
from tests.sim.checkers.durability import Durability
from tests.sim.watching import Checker, Watch


class MirrorInSync(Checker):
    name = "mirror in sync"

    def __init__(self, watch: Watch, durability: Durability, now: Callable[[], float]) -> None:
        super().__init__(watch)
        self._durability = durability
        self._now = now
        self._committed: dict[GroupId, int] = {}
        self.in_sync_since: dict[GroupId, float] = {}
        """When each group's mirror last came into sync. A group is absent while its mirror is reported as behind."""

    def effects(self, state: State, effects: Effects) -> None:
        del effects
        committed = self._committed[state.group] = max(state.commit, self._committed.get(state.group, 0))
        for peer in build_status(state).peers:
            if not peer.in_sync:
                self.in_sync_since.pop(state.group, None)
                continue
            self.in_sync_since.setdefault(state.group, self._now())
            durable = self._durability.get_last_index(state.group, peer.replica)
            if durable < committed:
                self.report(
                    f"group {state.group}: {peer.replica:x} is reported in sync with entries up to {durable},"
                    f" but {committed} is committed"
                )
