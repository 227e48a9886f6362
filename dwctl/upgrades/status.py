"""Follows an upgrade: names its jobs, fetches its status, and adds the next step to its errors."""

from collections.abc import Iterator
from contextlib import contextmanager

from dwctl.session import STATUS_SECONDS, Client
from dwd.base.errors import DwError
lazy from dwd.pb.admin.v1 import upgrades_pb2

ROLL, ROLLBACK = "upgrade.roll", "upgrade.rollback"
_HINTS = {
    "upgrade.rolled_back": (
        "the nodes are back on the previous release; run `dwctl events --since 1h` to see what happened"
    ),
    "upgrade.stopped": "see `dwctl upgrade status`, then run `dwctl upgrade resume` or `dwctl upgrade rollback`",
}


def fetch_upgrade_status(client: Client, number: int = 0) -> upgrades_pb2.UpgradeStatus:
    """Returns the status of upgrade `number`, or of the latest upgrade if `number` is 0."""
    request = client.upgrades_pb.ShowUpgradeRequest(number=number)
    status: upgrades_pb2.UpgradeStatus = client.ask(client.upgrades.ShowUpgrade, request, seconds=STATUS_SECONDS)
    return status


@contextmanager
def hint_at_next_step() -> Iterator[None]:
    """Encloses a command that follows an upgrade or a rollback."""
    try:
        yield
    except DwError as error:
        error.hint = _HINTS.get(error.code, error.hint)
        raise
