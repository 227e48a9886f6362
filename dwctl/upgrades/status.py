"""Fetches the status of an upgrade."""

from __future__ import annotations

from dwctl.session import STATUS_SECONDS, Client
lazy from dwd.pb.admin.v1 import upgrades_pb2


def fetch_upgrade_status(client: Client, number: int = 0) -> upgrades_pb2.UpgradeStatus:
    """Returns the status of upgrade `number`, or of the latest upgrade if `number` is 0."""
    request = client.upgrades_pb.ShowUpgradeRequest(number=number)
    status: upgrades_pb2.UpgradeStatus = client.ask(client.upgrades.ShowUpgrade, request, seconds=STATUS_SECONDS)
    return status
