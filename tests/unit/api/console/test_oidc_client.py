"""The code flow against a provider that can lie. tests/console/test_access_in_chromium.py uses a real one."""

import base64
import json
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from yarl import URL

from dwd.api.admin import single_sign_on
from dwd.api.admin.single_sign_on import SignOn, SignOnProvider
from dwd.api.console.oidc_client import OidcClient, _describe_error
from dwd.base.errors import PermissionDenied, Unauthenticated, Unavailable
from dwd.objects.iam import oidc
from tests.support.fakes.iam import Provider
from tests.support.fakes.meta_nodes import CLOCK


class SigningIn(Provider):
    """Source: OpenID Connect Core 1.0, section 3.1. `changes` go into the ID token."""

    status, is_strict = 200, False
    secret, methods, user_info = "", None, None

    async def serve(self, request: web.Request) -> web.Response:
        if request.path == "/userinfo" and request.headers["Authorization"] == "Bearer access":
            return web.json_response(self.user_info)
        if request.path == "/device":
            return web.json_response({"device_code": "d", "user_code": "u", "verification_url": "there"})
        if request.path == "/token":
            self.credentials = (await request.post()).get("client_secret"), request.headers.get("Authorization")
            return web.json_response(
                {"id_token": self.token(**self.changes), "access_token": "access"}, status=self.status
            )
        endpoints = {"authorization_endpoint": "/auth", "token_endpoint": "/token", "jwks_uri": "/keys"}
        endpoints |= {"userinfo_endpoint": "/userinfo", "device_authorization_endpoint": "/device"}
        document = {name: self.issuer + path for name, path in endpoints.items()}
        document["token_endpoint_auth_methods_supported"] = self.methods
        return web.json_response({"issuer": self.issuer, "keys": [self.public], **document})

    async def sign_in(self, *, cookie: str = "verifier", answer: Any = None, **changes: Any) -> oidc.Claims:
        settings = SignOn(issuer=self.issuer, client_id="dwd", rules=("admin:groups=storage",))
        self.through = through = SignOnProvider(
            name="p",
            client_secret=self.secret,
            settings=settings,
            provider=oidc.Provider(issuer=self.issuer, audiences=("dwd",)),
        )
        client = OidcClient(CLOCK, lambda: self.is_strict)
        asked = URL(await client.authorization_url(through, "verifier", "back")).query
        assert ("max_age" in asked, "verifier" in asked.values()) == (self.is_strict, False)
        self.changes = {"nonce": asked["nonce"], **changes}
        claims, _ = await client.redeem_for_token(
            through, cookie, "back", {"state": asked["state"], "code": "c", **(answer or {})}
        )
        return claims


@pytest.fixture
async def provider() -> AsyncIterator[SigningIn]:
    made, application = SigningIn(), web.Application()
    application.router.add_route("*", "/{path:.*}", made.serve)
    async with TestServer(application) as server:
        made.issuer = f"http://127.0.0.1:{server.port}"
        yield made


async def test_sign_in_holds_only_for_its_own_browser_provider_and_client(provider: SigningIn) -> None:
    assert (await provider.sign_in())["sub"] == "app:etl"
    for wrong, why in (
        ({"cookie": ""}, "not started in this browser"),
        ({"cookie": "another"}, "not started in this browser"),
        ({"answer": {"iss": "https://other.example"}}, "another provider"),
        ({"nonce": "old"}, "another sign-in"),
        ({"aud": "other"}, "invalid"),
        ({"aud": ["dwd", "other"], "azp": "other"}, "another client"),
        ({"exp": 1}, "expired"),
    ):
        with pytest.raises(Unauthenticated, match=why):
            await provider.sign_in(**wrong)
    provider.status = 502
    with pytest.raises(Unavailable, match="status 502"):
        await provider.sign_in()


async def test_framework_requires_a_new_authentication(provider: SigningIn) -> None:
    provider.is_strict, now = True, CLOCK.unix_ms() // 1_000
    await provider.sign_in(auth_time=now)
    for auth_time in (None, now - 3_600, "now"):
        with pytest.raises(Unauthenticated, match="no recent auth_time"):
            await provider.sign_in(auth_time=auth_time)


def test_highest_role_wins_and_an_unverified_email_gets_none() -> None:
    rules = ("auditor:groups=staff", "admin:email=*@example.com")
    claims = {"sub": "s", "groups": ["staff"], "email": "a@example.com"}
    assert single_sign_on._choose_role({**claims, "email_verified": True}, rules).name == "ADMIN"
    assert single_sign_on._choose_role(claims, rules).name == "AUDITOR"
    with pytest.raises(PermissionDenied):
        single_sign_on._choose_role({**claims, "groups": []}, rules)


async def test_secret_is_sent_as_the_provider_asks_and_never_shown(provider: SigningIn) -> None:
    provider.secret = "a+b"
    await provider.sign_in()
    assert provider.credentials == (None, "Basic " + base64.b64encode(b"dwd:a%2Bb").decode())
    provider.methods = ["client_secret_post"]
    await provider.sign_in()
    assert provider.credentials == ("a+b", None)
    assert (await OidcClient(CLOCK, bool).begin_device_flow(provider.through, "v"))["verification_uri"] == "there"
    refusal = {"error": "invalid_client", "error_description": "a+b\nis old"}
    assert _describe_error(provider.through, refusal) == "invalid_client: *** is old"


async def test_userinfo_adds_claims_of_the_same_person_but_verifies_no_other_address(provider: SigningIn) -> None:
    provider.user_info = {"sub": "app:etl", "groups": ["storage"], "email_verified": True}
    claims = await provider.sign_in(email="a@example.com", _claim_names={"roles": "src1"})
    assert claims["groups"] == ["storage"]
    with pytest.raises(PermissionDenied, match=r"is not verified.*left out the claim roles.*no claim team"):
        single_sign_on._choose_role(claims, ("admin:email=*", "admin:roles=*", "admin:team=*"))
    provider.user_info["sub"] = "other"
    with pytest.raises(Unauthenticated, match="another person"):
        await provider.sign_in()


async def test_levels_are_requested_and_userinfo_proves_nothing(provider) -> None:
    provider.user_info = {"sub": "app:etl", "groups": ["storage"], "amr": ["mfa"], "acr": "2"}
    await provider.sign_in()
    factors = ("amr=mfa", "acr=2", "acr=urn:okta:loa:2fa:any")
    through = replace(provider.through, settings=replace(provider.through.settings, second_factors=factors))
    client = OidcClient(CLOCK, lambda: False)
    assert URL(await client.authorization_url(through, "v", "back")).query["acr_values"] == "2 urn:okta:loa:2fa:any"
    claims = await client.poll_device_flow(through, "v", "d")
    assert (claims["groups"], claims["amr"], claims["acr"]) == (["storage"], None, None)


async def test_claims_are_requested_only_from_providers_that_take_the_parameter(provider, monkeypatch) -> None:
    await provider.sign_in(groups=["storage"])
    through = replace(provider.through, settings=replace(provider.through.settings, second_factors=("amr=mfa",)))

    async def list_requested(through, *, recent):
        query = URL(await OidcClient(CLOCK, lambda: recent).authorization_url(through, "v", "back")).query
        return sorted(json.loads(query["claims"])["id_token"]) if "claims" in query else None

    assert await list_requested(through, recent=True) is None
    monkeypatch.setattr("dwd.api.console.oidc_client.GOOGLE", provider.issuer)
    assert await list_requested(through, recent=True) == ["amr", "auth_time"]
    assert await list_requested(through, recent=False) == ["amr"]
    assert await list_requested(provider.through, recent=False) is None
