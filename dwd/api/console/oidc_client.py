"""A stateless OIDC client that authenticates operators with PKCE.

Each sign-in has one random `verifier`, which is kept in a browser cookie or in dwctl. The OIDC state and nonce, and the
PKCE challenge, are all derived from the verifier.

Source: OpenID Connect Core 1.0, sections 3.1, 5.3 and 9; RFC 7636; RFC 8628; RFC 9700.
"""

import base64
import hashlib
import hmac
import json
from collections.abc import Callable, Mapping
from http import HTTPStatus
from typing import Any
from urllib.parse import quote_plus, urlencode

import structlog
from yarl import URL

from dwd.api.admin.single_sign_on import SignOnProvider, list_missing_claims
from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unauthenticated, Unavailable
from dwd.net.http.egress import is_secure
from dwd.objects.iam import oidc
from dwd.objects.iam.claims import EMAIL_CLAIMS, read_claim

SCOPES = ("openid", "profile", "email")
DEVICE_GRANT = "urn:ietf:params:oauth:grant-type:device_code"
WAITING = frozenset({"authorization_pending", "slow_down"})
RECENT_SECONDS = 120
"""How recently the user must have authenticated at the provider.

The limit applies only if a compliance framework requires automatic logoff.
"""
GOOGLE = "https://accounts.google.com"
"""This issuer sends `amr` and `auth_time` only on request, whatever its discovery document says."""
DISCOVERY_SECONDS = 60.0
AGAIN = "sign in again"
_log = structlog.get_logger("dwd.admin")


