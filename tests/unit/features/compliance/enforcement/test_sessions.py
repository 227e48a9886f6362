"""Automatic logoff."""

import math

from dwd.base.formats.compliance import CheckId
from dwd.features.compliance.startup import logoff_seconds
from dwd.meta.core.control.commands import CreateApiToken
from dwd.meta.core.control.rows import TokenRole
from dwd.net.middleware.request import Effect, Interface
from tests.support.fakes.meta_nodes import soon
from tests.unit.features.compliance.enforcement.conftest import Clinic, by_jane, by_operator


async def test_idle_session_ends_on_every_node_until_its_operator_signs_in(clinic: Clinic) -> None:
    assert logoff_seconds(clinic) == math.inf
    await clinic.enable()
    assert logoff_seconds(clinic) == 900
    for _ in range(3):
        assert not await clinic.refused(by_operator())
        await clinic.sessions.work()
        clinic.restart()
        clinic.clock.advance(899)
    assert not await clinic.refused(by_operator("Admin/ClusterStatus", effect=Effect.LOOK))
    assert not await clinic.refused(by_operator("Operators/RenewOperator"))
    clinic.clock.advance(1)
    for _ in range(2):
        assert await clinic.refused(by_operator()) == CheckId.LOGOFF
    assert not await clinic.refused(by_operator("Admin/ClusterStatus", effect=Effect.LOOK))
    assert not await clinic.refused(by_operator(door=Interface.RUNBOOK))
    for action in ("Runbooks/ClaimRunbookScript", "Runbooks/ReportRunbookScript"):
        assert not await clinic.refused(by_operator(action))
    assert await clinic.refused(by_operator()) == CheckId.LOGOFF
    assert not await clinic.refused(by_operator(who="operator/other"))
    await clinic.sessions.sign_in("operator/op")
    clinic.restart()
    assert not await clinic.refused(by_operator())


async def test_idle_token_ends_and_its_use_is_seldom_written(clinic: Clinic) -> None:
    await clinic.enable()
    await clinic.grant()
    written = set()
    for _ in range(50):
        assert not await clinic.refused(by_jane(door=Interface.REST))
        await clinic.sessions.work()
        written |= set(clinic.meta.view.records("compliance.session/"))
        clinic.clock.advance(1)
    assert len(written) == 1
    await clinic.set("compliance.logoff", "1m")
    clinic.clock.advance(59)
    assert await clinic.refused(by_jane(door=Interface.REST)) == CheckId.LOGOFF
    assert not await clinic.refused(by_jane())
    assert not await clinic.refused(by_jane(door=Interface.REST, bucket="lobby"))
    assert not await clinic.refused(by_jane(door=Interface.REST, headers={"x-dwd-sign-in": "yes"}))
    assert not await clinic.refused(by_jane(door=Interface.REST))


async def test_single_sign_on_cannot_be_begun_again(clinic: Clinic) -> None:
    await clinic.enable()
    for token in ("used", "unused"):
        fields = {"name": "ann", "role": TokenRole.ADMIN, "user": "", "scopes": (), "digest": bytes(32)}
        command = CreateApiToken(token=token, expires_unix_ms=2**50, created_by="oidc/corp/ann", **fields)
        await clinic.meta.control(command, deadline=soon())
    await clinic.meta.refresh_view(deadline=soon())
    assert not await clinic.refused(by_operator(who="token/used", credential="used"))
    clinic.clock.advance(1_500)
    for token in ("used", "unused"):
        for headers in ({}, {"x-dwd-sign-in": "yes"}):
            request = by_operator(who=f"token/{token}", credential=token, headers=headers)
            assert await clinic.refused(request) == CheckId.LOGOFF
