"""The details that a joining node sends about itself. Both sides of a join use them."""

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.base.validation.fields import TextField
from dwd.base.validation.names import LABEL, NAME
from dwd.meta.core.control.rows import Domain, NodeAddresses

_NAMES = tuple(TextField(name=f"node.{key}", about="", rules=NAME) for key in ("name", "region", "zone"))
_RACK = TextField(name="node.rack", about="", rules=LABEL)
"""The rules for a joining node's names, which are the same as in a node's configuration.

They are checked again during a join, because a caller may skip `dwd.node.config`.
"""


@frozen
class JoiningNode:
    """A node that asks to join the cluster.

    `request` is a PEM certificate request. `sealing_key` is the public key to encrypt the node's secrets with.
    """

    node: NodeId
    name: str
    request: bytes
    sealing_key: bytes
    addresses: NodeAddresses
    domain: Domain
    version_newest: int
    """The highest version of Raft commands (`dwd.meta.core.versions`) that the joining node supports."""
    own_settings: frozenset[str] = frozenset()
    """The cluster settings for which the node's file or environment has a value."""

    def check(self) -> None:
        """Raises InvalidArgument for names that a valid configuration cannot contain."""
        for field, text in zip(_NAMES, (self.name, self.domain.region, self.domain.zone), strict=True):
            if text:
                field.check(text)
        _RACK.check(self.domain.rack)
