"""Waits for the nodes to restart after an upgrade was rolled back.

The job can end before the last node has restarted, and the rollback is complete only when that node is running again.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING

from dwctl.jobs import More
from dwctl.upgrades.discovery import fetch_upgrade_status, wait_for_rollback
from dwd.base.errors import DwError

if TYPE_CHECKING:
    from dwctl.client import AdminClient

ROLL, ROLLBACK = "upgrade.roll", "upgrade.rollback"


@contextmanager
def wait_after_rollback(context: str | None, client: AdminClient, target: str = "") -> Iterator[More]:
    """Wraps an upgrade or rollback job, so that the command waits until rolled-back nodes are running again.

    `target` is the upgrade's target release, and defaults to that of the newest upgrade. Only nodes that are up on
    entry are awaited.

    Yields a callback that does the waiting. For a rollback job, pass it as the `more` argument of `run_job`. If an
    upgrade fails and rolls back, this context manager waits by itself, and then re-raises the error.
    """
    before = fetch_upgrade_status(client)

    def wait_for_nodes(_job: str) -> Mapping[str, object]:
        wait_for_rollback(
            context, {node.name for node in before.nodes if node.release}, target or before.upgrade.target
        )
        return {}

    try:
        yield wait_for_nodes
    except DwError as error:
        if error.code == "upgrade.rolled_back":
            wait_for_nodes("")
            error.hint = (
                "the nodes are back on the previous release; run `dwctl events --since 1h` to see what happened"
            )
        elif error.code == "upgrade.stopped":
            error.hint = "see `dwctl upgrade status`, then run `dwctl upgrade resume` or `dwctl upgrade rollback`"
        raise
