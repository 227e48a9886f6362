"""Defines the interface to the Kubernetes API server."""

from typing import Protocol

from dwd.features.upgrade.kubernetes.core.objects import Document, Resource


class ApiServer(Protocol):
    """The Kubernetes API. Every call has a deadline.

    Each call accesses one named object, so the Helm chart can limit dwd's permissions to those names. Calls raise
    NotFound, Conflict (the object has changed), PermissionDenied, InvalidArgument or Unavailable.
    """

    async def get(self, resource: Resource, name: str) -> Document: ...

    async def patch(self, resource: Resource, name: str, changes: Document) -> Document:
        """Applies a strategic merge patch. A patch that names a `resourceVersion` applies only to that version."""
        ...

    async def delete(self, resource: Resource, name: str, *, uid: str) -> None:
        """Deletes the object with this UID, but never a newer one of the same name."""
        ...
