"""Handles the named encryption keys in a configuration file.

A file never holds key material, and applying a file never deletes a key.
"""

from dwd.api.admin.kinds.fields import (
    Seconds,
    attribute_errors_to,
    check_plain_name,
    reserve_name,
    wrap_secret,
)
from dwd.api.admin.kinds.handler import Call, Entry, Handler, InvalidField, Secret, reveal_secret
from dwd.api.admin.vault_keys import CACHE_SECONDS_DEFAULT, check_transit
from dwd.base.errors import Unavailable
from dwd.meta.core.control.keys import NAMED_KEYS_MAX
from dwd.meta.core.control.rows import NamedKeyRow, Standing
from dwd.net.keys import vault


class VaultEntry(Entry):
    endpoint: str
    key: str
    """The transit key, as MOUNT/NAME."""
    role_id: str = ""
    namespace: str = ""
    authority: str = ""
    auth_mount: str = vault.AUTH_MOUNT
    cache_seconds: Seconds = CACHE_SECONDS_DEFAULT


class NamedKeyEntry(Entry):
    enabled: bool = True
    vault: VaultEntry | None = None
    vault_secret: Secret = None
    """A token, or with `role_id` the secret ID of an AppRole."""


class NamedKeyHandler(Handler[NamedKeyEntry]):
    model, read_method = NamedKeyEntry, "Keys/KeyringStatus"

    async def read(self) -> dict[str, NamedKeyEntry]:
        self._names = set(self.view.named_keys())
        return {name: self._decode(row) for name, row in self.view.named_keys().items()}

    def normalize(self, name: str, wanted: NamedKeyEntry, current: NamedKeyEntry | None) -> NamedKeyEntry:
        """Normalizes the Vault settings, and keeps the stored secret only if the server is unchanged."""
        wanted = self.keep_disabled(name, wanted, current)
        if (given := wanted.vault) is None:
            return wanted
        normalized = {
            "endpoint": given.endpoint.removesuffix("/"),
            "namespace": given.namespace.strip("/"),
            "auth_mount": given.auth_mount.strip("/").removeprefix("auth/") or vault.AUTH_MOUNT,
        }
        wanted = wanted.model_copy(update={"vault": given.model_copy(update=normalized)})
        is_same = current and current.vault and current.vault.endpoint == normalized["endpoint"]
        return super().normalize(name, wanted, current if is_same else None)

    async def plan_put(self, name: str, wanted: NamedKeyEntry, current: NamedKeyEntry | None) -> list[Call]:
        """Returns the calls that create, enable or disable the key, or change its Vault settings."""
        check_plain_name(name)
        reserve_name(self._names, name, NAMED_KEYS_MAX, "named keys")
        calls, before = [], current or NamedKeyEntry()
        if (wanted.vault, wanted.vault_secret) != (before.vault, before.vault_secret):
            if wanted.vault is None:
                message = "a key cannot leave Vault" if before.vault else "vault_secret requires vault"
                raise InvalidField("vault", message, hint="add `vault` with its endpoint and key")
            calls.append(await self._plan_vault(name, wanted.vault, reveal_secret(wanted.vault_secret)))
        elif current is None:
            calls.append(Call("Keys/CreateNamedKey", {"name": name}))
        if wanted.enabled != before.enabled:
            calls.append(Call("Keys/SetNamedKey", {"name": name, "enabled": wanted.enabled}))
            if current and not wanted.enabled:
                self.warnings.append(f"objects under the named key {name} cannot be read while it is disabled")
        return calls

    async def plan_removal(self, _name: str, _current: NamedKeyEntry) -> list[Call]:
        """Returns no calls, because applying a file never removes a named key."""
        return []

    async def _plan_vault(self, name: str, entry: VaultEntry, secret: str) -> Call:
        mount, _, key = entry.key.rpartition("/")
        login = entry.model_dump(exclude={"endpoint", "key", "cache_seconds"})
        transit = vault.Transit(address=entry.endpoint, mount=mount, key=key, secret=secret, **login)
        with attribute_errors_to("vault"):
            check_transit(transit, entry.cache_seconds)
        if self.may_call("Keys/PutVaultKey"):
            try:
                await vault.check_reachable(transit)
            except Unavailable as error:
                raise InvalidField("vault", error.message, hint="check the endpoint, key and vault_secret") from None
        return Call("Keys/PutVaultKey", {"name": name, "secret": secret, **dict(entry)})

    def _decode(self, row: NamedKeyRow) -> NamedKeyEntry:
        enabled = row.standing is Standing.ENABLED
        if not vault.is_in_vault(row.sealed_key):
            return NamedKeyEntry(enabled=enabled)
        stored = vault.open_vault_key(self.context.keyring(), row.name, row.sealed_key)
        transit = stored.transit
        entry = VaultEntry(
            endpoint=transit.address,
            key=f"{transit.mount}/{transit.key}",
            role_id=transit.role_id,
            namespace=transit.namespace,
            authority=transit.authority,
            auth_mount=transit.auth_mount,
            cache_seconds=stored.cache_seconds,
        )
        return NamedKeyEntry(enabled=enabled, vault=entry, vault_secret=wrap_secret(transit.secret))
