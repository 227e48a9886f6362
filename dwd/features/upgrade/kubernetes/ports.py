"""Defines the interface to the Kubernetes API server."""

from __future__ import annotations

from typing import Protocol

from dwd.features.upgrade.kubernetes.core.objects import Document, Resource


class ApiServer(Protocol):
    """The Kubernetes API. Every call has a deadline and names one object, so the chart can grant rights by name.

    Raises NotFound, Conflict (the object has changed), PermissionDenied, InvalidArgument and Unavailable.
    """

    async def get(self, resource: Resource, name: str) -> Document: ...

    async def patch(self, resource: Resource, name: str, changes: Document) -> Document:
        """Applies a strategic merge patch. A patch that names a `resourceVersion` applies only to that version."""
        ...

    async def delete(self, resource: Resource, name: str, *, uid: str) -> None:
        """Deletes the object with this UID, but never a newer one of the same name."""
        ...