class OidcClient:
    """Runs the OIDC flows. Methods raise Unavailable for an unusable provider, and Unauthenticated for a refusal."""

    def __init__(self, clock: Clock, must_be_recent: Callable[[], bool]) -> None:
        self._clock, self._must_be_recent = clock, must_be_recent
        self._verifier = oidc.TokenVerifier(clock)
        self._discovered: tuple[oidc.Provider, float, Mapping[str, Any]] | None = None

    async def authorization_url(self, through: SignOnProvider, verifier: str, redirect_uri: str) -> str:
        query = await self._build_parameters(through, verifier) | {
            "response_type": "code",
            "redirect_uri": redirect_uri,
            "state": _hash_verifier(verifier, "state"),
            "nonce": _hash_verifier(verifier, "nonce"),
        }
        return str(URL(await self._find_endpoint(through, "authorization_endpoint")).update_query(query))

    async def redeem_for_token(
        self, through: SignOnProvider, verifier: str, redirect_uri: str, answer: Mapping[str, str]
    ) -> tuple[oidc.Claims, str]:
        """Exchanges an authorization code for verified claims and the ID token.

        `answer` is the query of the provider's redirect.
        """
        if not verifier or not _equals_in_constant_time(answer.get("state"), _hash_verifier(verifier, "state")):
            raise _make_refusal("this sign-in was not started in this browser, or took too long")
        if answer.get("iss", through.provider.issuer) != through.provider.issuer:
            raise _make_refusal("the response comes from another provider")
        if "code" not in answer:
            raise _make_refusal(f"the provider refused the sign-in: {_describe_error(through, answer)}")
        grant = {"grant_type": "authorization_code", "code": answer["code"], "redirect_uri": redirect_uri}
        tokens = await self._fetch_tokens(through, verifier, grant)
        claims = await self._verify_claims(through, tokens)
        if not _equals_in_constant_time(claims.get("nonce"), _hash_verifier(verifier, "nonce")):
            raise _make_refusal("the ID token belongs to another sign-in")
        return claims, tokens["id_token"]

    async def begin_device_flow(self, through: SignOnProvider, verifier: str) -> Mapping[str, Any]:
        """Returns the provider's device authorization response."""
        url = await self._find_endpoint(through, "device_authorization_endpoint")
        status, answer = await self._post(through, url, await self._build_parameters(through, verifier))
        answer = {"verification_uri": answer.get("verification_url"), **answer}  # Google's name for it
        texts = [answer.get(name) for name in ("device_code", "user_code", "verification_uri")]
        if status != HTTPStatus.OK or not all(isinstance(text, str) and text for text in texts):
            raise _make_provider_error(through, f"it refused the device flow: {_describe_error(through, answer)}")
        return answer

    async def poll_device_flow(self, through: SignOnProvider, verifier: str, device_code: str) -> oidc.Claims | str:
        """Polls the device flow. Returns the claims, or one of WAITING until the user has signed in."""
        tokens = await self._fetch_tokens(through, verifier, {"grant_type": DEVICE_GRANT, "device_code": device_code})
        return error if (error := str(tokens.get("error"))) in WAITING else await self._verify_claims(through, tokens)

    async def _build_parameters(self, through: SignOnProvider, verifier: str) -> dict[str, str]:
        levels = [rule.removeprefix("acr=") for rule in through.settings.second_factors if rule.startswith("acr=")]
        return {
            **({"acr_values": " ".join(levels)} if levels else {}),
            "client_id": through.settings.client_id,
            "scope": " ".join(dict.fromkeys((*SCOPES, *through.settings.scopes))),
            "code_challenge": _hash_verifier(verifier),
            "code_challenge_method": "S256",
            **({"max_age": "0"} if self._must_be_recent() else {}),
            **await self._request_claims(through),
        }

    async def _request_claims(self, through: SignOnProvider) -> dict[str, str]:
        """Asks for the claims that the sign-in depends on, if the provider takes such requests (OIDC Core 5.5)."""
        names = ["auth_time"] if self._must_be_recent() else []
        if any(rule.startswith("amr=") for rule in through.settings.second_factors):
            names.append("amr")
        is_announced = (await self._fetch_discovery(through)).get("claims_parameter_supported") is True
        if not names or not (is_announced or through.provider.issuer == GOOGLE):
            return {}
        return {"claims": json.dumps({"id_token": {name: {"essential": True} for name in names}})}

    async def _fetch_tokens(
        self, through: SignOnProvider, verifier: str, grant: Mapping[str, str]
    ) -> Mapping[str, Any]:
        form = {**grant, "client_id": through.settings.client_id, "code_verifier": verifier}
        status, answer = await self._post(through, await self._find_endpoint(through, "token_endpoint"), form)
        if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            raise _make_provider_error(through, f"it returned status {status}")
        return answer

    async def _verify_claims(self, through: SignOnProvider, tokens: Mapping[str, Any]) -> oidc.Claims:
        if not isinstance(token := tokens.get("id_token"), str):
            raise _make_refusal(f"the provider issued no ID token: {_describe_error(through, tokens)}")
        try:
            claims = await self._verifier.verify(through.provider, token)
        except Unavailable:
            raise
        except DwError as error:
            raise _make_refusal(error.message.replace("The web identity token", "the ID token").rstrip(".")) from None
        if claims.get("azp", through.settings.client_id) != through.settings.client_id:
            raise _make_refusal("the ID token was issued to another client")
        proved_at, oldest = claims.get("auth_time"), self._clock.unix_ms() / 1_000 - RECENT_SECONDS
        if self._must_be_recent() and not (isinstance(proved_at, int | float) and proved_at >= oldest):
            message = "a compliance framework requires a new authentication, but the ID token has no recent auth_time"
            raise Unauthenticated("sign_on.not_recent", message, hint=f"sign out at the provider, and {AGAIN}")
        if list_missing_claims(claims, through.settings.rules):
            return await self._add_user_info(through, claims, tokens.get("access_token"))
        return claims

    async def _add_user_info(self, through: SignOnProvider, claims: oidc.Claims, access_token: object) -> oidc.Claims:
        """Queries the provider's userinfo endpoint, and adds the claims that the ID token lacks.

        The email address and its verified flag are always taken together, from either the token or the endpoint. If the
        endpoint fails, the sign-in continues without the extra claims. That is safe because claims can only add rights.
        """
        url = (await self._fetch_discovery(through)).get("userinfo_endpoint")
        if not isinstance(url, str) or not isinstance(access_token, str):
            return claims
        try:
            _, user_info = await oidc.call_provider(through.provider, url, authorization=f"Bearer {access_token}")
        except Unavailable as error:
            _log.warning(
                "cannot read userinfo",
                provider=through.name,
                error=error.fields["why"],
                hint="check the provider in `dwctl oidc list`",
            )
            return claims
        if user_info.get("sub") != claims["sub"]:
            raise _make_refusal("the provider's userinfo describes another person")
        source = claims if read_claim(claims, "email") or "email" not in user_info else user_info
        merged = {name: value for name, value in {**user_info, **claims}.items() if name not in EMAIL_CLAIMS}
        of_this_sign_in = ("nonce", "amr", "acr") if through.settings.second_factors else ("nonce",)
        merged |= {name: claims.get(name) for name in of_this_sign_in}
        return merged | {name: source[name] for name in EMAIL_CLAIMS if name in source}

    async def _fetch_discovery(self, through: SignOnProvider) -> Mapping[str, Any]:
        cached, now = self._discovered, self._clock.monotonic()
        if cached is None or cached[0] != through.provider or now - cached[1] > DISCOVERY_SECONDS:
            try:
                cached = self._discovered = (
                    through.provider,
                    now,
                    await oidc.fetch_provider_configuration(through.provider),
                )
            except Unavailable as error:
                raise _make_provider_error(through, str(error.fields["why"])) from None
        return cached[2]

    async def _find_endpoint(self, through: SignOnProvider, name: str) -> str:
        if not isinstance(url := (await self._fetch_discovery(through)).get(name), str) or not is_secure(url):
            raise _make_provider_error(through, f"it has no {name} with HTTPS")
        return url

    async def _post(self, through: SignOnProvider, url: str, form: Mapping[str, str]) -> tuple[int, Mapping[str, Any]]:
        authorization = ""
        if secret := through.client_secret:
            methods = (await self._fetch_discovery(through)).get("token_endpoint_auth_methods_supported")
            if isinstance(methods, list) and "client_secret_post" in methods:
                form = {**form, "client_secret": secret}
            else:
                pair = f"{quote_plus(through.settings.client_id)}:{quote_plus(secret)}"
                authorization = f"Basic {base64.b64encode(pair.encode()).decode()}"
        try:
            return await oidc.call_provider(
                through.provider, url, urlencode(form, errors="replace").encode(), authorization
            )
        except Unavailable as error:
            raise _make_provider_error(through, str(error.fields["why"])) from None


def _hash_verifier(verifier: str, label: str = "") -> str:
    """Hashes the verifier into a state or nonce. Without a label, the result is the PKCE challenge."""
    digest = hashlib.sha256(f"{label}{verifier}".encode(errors="replace")).digest()
    return base64.urlsafe_b64encode(digest).decode().rstrip("=")


def _equals_in_constant_time(given: object, expected: str) -> bool:
    return isinstance(given, str) and hmac.compare_digest(given.encode(errors="replace"), expected.encode())


def _describe_error(through: SignOnProvider, answer: Mapping[str, Any]) -> str:
    text = ": ".join(str(answer[name]) for name in ("error", "error_description") if answer.get(name))
    if through.client_secret:
        text = text.replace(through.client_secret, "***")
    return "".join(letter if letter.isprintable() else " " for letter in text[:400]) or "no reason given"


def _make_refusal(why: str) -> Unauthenticated:
    return Unauthenticated("sign_on.refused", why, hint=AGAIN)


def _make_provider_error(through: SignOnProvider, why: str) -> Unavailable:
    hint = "try again later, or use a certificate and `dwctl console`"
    return Unavailable("sign_on.provider", f"cannot use the provider {through.name}: {why}", hint=hint)
