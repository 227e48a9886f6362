"""The Keys service, which manages encryption keys, and the encryption and compression settings of buckets.

It converts gRPC messages, and delegates the work to `dwd.api.admin.keys`.
"""

from dwd.api.admin import keys
from dwd.api.admin.context import OPERATOR, AdminContext
from dwd.api.admin.points import KEY_WARNINGS
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.vault_keys import describe_expiry, put_vault_key
from dwd.base.ids import stamp_ms
from dwd.meta.core.control.queries import ListNamedKeys
from dwd.meta.core.control.rows import NamedKeyRow, Standing
from dwd.net.keys import vault
from dwd.net.rpc.guard import peer_of
from dwd.objects.encryption import Encryption
from dwd.objects.settings import DEFAULT_COMPRESSION, DEFAULT_ENCRYPTION
from dwd.pb.admin.v1 import keys_pb2 as pb
from dwd.pb.admin.v1 import keys_pb2_grpc


class KeysServicer(Servicer, keys_pb2_grpc.KeysServicer):
    async def KeyringStatus(self, request: pb.KeyringStatusRequest, context: Context) -> pb.KeyringStatusReply:
        counts = await keys.count_wrapped_keys(self._context)
        named = await self._context.meta.read(ListNamedKeys(), deadline=self._context.deadline())
        ring = self._context.keyring()
        return pb.KeyringStatusReply(
            version=ring.active_version,
            versions=ring.versions,
            sealed=[
                pb.SealedCount(kind=kind.name.lower().replace("_", " "), version=version, count=count)
                for (kind, version), count in sorted(counts.items())
            ],
            named_keys=[_describe_named_key(self._context, row) for row in named.keys],
            defaults=_describe_defaults(self._context),
        )

    async def CreateNamedKey(self, request: pb.CreateNamedKeyRequest, context: Context) -> pb.NamedKey:
        return await self._replicate_and_describe(await keys.create_named_key(self._context, request.name))

    async def PutVaultKey(self, request: pb.PutVaultKeyRequest, context: Context) -> pb.NamedKey:
        await self._context.meta.refresh_view(deadline=self._context.deadline())
        self._keep_vault_settings(request)
        mount, _, key = request.key.rpartition("/")
        transit = vault.Transit(
            address=request.endpoint.removesuffix("/"),
            mount=mount,
            key=key,
            secret=request.secret,
            role_id=request.role_id,
            namespace=request.namespace.strip("/"),
            authority=request.authority,
            auth_mount=request.auth_mount.strip("/").removeprefix("auth/") or vault.AUTH_MOUNT,
        )
        await put_vault_key(self._context, request.name, transit, request.cache_seconds)
        reply = await self._replicate_and_describe(await keys.find_named_key(self._context, request.name))
        if warning := await describe_expiry(transit):
            reply.token_warning = warning
        return reply

    async def SetNamedKey(self, request: pb.SetNamedKeyRequest, context: Context) -> pb.NamedKey:
        reply = await self._replicate_and_describe(
            await keys.set_named_key_enabled(self._context, request.name, enabled=request.enabled)
        )
        if not request.enabled:
            lock_warning = await keys.warn_of_locked_objects(self._context, request.name)
            others = [await warn(self._context) for warn in await KEY_WARNINGS.load_active(self._context)]
            reply.warning = "\n".join([lock_warning, *others]).lstrip()
        return reply

    def _keep_vault_settings(self, request: pb.PutVaultKeyRequest) -> None:
        """Fills the absent fields of the request from the stored key, if that is in Vault."""
        row = self._context.meta.view.named_key(request.name)
        if row is None or not vault.is_in_vault(row.sealed_key):
            return
        stored = vault.open_vault_key(self._context.keyring(), row.name, row.sealed_key)
        for name in ("role_id", "namespace", "authority", "auth_mount"):
            if not request.HasField(name):
                setattr(request, name, getattr(stored.transit, name))
        if not request.HasField("cache_seconds"):
            request.cache_seconds = stored.cache_seconds

    async def SetBucketAtRest(self, request: pb.SetBucketAtRestRequest, context: Context) -> pb.BucketAtRest:
        """Sets a bucket's compression and encryption."""
        bucket = await self._context.objects.set_bucket_at_rest(
            OPERATOR,
            request.name,
            compression=request.compression if request.HasField("compression") else None,
            encryption=await self._choose_encryption(request),
            to_default=request.encryption == keys.DEFAULT,
            deadline=self._context.deadline(),
        )
        return pb.BucketAtRest(
            name=bucket.name,
            compression=bucket.compression,
            encryption=keys.encryption_name(bucket.encryption),
            named_key=bucket.encryption.named_key,
            region_warning=await keys.replicate_named_key(self._context, request.named_key) or None,
        )

    async def _choose_encryption(self, request: pb.SetBucketAtRestRequest) -> Encryption | None:
        """Returns the bucket's new encryption, or None if the request leaves it. Only `named_key` replaces a key."""
        await self._context.meta.refresh_view(deadline=self._context.deadline())
        row = self._context.meta.view.bucket(request.name)
        if row and row.at_rest.named_key and request.encryption in {"", keys.ON}:
            return keys.parse_encryption(keys.ON, request.named_key) if request.HasField("named_key") else None
        return keys.parse_encryption(request.encryption, request.named_key)

    async def SetDefaults(self, request: pb.SetDefaultsRequest, context: Context) -> pb.Defaults:
        """Sets the default compression and encryption of buckets."""
        compression = request.compression if request.HasField("compression") else None
        encryption, by = request.encryption, str(peer_of(context))
        await keys.set_defaults(self._context, compression=compression, encryption=encryption, by=by)
        return _describe_defaults(self._context)

    async def _replicate_and_describe(self, row: NamedKeyRow) -> pb.NamedKey:
        reply = _describe_named_key(self._context, row)
        if warning := await keys.replicate_named_key(self._context, row.name):
            reply.region_warning = warning
        return reply


def _describe_named_key(context: AdminContext, row: NamedKeyRow) -> pb.NamedKey:
    key = pb.NamedKey(name=row.name, enabled=row.standing is Standing.ENABLED, created_unix_ms=stamp_ms(row.created))
    if vault.is_in_vault(row.sealed_key):
        transit = vault.open_vault_key(context.keyring(), row.name, row.sealed_key).transit
        key.vault = f"{transit.address}/{transit.mount}/{transit.key}"
    return key


def _describe_defaults(context: AdminContext) -> pb.Defaults:
    topology = context.meta.view.topology()
    encryption = keys.ON if DEFAULT_ENCRYPTION.effective_value(topology) else keys.OFF
    return pb.Defaults(compression=DEFAULT_COMPRESSION.effective_value(topology), encryption=encryption)
