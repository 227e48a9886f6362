"""Mounts the console on the admin listener. It loads on the first request, to save startup time and memory."""

import asyncio

from dwd.api.console.context import ConsoleContext
from dwd.api.rest.mounts import Mount, MountRequest
from dwd.api.s3.exchange import Reply
from dwd.runtime import lazy


class Console:
    """Passes the admin listener's requests for /ui to the console. Implements `dwd.api.rest.mounts.Mount`."""

    def __init__(self, context: ConsoleContext) -> None:
        self._context = context
        self._loading = asyncio.Lock()
        self._site: Mount | None = None

    async def answer(self, incoming: MountRequest) -> Reply:
        """Handles an HTTP request, loading the console first if this is its first request."""
        async with self._loading:
            if self._site is None:
                self._site = await asyncio.to_thread(self._load)
        return await self._site.answer(incoming)

    async def close(self) -> None:
        """Ends the live streams, which would otherwise delay the listener's shutdown."""
        if self._site is not None:
            await self._site.close()

    def _load(self) -> Mount:
        site: Mount = lazy.load_now("dwd.api.console.site:Site")(
            self._context, lazy.load_now("dwd.api.console.pages.table:all_pages")()
        )
        return site
