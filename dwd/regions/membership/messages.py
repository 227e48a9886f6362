"""The messages that regions exchange about the federation config."""

from typing import ClassVar

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.meta.core.control.replication.commands import CharterRow
from dwd.meta.core.control.settings.commands import SettingEdit
from dwd.meta.region_routes import Route
from dwd.regions.membership.ports import Ask, Audience


@frozen
class CharterNews:
    """A reply with a region's config revision. It includes the encoded config if the caller has an older revision."""

    revision: int
    charter: bytes = b""


@frozen
class Greeting(Ask[CharterNews]):
    """A gossip request with the caller's config revision. A member may attach its encoded config as `charter`."""

    audience: ClassVar[Audience] = Audience.REMOVED
    revision: int
    charter: bytes = b""


@frozen
class Ballot(Ask[CharterRow]):
    """A Paxos request to vote on the next federation config; see `VoteOnCharter`.

    `charter` is the proposer's current config, which the receiving region learns before it votes.
    """

    audience: ClassVar[Audience] = Audience.STALE
    charter: bytes
    ballot: int
    proposal: bytes = b""


@frozen
class IamName:
    """A name in a cluster, such as user/ann or key/admin. A deleted user is called deleted/DIGEST."""

    name: str
    meaning: str = ""
    """If it is set and equal in two clusters, merging both gives nobody new access."""
    generations: tuple[int, ...] = ()
    """Those of a user, as in `dwd.objects.iam.generations`."""
    limits: tuple[str, ...] = ()
    """What may take rights from an administrator: being disabled, policies and groups."""


@frozen
class Application:
    """A cluster's request to join a federation that invited it. The reply is `Acceptance`."""

    cluster: str
    endpoints: tuple[str, ...]
    authorities: str
    has_buckets: bool
    version: int = 0
    """The cluster's active version, or 0 from releases before 1.4."""
    as_minio: bool = False
    """Whether the cluster stands in for MinIO."""
    lists_names: bool = False
    """It is false from release 1.5, which sends no `names`."""
    names: tuple[IamName, ...] = ()
    merged: tuple[str, ...] = ()
    """The names, or patterns, that the operator has declared to be the same in both clusters."""
    is_empty: bool = False
    """Whether the cluster has no buckets and no policies of its own, so that it can take either meaning of policies."""


@frozen
class Acceptance:
    """The reply to an `Application`: the encoded config, and what an empty cluster takes from the inviting one."""

    charter: bytes
    as_minio: bool
    settings: tuple[SettingEdit, ...]
    taken_keys: tuple[str, ...] = ()
    """The IDs of the access keys that both clusters have. The joining cluster gives up its own."""


@frozen
class NodeIdReply:
    """The node that has answered."""

    node: NodeId


@frozen
class AskNodeId(Ask[NodeIdReply]):
    """Asks which node answers at an address."""

    audience: ClassVar[Audience] = Audience.STALE


@frozen
class ListenerAddresses:
    """Nodes of a region, and the addresses at which they listen for other regions."""

    listeners: tuple[Route, ...]


@frozen
class AskListeners(Ask[ListenerAddresses]):
    """Asks a region for the addresses that may be used while none of its endpoints answers."""

    audience: ClassVar[Audience] = Audience.STALE


@frozen
class ReportRoutes(Ask[NodeIdReply]):
    """Tells a region at which addresses the caller has just reached which of its nodes; see `InboundRoutes`."""

    audience: ClassVar[Audience] = Audience.STALE
    routes: tuple[Route, ...]
    is_proxied: bool = False
