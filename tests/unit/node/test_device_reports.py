"""What a node reports about its own devices."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

from dwd.node.blocks.reports import NodeBlockReports
from dwd.node.membership.announce import LocalDevice


async def test_device_is_reported_suspect_before_the_cluster_has_been_told():
    found = [
        LocalDevice(device=number, weight=1, capacity_bytes=1, failed="", suspect=reason)
        for number, reason in ((1, ""), (2, "it has lost volumes"))
    ]
    slots = [SimpleNamespace(id=device.device, path="/disk") for device in found]
    reports = NodeBlockReports(
        devices=SimpleNamespace(describe_devices=lambda: found, slots=slots),
        local=SimpleNamespace(stats=AsyncMock(return_value=())),
        **dict.fromkeys(("walker", "catalogue", "meta", "topology", "clock")),
    )
    assert [report.suspect for report in await reports.devices()] == [False, True]
