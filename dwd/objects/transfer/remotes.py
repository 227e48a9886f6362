"""Creates clients for remotes, which are the S3 servers that an administrator has registered.

The clients sign requests with the remote's current credentials.
"""

import asyncio
from weakref import WeakValueDictionary

from dwd.base.clock import Clock, Rng
from dwd.base.errors import InvalidArgument, NotFound
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import KeySource, RemoteRow
from dwd.net.http.tls import client_context
from dwd.net.keys.keyring import Keyring
from dwd.net.keys.remote_keys import PURPOSE, decrypt_remote_keys
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.answers import read_bucket_names
from dwd.objects.s3client.core.requests import Keys, Request
from dwd.objects.s3client.credentials import Credentials, HostCredentials
from dwd.objects.s3client.server import Server
from dwd.objects.transfer.remote_features import StoredFeatures
from dwd.objects.transfer.remote_routes import may_use_proxy_variables
from dwd.runtime.turns import run_in_steps

ASK_SECONDS = 10.0


class StoredCredentials:
    """Provides the keys that the cluster stores for a remote. New keys take effect at once, even in running jobs."""

    def __init__(self, remotes: Remotes, name: str) -> None:
        self._remotes = remotes
        self._name = name

    async def keys(self) -> Keys:
        return self._remotes.decrypt_stored_keys(self._name)

    async def renew(self, refused: Keys) -> bool:
        """Returns whether the remote's stored keys now differ from the rejected ones."""
        return self._remotes.decrypt_stored_keys(self._name) != refused


class Remotes:
    """Opens clients for remotes. Each node has one instance, which shares connections until `close`."""

    def __init__(self, *, meta: MetaClient, ring: Keyring, clock: Clock, rng: Rng) -> None:
        self._meta = meta
        self._ring = ring.for_purpose(PURPOSE)
        self._clock = clock
        self._rng = rng
        self._servers: dict[tuple[str, bytes, bool], Server] = {}
        self._creating_server = asyncio.Lock()
        self._features: WeakValueDictionary[tuple[str, str], StoredFeatures] = WeakValueDictionary()
        self._host_credentials: dict[tuple[KeySource, str], HostCredentials] = {}
        self._opened: dict[str, tuple[bytes, Keys]] = {}

    async def bucket(self, remote: str, name: str) -> HttpBucket:
        """Opens a bucket on a remote.

        If this node does not know the remote, it refreshes its copy of the cluster-wide metadata. Raises NotFound if
        the remote is still unknown.
        """
        if self._meta.view.remote(remote) is None:
            await self._meta.refresh_view(deadline=self._clock.monotonic() + ASK_SECONDS)
        row = self.require_remote_row(remote)
        address = ServerAddress(endpoint=row.endpoint, region=row.region, virtual_host=row.virtual_host)
        server = await self._ensure_server(row, proxy_variables=may_use_proxy_variables(self._meta, row))
        return HttpBucket(server, self.credentials(row), address, name, self._open_feature_store(row, name))

    async def list_bucket_names(self, remote: str) -> list[str]:
        """Lists the remote's buckets. Raises NotFound and the server's errors."""
        return list(await self.read_creation_times(remote))

    async def read_creation_times(self, remote: str) -> dict[str, int | None]:
        """Returns when each of the remote's buckets was created. Raises like `list_bucket_names`."""
        answer = await (await self.bucket(remote, "")).executor.ask(Request(method="GET"))
        return await run_in_steps(read_bucket_names(answer.document))

    async def probe(self, remote: str, bucket: str, folder: str) -> None:
        """Detects a remote bucket's features by writing a test object under `folder`, unless they are already known."""
        _ = await (await self.bucket(remote, bucket)).detect_features(folder)

    def require_remote_row(self, remote: str) -> RemoteRow:
        """Returns the remote's configuration from this node's copy of the cluster-wide metadata. Raises NotFound."""
        row = self._meta.view.remote(remote)
        if row is None:
            raise NotFound(
                "meta.no_such_remote",
                f"remote {remote[:64]!r} not found",
                hint="run `dwctl remote list` to list remotes, or `dwctl remote add` to add one",
            )
        return row

    def decrypt_stored_keys(self, remote: str) -> Keys:
        """Decrypts and caches the remote's stored keys. Raises NotFound or Corrupt."""
        row = self.require_remote_row(remote)
        cached = self._opened.get(remote)
        if cached is None or cached[0] != row.sealed_keys:
            secret_key, session_token = decrypt_remote_keys(self._ring, remote, row.sealed_keys)
            keys = Keys(access_key=row.access_key, secret_key=secret_key, session_token=session_token)
            cached = self._opened[remote] = (row.sealed_keys, keys)
        return cached[1]

    async def close(self) -> None:
        async with self._creating_server:
            for server in self._servers.values():
                await server.close()

    def credentials(self, row: RemoteRow) -> Credentials:
        """Returns the remote's credentials provider, which uses either stored keys or the host's."""
        if row.source is KeySource.STORED:
            return StoredCredentials(self, row.name)
        if (origin := (row.source, row.profile)) not in self._host_credentials:
            uses_role = row.source is KeySource.ROLE
            self._host_credentials[origin] = HostCredentials(self._clock, row.profile, uses_role=uses_role)
        return self._host_credentials[origin]

    async def require_lasting_keys(self, remote: str) -> None:
        """Raises InvalidArgument if the remote's keys will expire, and nothing renews them."""
        row = self._meta.view.remote(remote)
        is_fixed = row is not None and row.source in {KeySource.STORED, KeySource.ENVIRONMENT}
        if row is not None and is_fixed and (await self.credentials(row).keys()).session_token:
            raise temporary_keys_error(remote)

    async def create_server(self, authority: bytes, *, proxy_variables: bool) -> Server:
        """Creates an unshared connection pool. The caller must close it.

        With `proxy_variables`, the pool may use the proxy in the environment.
        """
        trusted = await asyncio.to_thread(client_context, authority, system_too=True) if authority else None
        return Server(clock=self._clock, rng=self._rng, authority=trusted, proxy_variables=proxy_variables)

    def _open_feature_store(self, row: RemoteRow, bucket: str) -> StoredFeatures:
        store = self._features.get((row.name, bucket))
        if store is None or store.row != row:
            store = self._features[row.name, bucket] = StoredFeatures(self._meta, self._clock, row, bucket)
        return store

    async def _ensure_server(self, row: RemoteRow, *, proxy_variables: bool = False) -> Server:
        """Returns the remote's shared connection pool. Changing the remote's CA or route creates a new pool."""
        key = (row.name, row.authority, proxy_variables)
        if key not in self._servers:
            async with self._creating_server:
                if key not in self._servers:
                    self._servers[key] = await self.create_server(row.authority, proxy_variables=proxy_variables)
        return self._servers[key]


def temporary_keys_error(remote: str) -> InvalidArgument:
    return InvalidArgument(
        "remote.temporary_keys",
        f"the keys of remote {remote} are temporary, so a backup, tier, anchor or mirror would soon stop",
        hint="use keys without a session token, or `dwctl remote add` with --node-role or --node-profile",
    )
