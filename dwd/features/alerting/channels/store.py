"""Stores alert notification channels in the control Raft group.

Their secrets are encrypted, and a keyring rotation re-encrypts them.
"""

from dwd.base.clock import Clock
from dwd.base.errors import AlreadyExists, Conflict, InvalidArgument, NotFound
from dwd.base.json_form import from_json, to_json
from dwd.base.units import KIB
from dwd.features.alerting.channels.core.channel import Channel, Secrets
from dwd.meta.client import MetaClient
from dwd.meta.core.control.records.commands import ABSENT, RecordRow
from dwd.meta.core.control.records.table import PAGE_BYTES
from dwd.meta.records import Kept, Records
from dwd.net.keys.keyring import Keyring

KIND = "alert.channel"
CHANNELS_MAX = 64
BYTES_MAX = PAGE_BYTES // 2
"""The size limit of all channels together. `list_local` reads only one page of records, so they must fit in it."""


class ChannelStore:
    """The stored channels.

    Async methods are linearizable, and raise whatever `Records` raises. The others read the local replica.
    """

    def __init__(self, *, meta: MetaClient, clock: Clock, ring: Keyring) -> None:
        self._view = meta.view
        self._records = Records(KIND, Channel, meta=meta, clock=clock, ring=ring)
        self._rows: tuple[RecordRow, ...] = ()
        self._known: dict[str, Kept[Channel]] = {}

    def list_local(self) -> tuple[Channel, ...]:
        """Returns the channels in the local replica, sorted by name."""
        return tuple(record.value for record in self._read_local().values())

    def decrypt_cached(self, name: str) -> tuple[Channel, Secrets]:
        """Returns a channel from the local replica, with the decrypted secrets of the same revision.

        Raises NotFound, Corrupt or VersionRefused.
        """
        return self._decrypt(name, self._read_local().get(name))

    async def open(self, name: str) -> tuple[Channel, Secrets]:
        """Returns the newest revision of a channel and its secrets. Raises the same errors as `decrypt_cached`."""
        return self._decrypt(name, await self._records.find(name))

    async def all(self) -> tuple[Channel, ...]:
        """Returns the channels sorted by name."""
        return tuple([record.value async for record in self._records.each()])

    async def find(self, name: str) -> Channel:
        """Returns the channel with this name. Raises NotFound."""
        if (record := await self._records.find(name)) is None:
            raise _make_not_found(name)
        return record.value

    async def add(self, channel: Channel, secrets: Secrets, *, replace: bool) -> None:
        """Stores a validated channel. Raises AlreadyExists, or InvalidArgument at the count or size limit."""
        others = [record async for record in self._records.each() if record.name != channel.name]
        secret = to_json(secrets)
        size = (
            len(to_json(channel))
            + len(secret)
            + sum(len(to_json(record.value)) + len(record.sealed) for record in others)
        )
        if len(others) >= CHANNELS_MAX or size > BYTES_MAX:
            message = f"a cluster can have at most {CHANNELS_MAX} channels, totaling {BYTES_MAX // KIB} KiB"
            raise InvalidArgument("alert.channels_full", message, hint="remove one with `dwctl alert channels remove`")
        try:
            await self._records.put(channel.name, channel, expected=None if replace else ABSENT, secret=secret)
        except Conflict as error:
            if error.code != "meta.record_changed":
                raise
            message = f"channel {channel.name} already exists"
            raise AlreadyExists("alert.channel_exists", message, hint="pass --replace to overwrite it") from None

    async def remove(self, name: str) -> None:
        """Deletes the channel. Raises NotFound."""
        await self.find(name)
        await self._records.remove(name)

    def _read_local(self) -> dict[str, Kept[Channel]]:
        """Returns the local replica's channels. They are decoded again only if the channel records have changed."""
        if (rows := self._view.records(f"{KIND}/")) != self._rows:
            self._rows, self._known = rows, {record.name: record for record in self._records.read_local(self._view)}
        return self._known

    def _decrypt(self, name: str, kept: Kept[Channel] | None) -> tuple[Channel, Secrets]:
        if kept is None:
            raise _make_not_found(name)
        return kept.value, from_json(Secrets, self._records.decrypt_secret(kept))


def _make_not_found(name: str) -> NotFound:
    hint = "see `dwctl alert channels list`"
    return NotFound("alert.no_such_channel", f"channel {name[:64]!r} not found", hint=hint)
