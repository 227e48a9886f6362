"""Holds a caller's identity policies, as opposed to bucket policies."""

from collections.abc import Mapping
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.objects.access.policy import Policy


@frozen
class Rights:
    """A caller's policies and session claims. Instances parsed from the same documents are equal.

    A user whose only policy is `_own-buckets` needs no instance, which keeps its requests on the fast path.
    """

    attached: Policy = field(compare=False)
    """All statements of the policies of the user and its groups, or of the role."""
    limits: tuple[Policy, ...] = field(default=(), compare=False)
    """The policies attached to the access key and to the session, which can only restrict access.

    They grant nothing, but each of them must allow a request.
    """
    has_own_buckets: bool = True
    """Whether the caller has the built-in policy that lets it create buckets, and use those that it has created."""
    claims: Mapping[str, tuple[str, ...]] = field(default_factory=dict, compare=False)
    """The values of the condition keys that come from the caller's session, such as `jwt:sub`."""
    documents: tuple[str, ...] = field(default=(), repr=False)
    principal_keys: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """The condition keys that come from the tags, the path and the login of the user or role."""
    owns_objects: bool = True
    """Whether the ACL of an object counts for its writer. For people of a directory, it does not."""
    as_minio: bool = False
    """Whether the store stands in for MinIO, where listing all buckets needs a policy too."""
