"""A gRPC server that accepts API tokens."""

from typing import Any

import grpc

from dwctl.client import translate
from dwd.api.plugins.access import PREFIX
from dwd.meta.core.control.rows import ApiTokenRow
from tests.support.fakes.rest import MemoryTokens

SECONDS = 60


class Door(MemoryTokens):
    """Stands in for the copy of control and its freshness, and calls the server."""

    channel: Any

    def api_token(self, token: str) -> ApiTokenRow | None:
        return self.rows.get(token)

    def require(self) -> None:
        if self.trouble is not None:
            raise self.trouble

    async def call(self, word: str, method: str = "ClusterStatus") -> str:
        """Returns the code of the refusal, or nothing."""
        metadata = [("authorization", f"Bearer {word}")] if word else []
        try:
            await self.channel.unary_unary(f"{PREFIX}Admin/{method}")(b"", metadata=metadata, timeout=SECONDS)
        except grpc.RpcError as error:
            return translate(error, changing=False).code
        return ""
