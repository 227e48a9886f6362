"""Access keys in memory."""

from dwd.objects.authentication import Credential


class MemoryCredentials:
    def __init__(self, *credentials: Credential) -> None:
        self._credentials = {one.caller.access_key: one for one in credentials}

    async def find(self, access_key: str) -> Credential | None:
        return self._credentials.get(access_key)

    def is_revoked(self, signature: str, creator: str) -> bool:
        return False
