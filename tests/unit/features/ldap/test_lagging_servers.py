"""Domain controllers date each change by when they heard of it."""

from unittest.mock import AsyncMock, Mock
from uuid import UUID

import pytest

from dwd.base.errors import Unavailable
from dwd.base.units import DAY_MS
from dwd.features.ldap import sync
from dwd.features.ldap.accounts import Account
from dwd.features.ldap.settings import LdapSettings
from dwd.features.ldap.store import LdapConfig
from dwd.meta.core.control.iam.entities import LDAP_SUSPENDED

USER = f"ldap-{UUID(int=1)}"
SETTINGS = LdapSettings(servers=("dc1", "dc2"), bind_dn="dwd", user_base="dc=corp", policies=("readonly:cn=staff",))
CONFIG = LdapConfig(settings=SETTINGS, password="")


def copy(second, refusal=""):
    return Account(user=USER, dn="cn=ann", login="ann", changed=f"1970010200000{second}", refusal=refusal)


@pytest.fixture
def has_access(monkeypatch):
    """Runs a check against the servers that are given a copy. The others are down."""
    attributes, context, row = {}, Mock(), Mock()
    row.name = USER
    context.meta.view.iam_attributes = lambda *_: {name: value for name, value in attributes.items() if value}
    context.meta.read = AsyncMock(return_value=Mock(users=[row], more=False))

    async def commit(_self, planned):
        attributes.update(planned.get(USER, {}))

    monkeypatch.setattr(sync.SyncPass, "_commit", commit)
    monkeypatch.setattr(sync, "list_sign_ins", AsyncMock(return_value=[]))
    monkeypatch.setattr(sync, "DirectoryReader", Mock())
    monkeypatch.setattr(sync.SyncPass, "_read_groups", AsyncMock(return_value={}))
    monkeypatch.setattr("dwd.features.ldap.rights.plan_login", lambda *_: {})

    async def check(days=0, **copies):
        async def run(config, lookup):
            if not (up := [server for server in config.settings.servers if server in copies]):
                raise Unavailable("ldap.unavailable", "down")
            reader = Mock(config=config, find_by_user=lambda _: {USER: copies[up[0]]})
            reader.find_memberships.return_value = reader.resolve_mapped.return_value = {"cn=staff"}
            return lookup(reader)

        context.clock = Mock(unix_ms=lambda: (1 + days) * DAY_MS, monotonic=lambda: 0)
        await sync.SyncPass(context, Mock(run=run), CONFIG).run()
        return not attributes.get(LDAP_SUSPENDED)

    return check


async def test_account_returns_once_the_lagging_server_has_caught_up(has_access):
    assert not await has_access(dc2=copy(3, "disabled"))
    assert not await has_access(dc1=copy(2))
    assert not await has_access(dc1=copy(2), dc2=copy(3, "disabled"))
    assert await has_access(dc1=copy(2), dc2=copy(4))
    assert not await has_access(dc1=copy(5, "disabled"))
    assert not await has_access(dc2=copy(4))


async def test_account_returns_after_a_day_if_all_servers_agree(has_access):
    assert not await has_access(dc2=copy(3, "disabled"))
    assert not await has_access(dc1=copy(2), dc2=copy(2))
    assert not await has_access(days=2, dc1=copy(2))
    assert await has_access(days=2, dc1=copy(2), dc2=copy(2))
