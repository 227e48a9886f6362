"""The usable capacity in the cluster's status."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from dwd.api.admin.rpc.protection import add_capacity
from dwd.base.ids import hex_id
from dwd.blocks.placement.core.layout import LayoutDevice
from dwd.node.blocks.device_inspection import inspect_directory
from dwd.pb.admin.v1.admin_pb2 import ClusterStatusReply
from dwd.runtime.os_files import OsFiles


@pytest.mark.parametrize(
    ("nodes", "file_systems", "free"),
    [((1, 1), (7, 7), 50), ((1, 1), (7, 8), 100), ((1, 2), (7, 7), 100), ((1, 1), (0, 0), 100)],
)
def test_shared_file_system_counts_once(nodes, file_systems, free):
    context, reply, devices = Mock(), ClusterStatusReply(), []
    for device, (node, file_system) in enumerate(zip(nodes, file_systems, strict=True)):
        devices.append(LayoutDevice(device=device, node=node, weight=1))
        sizes = {"total_bytes": 200, "free_bytes": 100, "used_bytes": 10}
        reply.devices.add(id=hex_id(device), node=hex_id(node), file_system_id=file_system, **sizes)
    context.topology.layout.return_value = SimpleNamespace(devices=devices)
    context.meta.view.topology().setting.return_value = ""
    add_capacity(context, reply)
    capacity = reply.usable_capacity
    assert (capacity.profile, capacity.free_bytes, capacity.total_bytes) == ("replica-2", free, free + 10)


def test_file_system_is_known_before_the_directory_is_created(tmp_path):
    assert inspect_directory(OsFiles(), tmp_path / "a" / "b", 1, Mock()).file_system_id == tmp_path.stat().st_dev
