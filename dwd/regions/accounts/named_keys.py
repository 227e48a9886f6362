"""Pushes a change of a named encryption key to the other regions at once, and warns of those that did not apply it."""

from dwd.base.errors import DwError, InvariantViolation
from dwd.base.regions import Region
from dwd.meta.client import MetaClient
from dwd.meta.core.control.queries import ListNamedKeys
from dwd.meta.core.control.rows import Standing
from dwd.net.keys.vault import is_in_vault
from dwd.regions.accounts.messages import (
    AskKeyStates,
    KeyState,
    KeyStates,
    OfferAccounts,
    OfferedAccount,
    describe_difference,
)
from dwd.regions.membership.ports import Links
from dwd.runtime.concurrency import map_concurrent

DELIVER_SECONDS = 5.0


async def read_key_states(meta: MetaClient, *, deadline: float) -> KeyStates:
    """Describes this region's named keys. Raises as `MetaClient` does."""
    rows = (await meta.read(ListNamedKeys(), deadline=deadline)).keys
    states = tuple(
        KeyState(name=row.name, enabled=row.standing is Standing.ENABLED, in_vault=is_in_vault(row.sealed_key))
        for row in rows
    )
    return KeyStates(keys=states, shared=True)


async def deliver_key(meta: MetaClient, links: Links, name: str, *, deadline: float) -> list[str]:
    """Sends the state of the encryption key `name` to all other regions that store objects.

    Returns a warning for each region that does not confirm the same state for its own key of that name.
    """
    federation = meta.view.federation()
    if federation is None or federation.own.witness or not federation.peers():
        return []
    await meta.refresh_view(deadline=deadline)
    own = await read_key_states(meta, deadline=deadline)
    if (key := own.find(name)) is None:
        return []

    async def deliver(region: Region) -> str:
        try:
            offer = OfferAccounts(accounts=(OfferedAccount(account=meta.view.find_key_account(name)),))
            await links.ask(region, offer, deadline=deadline)
            remote_states = await links.ask(region, AskKeyStates(), deadline=deadline)
        except InvariantViolation:
            raise
        except DwError as error:
            return (
                f"region {region.name} has not confirmed the state of key {name} ({error.code}): "
                "check `dwctl keyring list` there once it is reachable"
            )
        if (difference := describe_difference(key, remote_states.find(name))) is None:
            return ""
        problem, command = difference
        return f"key {name} {problem} in region {region.name}: run `{command}` there"

    return list(filter(None, await map_concurrent(federation.peers(), deliver)))
