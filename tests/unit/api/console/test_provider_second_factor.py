"""Single sign-on that requires the provider to report a second factor."""

from pathlib import Path

import pytest

from dwd.api.admin import iam
from dwd.api.admin.single_sign_on import SingleSignOn, check_sign_on
from dwd.base.errors import InvalidArgument, PermissionDenied
from dwd.base.validation.second_factors import ensures_second_factor
from dwd.meta.core.control.iam.entities import ISSUER, Entity
from tests.support.fakes.iam import admin_context
from tests.support.fakes.object_node import object_node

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
        await iam.create_entity(context, Entity.PROVIDER, "corp", {ISSUER: "https://localhost"})
        await sign_on.enable("corp", "dwd", ["admin:sub=ann"], [], by="op", second_factors=FACTORS)
        for claims in ACCEPTED:
            await sign_on.sign_in(sign_on.provider("corp"), {"sub": "ann", **claims})
        for claims in REFUSED:
            with pytest.raises(PermissionDenied, match="the provider reported amr="):
                await sign_on.sign_in(sign_on.provider("corp"), {"sub": "ann", **claims})


@pytest.mark.parametrize(
    "factor", ["mfa", "amr=", "amr=*", "amr=pwd+", "amr=pwd,otp", "acr=a b", "groups=x", "amr=pwd", "acr=0"]
)
def test_malformed_second_factor_is_refused(factor: str) -> None:
    with pytest.raises(InvalidArgument, match="invalid second factor"):
        check_sign_on("dwd", ["admin:sub=ann"], [], [factor])


@pytest.mark.parametrize("weak", ["acr=1", "acr=urn:okta:loa:1fa:any", "amr=pwd+pwd"])
def test_one_alternative_that_a_password_meets_voids_the_second_factor(weak) -> None:
    strong = ["amr=pwd+otp", "acr=10", "acr=urn:okta:loa:2fa:any"]
    assert ensures_second_factor(strong)
    assert not ensures_second_factor([*strong, weak])
