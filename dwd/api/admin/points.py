"""The extension points of the admin API.

A hook takes the node's context as its first argument, unless its type says otherwise.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any

from dwd.api.plugins.feature import ExtensionPoint

if TYPE_CHECKING:
    from dwd.api.admin.context import AdminContext
    from dwd.api.admin.snapshot import ClusterSnapshot
    from dwd.api.admin.why.explanation import Explanation, Reason
    from dwd.base.settings.proposal import Proposal
    from dwd.meta.core.control.iam.entities import Attributes
    from dwd.meta.core.control.rows import Role
    from dwd.meta.view import ControlView
    from dwd.objects.transfer.reservations import Reservation

    Explainer = Callable[[AdminContext, ClusterSnapshot, str], Awaitable[Explanation | None]]

NODE_STATUS: ExtensionPoint[Callable[[AdminContext, Any], None]] = ExtensionPoint()
"""Hooks that add to this node's NodeStatusReply."""
CLUSTER_STATUS: ExtensionPoint[Callable[[AdminContext, Any], Awaitable[None]]] = ExtensionPoint()
"""Hooks that add to the ClusterStatusReply, which holds the answers of the nodes."""
EXPLAINERS: ExtensionPoint[Mapping[str, Explainer]] = ExtensionPoint()
"""The functions that answer `dwctl why`, by kind of subject. Each returns None for a name that it does not know."""
CLUSTER_REASONS: ExtensionPoint[Callable[[AdminContext], Iterable[Reason]]] = ExtensionPoint()
"""Hooks that add reasons to `dwctl why cluster`."""
SETTINGS_CHECKS: ExtensionPoint[Callable[[AdminContext, Proposal], None]] = ExtensionPoint()
"""Checks that raise to refuse a change of cluster settings."""
SETTINGS_RISKS: ExtensionPoint[Callable[[AdminContext, Proposal], Iterable[str]]] = ExtensionPoint()
"""Hooks that describe whom a change of cluster settings may lock out. dwctl then asks for confirmation."""
NOT_ROLLED_BACK: ExtensionPoint[Callable[[str], bool]] = ExtensionPoint()
"""Predicates that return whether a settings rollback must skip the given setting."""
REMOTE_CHECKS: ExtensionPoint[Callable[[AdminContext, str], Awaitable[None]]] = ExtensionPoint()
"""Checks that raise if a feature still uses the remote S3 server with the given name."""
RESERVATIONS: ExtensionPoint[Callable[[AdminContext], Awaitable[list[Reservation]]]] = ExtensionPoint()
"""Hooks that list the locations on remote S3 servers where a feature keeps its data."""
KEY_WARNINGS: ExtensionPoint[Callable[[AdminContext], Awaitable[str]]] = ExtensionPoint()
"""Hooks that describe what stays readable after an encryption key is disabled."""
SYSTEM_BUCKETS: ExtensionPoint[Callable[[ControlView, str], bool]] = ExtensionPoint()
"""Predicates that return whether only the cluster itself writes to a bucket."""
DIRECTORY_GROUPS: ExtensionPoint[Callable[[AdminContext], list[tuple[str, Attributes, list[Role]]]]] = ExtensionPoint()
"""Hooks that list each mapped directory group, with the user attributes and the operator roles that it gives."""
KEY_IMPORTS: ExtensionPoint[Callable[[AdminContext, str], Awaitable[None]]] = ExtensionPoint()
"""Hooks that forget what is known about a deleted access key, before another key is imported with its ID."""
PERSONAL_KEYS: ExtensionPoint[Callable[[ControlView, str], bool]] = ExtensionPoint()
"""Predicates that return whether an access key is assigned to a person."""
