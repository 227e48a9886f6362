"""Waits for the nodes after an upgrade's job ends, because a rollback is complete only once its last node is back."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING

from dwctl.jobs import More
from dwctl.upgrades.discovery import upgrade_status, wait_for_rollback
from dwd.base.errors import DwError

if TYPE_CHECKING:
    from dwctl.client import AdminClient

ROLL, ROLLBACK = "upgrade.roll", "upgrade.rollback"


@contextmanager
def awaiting_rollback(context: str | None, client: AdminClient, target: str = "") -> Iterator[More]:
    """Wraps the job of an upgrade to `target`, or of the newest upgrade.

    Yields the `more` callback for a rollback job, which waits for the nodes that are up now. Waits for them itself when
    an upgrade fails and rolls back.
    """
    before = upgrade_status(client)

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
