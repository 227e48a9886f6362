"""Handles the remotes (external S3 servers) in a configuration file."""

from typing import Any, ClassVar

from dwd.api.admin import remotes
from dwd.api.admin.kinds.fields import (
    Keyword,
    attribute_errors_to,
    check_plain_name,
    reserve_name,
    wrap_secret,
)
from dwd.api.admin.kinds.handler import Call, Entry, Handler, InvalidField, Secret, require_unchanged, reveal_secret
from dwd.api.admin.storage_classes import require_unused_tiers
from dwd.base.notifications import MINIO_WEBHOOK, UNNAMED_WEBHOOK
from dwd.meta.core.control.remotes import REMOTES_MAX
from dwd.meta.core.control.rows import KeySource
from dwd.net.keys.remote_keys import PURPOSE, decrypt_remote_keys
from dwd.objects.s3client.core.address import AWS_REGION


class RemoteEntry(Entry):
    depends_on: ClassVar = {
        "source": ("access_key",),
        "profile": ("source", "access_key"),
        "access_key": ("source",),
        "authority": ("endpoint",),
    }

    endpoint: str = ""
    """Empty means AWS."""
    region: str = AWS_REGION
    virtual_host: bool = False
    authority: str = ""
    """CA certificates in PEM, to use instead of the system's."""
    source: Keyword = "stored"
    """Where the credentials come from: "stored", or the "environment", a "profile" or the "role" of each node."""
    profile: str = ""
    access_key: str = ""
    secret_key: Secret = None
    session_token: Secret = None


class RemoteHandler(Handler[RemoteEntry]):
    model, read_method = RemoteEntry, "Remotes/ListRemotes"

    async def read(self) -> dict[str, RemoteEntry]:
        """Returns the remotes by name, with their decrypted credentials."""
        ring, entries = self.context.keyring().for_purpose(PURPOSE), {}
        for row in await remotes.list_remotes(self.context):
            secret, token = decrypt_remote_keys(ring, row.name, row.sealed_keys) if row.sealed_keys else ("", "")
            entries[row.name] = RemoteEntry(
                endpoint=row.endpoint,
                region=row.region,
                virtual_host=row.virtual_host,
                authority=row.authority.decode(errors="replace"),
                source=remotes.source_name(row.source),
                profile=row.profile,
                access_key=row.access_key,
                secret_key=wrap_secret(secret),
                session_token=wrap_secret(token),
            )
        self._names = set(entries)
        return entries

    def normalize(self, name: str, wanted: RemoteEntry, current: RemoteEntry | None) -> RemoteEntry:
        """Normalizes the address, and keeps the stored secret only if the server and access key are unchanged."""
        with attribute_errors_to("endpoint"):
            endpoint = wanted.endpoint and remotes.normalize_address(wanted.endpoint, wanted.access_key)
        wanted = wanted.model_copy(update={"endpoint": endpoint, "region": wanted.region or AWS_REGION})
        is_same = current and (current.endpoint, current.access_key) == (endpoint, wanted.access_key)
        return super().normalize(name, wanted, current if is_same else None)

    async def plan_put(self, name: str, wanted: RemoteEntry, current: RemoteEntry | None) -> list[Call]:
        if name != UNNAMED_WEBHOOK:
            check_plain_name(name)
        reserve_name(self._names, name, REMOTES_MAX, "remotes")
        with attribute_errors_to("source"):
            source = remotes.parse_source(wanted.source)
        needs_no_token = wanted.access_key == MINIO_WEBHOOK and not (current and current.secret_key)
        if source is KeySource.STORED and not wanted.secret_key and not needs_no_token:
            raise InvalidField(
                "secret_key", "the secret key is missing", hint="add `secret_key` with a file or a variable"
            )
        if source is not KeySource.STORED and wanted.session_token:
            raise InvalidField("session_token", "the nodes provide this remote's credentials", hint="omit the token")
        if current and not wanted.endpoint:  # SetRemote would keep it
            require_unchanged(wanted, current, "endpoint", hint="name the endpoint, or add a remote with another name")
        fields: dict[str, Any] = {
            **dict(wanted),
            "name": name,
            "authority": wanted.authority.encode(),
            "secret_key": reveal_secret(wanted.secret_key),
            "session_token": reveal_secret(wanted.session_token),
        }
        remotes.check_remote(remotes.RemoteSpec(**{**fields, "source": source}))
        if current and current.endpoint != wanted.endpoint:
            await remotes.require_unused_by_features(self.context, name)
            _ = await require_unused_tiers(self.context, name)
        return [Call("Remotes/SetRemote", fields)]

    async def plan_removal(self, name: str, _current: RemoteEntry) -> list[Call]:
        """Returns the call that removes the remote, after checking that no storage tier on it is in use."""
        _ = await require_unused_tiers(self.context, name)
        return [Call("Remotes/RemoveRemote", {"name": name})]
