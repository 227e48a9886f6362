"""Holds a caller's identity policies, as opposed to bucket policies."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.objects.access.policy import Policy


@frozen
class Rights:
    """A caller's policies and session claims. Instances parsed from the same documents are equal."""

    attached: Policy = field(compare=False)
    """All statements of the policies of the user and its groups, or of the role."""
    limits: tuple[Policy, ...] = field(default=(), compare=False)
    """The policies attached to the access key and to the session, which can only restrict access.

    They grant nothing, but each of them must allow a request.
    """
    creates_buckets: bool = True
    """Whether the caller may create buckets without a policy that allows it."""
    claims: Mapping[str, tuple[str, ...]] = field(default_factory=dict, compare=False)
    """The values of the condition keys that come from the caller's session, such as `jwt:sub`."""
    documents: tuple[str, ...] = field(default=(), repr=False)
    principal_keys: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """The condition keys that come from the tags, the path and the login of the user or role."""
    may_own: bool = True
    """Whether owning a bucket or object gives the caller rights to it. For people of a directory, it does not."""
    as_minio: bool = False
    """Whether the store stands in for MinIO, where listing all buckets needs a policy too."""
