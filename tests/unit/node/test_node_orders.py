"""A node refuses orders whose effect a rollback would lose."""

from unittest.mock import Mock

import pytest

from dwd.base.errors import Conflict
from dwd.node.config.settings import Settings
from dwd.node.rpc.node_orders import NodeOrdersServicer
from dwd.pb.admin.v1.admin_pb2 import OpenNodeRequest


@pytest.mark.parametrize(("version", "message"), [(22, "requires group version 23"), (23, "several nodes")])
async def test_node_is_not_opened_until_the_upgrade_is_finalized(version: int, message: str) -> None:
    context = Mock()
    context.get().settings = Settings()
    context.meta.version.return_value = version
    context.meta.view.topology().nodes = ("n1", "n2")
    with pytest.raises(Conflict, match=message):
        await NodeOrdersServicer(context).OpenNode(OpenNodeRequest(address="10.0.0.1"), Mock())
