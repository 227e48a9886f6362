"""Single sign-on that requires the provider to report a second factor."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from yarl import URL

from dwd.api.admin import iam
from dwd.api.admin.single_sign_on import SingleSignOn, check_sign_on
from dwd.api.console.oidc_client import OidcClient
from dwd.base.errors import InvalidArgument, PermissionDenied, SafetyRefused
from dwd.features.upgrade.rollback_guard import RollbackGuard
from dwd.meta.core.control.iam.entities import ISSUER, Entity
from tests.support.fakes.iam import admin_context
from tests.support.fakes.meta_nodes import CLOCK
from tests.support.fakes.object_node import object_node
from tests.unit.api.console.test_oidc_client import provider as provider  # noqa: PLC0414 - a fixture

FACTORS = ("amr=mfa", "amr=pwd+otp", "acr=2", "acr=urn:okta:loa:2fa:any")
ACCEPTED = (
    {"amr": ["pwd", "mfa"]},
    {"amr": "mfa"},
    {"amr": ["otp", "pwd"], "acr": "1"},
    {"acr": "2"},
    {"acr": 2},
    {"acr": "urn:okta:loa:2fa:any"},
)
REFUSED = ({}, {"amr": ["pwd"], "acr": "1"}, {"amr": ["otp"]}, {"amr": "no-mfa"}, {"amr": {"mfa": 0}}, {"acr": "mfa"})


async def test_sign_in_needs_one_of_the_second_factors(tmp_path: Path) -> None:
    async with object_node(tmp_path) as node:
        sign_on = SingleSignOn(context := admin_context(node))
        await iam.put_entity(context, Entity.PROVIDER, "corp", {ISSUER: "https://localhost"})
        await sign_on.enable("corp", "dwd", ["admin:sub=ann"], [], by="op", second_factors=FACTORS)
        for claims in ACCEPTED:
            await sign_on.sign_in(sign_on.provider("corp"), {"sub": "ann", **claims})
        for claims in REFUSED:
            with pytest.raises(PermissionDenied, match="the provider reported amr="):
                await sign_on.sign_in(sign_on.provider("corp"), {"sub": "ann", **claims})
        with pytest.raises(SafetyRefused, match="second factor from corp"):
            await RollbackGuard(AsyncMock(), context).way_back(20)


async def test_levels_are_requested_and_userinfo_proves_nothing(provider) -> None:
    provider.user_info = {"sub": "app:etl", "groups": ["storage"], "amr": ["mfa"], "acr": "2"}
    await provider.sign_in()
    through = replace(provider.through, settings=replace(provider.through.settings, second_factors=FACTORS))
    client = OidcClient(CLOCK, lambda: False)
    assert URL(await client.authorization_url(through, "v", "back")).query["acr_values"] == "2 urn:okta:loa:2fa:any"
    claims = await client.poll_device_flow(through, "v", "d")
    assert (claims["groups"], claims["amr"], claims["acr"]) == (["storage"], None, None)


@pytest.mark.parametrize("factor", ["mfa", "amr=", "amr=*", "amr=pwd+", "amr=pwd,otp", "acr=a b", "groups=x"])
def test_malformed_second_factor_is_refused(factor: str) -> None:
    with pytest.raises(InvalidArgument, match="invalid second factor"):
        check_sign_on("dwd", ["admin:sub=ann"], [], [factor])
