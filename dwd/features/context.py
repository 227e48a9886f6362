"""Defines the context through which features access their node."""

import asyncio
import inspect
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from functools import wraps
from pathlib import Path
from typing import Any, cast

from dwd.api.admin.context import AdminContext
from dwd.api.plugins.registry import BUILDS
from dwd.base.clock import Rng
from dwd.base.frozen import frozen
from dwd.net.middleware.chain import Middleware
from dwd.runtime import lazy
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files
from dwd.runtime.observability.health import Health
from dwd.runtime.tasks import Tasks


@frozen
class FeatureContext(AdminContext):
    """Extends the admin API's context with the dependencies of workers and jobs."""

    node_name: str
    rng: Rng
    files: Files
    vfs: str
    """The name of the SQLite VFS that all databases use. An empty name selects the system's default VFS."""
    paths: Paths
    device_paths: Sequence[Path]
    middleware: Middleware
    health: Health
    tasks: Tasks
    """The node's background tasks. If one of them fails, the node stops."""
    stack: AsyncExitStack
    """Holds cleanup callbacks, which run after the listeners have closed."""
    drain_seconds: Callable[[], float]
    """Returns how long requests in progress may still take, once the node is stopping."""
    components: dict[object, Any]
    """Maps each type to the node's component of that type. It also caches the results of `build` and `per_node`."""

    def get[T](self, kind: type[T]) -> T:
        """Returns the object of this type: a section of dwd.toml, or a component from `dwd.node.feature_context`."""
        return cast("T", self.components[kind])

    async def build(self, reference: str) -> Any:
        """Loads and calls the factory that `reference` names as "module:attribute", and caches its result.

        A factory that failed is called again next time.
        """
        if reference not in self.components:
            async with self.components.setdefault((asyncio.Lock, reference), asyncio.Lock()):
                if reference not in self.components:
                    built = (await lazy.load(reference))(self)
                    self.components[reference] = await built if inspect.isawaitable(built) else built
        return self.components[reference]

    async def servicer(self, service: str) -> Any:
        """Returns the servicer of a service such as "Jobs". Raises Unavailable."""
        return await self.build(BUILDS[service])


def per_node[T](factory: Callable[[FeatureContext], T]) -> Callable[[FeatureContext], T]:
    """Makes a factory run once on each node, so that servicers, workers and jobs share its result."""

    @wraps(factory)
    def get_or_build(context: FeatureContext) -> T:
        if get_or_build not in context.components:
            context.components[get_or_build] = factory(context)
        return cast("T", context.components[get_or_build])

    return get_or_build
