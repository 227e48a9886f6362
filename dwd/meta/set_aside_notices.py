"""Tells the cluster which nodes have set aside later changes that no operator has dismissed.

The notice is the setting set-aside.NODE of the control group, and its value is the number of changes. While one exists,
no node removes orphan fragments, because those changes may need them.
"""

from dwd.base.ids import NodeId, hex_id
from dwd.meta.core.control.queries import Topology

LIST_COMMAND = "dwd set-aside list"


def build_notice_name(node: NodeId) -> str:
    return f"set-aside.{hex_id(node)}"


def count_later_changes(topology: Topology) -> dict[NodeId, int]:
    """Returns the number of later changes of each member that has some."""
    texts = {row.node: topology.setting(build_notice_name(row.node)) for row in topology.nodes}
    return {node: int(text) for node, text in texts.items() if text and text.isdecimal()}
