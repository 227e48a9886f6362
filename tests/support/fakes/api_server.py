"""Keeps Secrets and machines as the API server of Kubernetes does. tests/kubernetes has the real one.

Source: Kubernetes, "API Conventions", under "Concurrency Control and Consistency": resource versions and conflicts.
"""

import copy
from collections.abc import Callable

from dwd.base.errors import Conflict, NotFound
from dwd.features.upgrade.kubernetes.core.objects import Document, Resource


class MemoryApiServer:
    def __init__(self, *secrets: str) -> None:
        self.objects: dict[tuple[Resource, str], Document] = {
            (Resource.SECRET, name): {"metadata": {"resourceVersion": "1"}} for name in secrets
        }
        self.before_patch: list[Callable[[], object]] = []
        """Each is called once, just before a patch is judged: what somebody else does meanwhile."""

    async def get(self, resource: Resource, name: str) -> Document:
        if (resource, name) not in self.objects:
            raise NotFound("kubernetes.not_found", f"Kubernetes has no {resource.kind} {name}")
        return copy.deepcopy(self.objects[resource, name])

    async def patch(self, resource: Resource, name: str, changes: Document) -> Document:
        if self.before_patch:
            self.before_patch.pop(0)()
        version = (await self.get(resource, name))["metadata"]["resourceVersion"]
        if changes.get("metadata", {}).get("resourceVersion", version) != version:
            raise Conflict("kubernetes.changed", f"{resource.kind} {name} has changed meanwhile")
        self.write(name, changes["data"])
        return await self.get(resource, name)

    async def delete(self, resource: Resource, name: str, *, uid: str) -> None:
        if (await self.get(resource, name))["metadata"].get("uid") != uid:
            raise Conflict("kubernetes.changed", f"{resource.kind} {name} has changed meanwhile")
        del self.objects[resource, name]

    def write(self, secret: str, data: dict[str, str | None]) -> None:
        held = self.objects[Resource.SECRET, secret]
        held["data"] = {key: text for key, text in (held.get("data", {}) | data).items() if text is not None}
        held["metadata"]["resourceVersion"] = str(int(held["metadata"]["resourceVersion"]) + 1)
