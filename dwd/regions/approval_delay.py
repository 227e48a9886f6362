"""Declares how long destructive operations wait (`dwd.features.approvals`).

The longest delay of any region applies in all of them, because each region can remove the others' copies. A region
stores the delays of the others, so cutting a link does not lift them.
"""

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json
from dwd.base.settings.declaration import Setting
from dwd.base.settings.kinds import Duration, OrWord
from dwd.base.units import DAY_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.records import Records
from dwd.meta.view import ControlView

DELAY_SECONDS_MAX = 30 * DAY_SECONDS
PEER_DELAYS = "approval.delay"
ACTIVATION = "approval.activation"

DELAY: Setting[int | None] = Setting(
    name="approvals.delay",
    kind=OrWord(kind=Duration(least=10, most=DELAY_SECONDS_MAX), word="off"),
    default=None,
    affects=(
        "How long an operation that removes protection waits, unless a second operator approves it. The longest "
        "delay of any region applies in all regions. Shortening it or turning it off waits too. "
        "A rebuilt cluster gets it back at `dwctl backup take-over`."
    ),
    portable=False,  # a cluster that is being restored has no second operator yet
)


@frozen
class PeerDelay:
    """Another region's setting. The record is named after that region's cluster ID."""

    seconds: int = 0


def read_delay_seconds(view: ControlView) -> int:
    """Returns the delay in force according to the local replica, or 0 if there is none."""
    federation = view.federation()
    rows = (
        row
        for peer in (federation.peers() if federation else ())
        for row in view.records(f"{PEER_DELAYS}/{peer.cluster}")
    )
    return max([DELAY.effective_value(view.topology()) or 0, *(from_json(PeerDelay, row.body).seconds for row in rows)])


@frozen
class Activation:
    """When a delay last came into force in this region. Changing its length does not count."""

    unix_ms: int = 0


async def note_activation(meta: MetaClient, clock: Clock) -> None:
    """Notes the time, unless a delay is in force already. Refresh the view, and call it before storing a delay."""
    if not read_delay_seconds(meta.view):
        await Records(ACTIVATION, Activation, meta=meta, clock=clock).put("last", Activation(unix_ms=clock.unix_ms()))
