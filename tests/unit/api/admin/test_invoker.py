"""All in-process callers of the admin API record a refusal alike."""

from dataclasses import replace
from unittest.mock import MagicMock

import pytest

from dwd.api.admin.rpc.invoker import AdminInvoker
from dwd.api.console.rpc.api import Api
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import METHODS
from dwd.api.rest.rpc.table import admin_endpoints
from dwd.base.errors import PermissionDenied
from dwd.features.compliance.enforcement.api.self_test import SelfTestInvoker
from dwd.features.runbooks.api.local_admin import LocalAdmin
from dwd.features.runbooks.core.admin_port import Actor
from dwd.meta.core.control.rows import Role, TokenRole
from dwd.net.middleware.chain import Middleware
from dwd.net.pki.peers import Peer, PeerKind
from tests.support.fakes.features import servicers_of
from tests.support.fakes.rest import CLOCK, rest

METHOD = "Admin/CreateUser"


@pytest.mark.parametrize(("name", "target"), [("eve", "eve"), ("\ud800", "")], ids=["valid", "invalid"])
async def test_refusal_is_recorded_once_with_its_target(
    monkeypatch: pytest.MonkeyPatch, name: str, target: str
) -> None:
    monkeypatch.setitem(METHODS, PREFIX + METHOD, replace(METHODS[PREFIX + METHOD], roles=frozenset({Role.AUDITOR})))
    middleware, servicers, records, fields = Middleware(), servicers_of(), [], {"name": name}
    middleware.observers.append(records.append)
    invoker = AdminInvoker(servicers, middleware)
    peer = Peer(kind=PeerKind.OPERATOR, name="ann", node_id=None, expires_unix_ms=0)
    actor = Actor(name=str(peer), role=Role.ADMIN, person=str(peer))
    for call in (
        Api(invoker, CLOCK).call(peer, Role.ADMIN, METHOD, fields),
        LocalAdmin(MagicMock(), servicers, middleware).call(actor, METHOD, fields),
        SelfTestInvoker(middleware, servicers)(METHOD, fields, carry_out=True),
    ):
        with pytest.raises(PermissionDenied):
            await call
    async with rest(more=admin_endpoints(invoker), middleware=middleware) as api:
        assert (await api.call("POST", "/api/v1/users", fields, token=api.tokens.add(TokenRole.ADMIN))).status == 403
    found = [(one.action, one.role, one.refused, one.code, one.target, "eve" in one.fields) for one in records]
    assert found == [(METHOD, "admin", True, "access.role", target, bool(target))] * 4
