"""Lets operators sign in through an OIDC provider. A sign-in yields an API token that lasts eight hours.

OIDC providers are replicated between regions, but the permission to operate a region must not be. Each region therefore
stores its own sign-on settings for a provider. If any region deletes the provider or changes its issuer, those settings
and the tokens issued under them become invalid.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import field, replace

import structlog

from dwd.api.admin import iam
from dwd.api.admin.context import AdminContext
from dwd.api.admin.tokens import ROLES, get_token_state, list_tokens, revoke_sign_ins, revoke_token
from dwd.base.errors import InvalidArgument, NotFound, PermissionDenied
from dwd.base.frozen import frozen
from dwd.base.json_form import to_json
from dwd.base.seen import ANYTHING, require_seen
from dwd.base.validation.names import NAME_CHARACTERS_MAX
from dwd.meta.core.control.api_tokens import SIGN_ON_RECORDS, SINGLE_SIGN_ON
from dwd.meta.core.control.commands import CreateApiToken
from dwd.meta.core.control.iam.entities import AUTHORITY, ISSUER, KEYS, Entity
from dwd.meta.core.control.records.commands import ABSENT
from dwd.meta.core.control.rows import ApiTokenRow, TokenRole
from dwd.meta.records import Records
from dwd.net.keys.api_tokens import new_api_token
from dwd.objects.iam.claims import explain_missing, read_claim
from dwd.objects.iam.directory import SIGN_ON_NAME, has_directory
from dwd.objects.iam.issuer import matches_claims
from dwd.objects.iam.oidc import Claims, Provider
from dwd.objects.revoked_links import list_sign_ins

SECRET_CHARACTERS_MAX = 4_096
_SECOND_FACTOR = re.compile(r"acr=[^\s*]+|amr=[^\s*+,]+(\+[^\s*+,]+)*")
_PASSWORD_ONLY = frozenset({"amr=pwd", "acr=0"})
SIGNED_IN_SECONDS = 8 * 3_600
TOKENS_PER_PERSON_MAX = 16
RULES_MAX, RULE_CHARACTERS_MAX, SUBJECT_CHARACTERS_MAX = 50, 512, 255
RANKED_ROLES = ("admin", "operator", "backup", "auditor")
_log = structlog.get_logger("dwd.admin")


@frozen
class SignOn:
    """A provider's sign-on settings.

    Each rule has the form ROLE:CLAIM=PATTERN, and grants ROLE if that claim of the ID token matches PATTERN. If several
    rules match, the most privileged role applies.
    """

    issuer: str
    client_id: str
    rules: tuple[str, ...]
    scopes: tuple[str, ...] = ()
    second_factors: tuple[str, ...] = ()
    """If there are any, the ID token must match one: amr=METHOD, amr=METHOD+METHOD (both), or acr=VALUE."""

    def format_seen(self) -> bytes:
        """Returns what an edit states the SHA-256 of."""
        return to_json(self)


@frozen
class SignOnProvider:
    name: str
    settings: SignOn
    provider: Provider
    client_secret: str = field(default="", repr=False, compare=False)


class SingleSignOn:
    def __init__(self, context: AdminContext) -> None:
        self._context = context
        self._records = Records(SIGN_ON_RECORDS, SignOn, meta=context.meta, clock=context.clock)

    def providers(self) -> dict[str, SignOnProvider]:
        """Returns the providers that operators can sign in with, according to the local replica."""
        view, usable = self._context.meta.view, {}
        for record in self._records.read_local(view) if view.topology_or_none() is not None else ():
            attributes, settings = view.iam_attributes(Entity.PROVIDER, record.name), record.value
            if attributes.get(ISSUER) == settings.issuer and not attributes.get(KEYS):
                authority = attributes.get(AUTHORITY, "")
                provider = Provider(issuer=settings.issuer, audiences=(settings.client_id,), authority=authority)
                usable[record.name] = SignOnProvider(name=record.name, settings=settings, provider=provider)
        return usable

    def has_directory_roles(self) -> bool:
        """Returns whether groups of an LDAP directory have operator roles, according to the local replica."""
        view = self._context.meta.view
        return has_directory(view) and any(kept.value.rules for kept in self._records.read_local(view, SIGN_ON_NAME))

    def provider(self, name: str) -> SignOnProvider:
        """Returns a provider with its client secret. The name may be empty if there is only one. Raises NotFound."""
        usable = self.providers()
        if selected := usable.get(name or (next(iter(usable)) if len(usable) == 1 else "")):
            for record in self._records.read_local(self._context.meta.view):
                if record.name == selected.name and record.sealed and record.value == selected.settings:
                    return replace(selected, client_secret=self._open_secret_records().decrypt_secret(record).decode())
            return selected
        hint = f"choose a provider: {', '.join(usable)}" if usable else "an admin can enable it: `dwctl oidc sign-on`"
        raise NotFound("sign_on.no_provider", "single sign-on is not enabled for that provider", hint=hint)

    async def enable(
        self,
        name: str,
        client_id: str,
        rules: list[str],
        scopes: list[str],
        *,
        by: str,
        client_secret: str = "",
        second_factors: Sequence[str] = (),
        seen: str = ANYTHING,
    ) -> None:
        """Enables sign-on through a provider. Raises Conflict, InvalidArgument or NotFound.

        Changing any setting other than the secret signs out the provider's users.
        """
        check_sign_on(client_id, rules, scopes, second_factors)
        if len(client_secret) > SECRET_CHARACTERS_MAX or not client_secret.isprintable():
            raise InvalidArgument("sign_on.arguments", "the client secret is invalid", hint="check the file")
        attributes = (await iam.read_entity(self._context, Entity.PROVIDER, name)).attributes
        if attributes.get(KEYS):
            message = f"provider {name} has fixed keys and is never contacted"
            raise InvalidArgument("sign_on.arguments", message, hint="run `dwctl oidc set NAME --jwks-file=`")
        settings = SignOn(
            issuer=attributes[ISSUER],
            client_id=client_id,
            rules=tuple(rules),
            scopes=tuple(scopes),
            second_factors=tuple(second_factors),
        )
        old = await self._records.find(name)
        revision = old.revision if old else ABSENT
        if old is None or old.value != settings:
            stored = old.value.format_seen() if old and old.value.issuer == settings.issuer else b""
            require_seen(stored, seen, f"single sign-on through {name}")
            await self.disable(name, by=by, expected=revision)
            revision = ABSENT
        records = self._open_secret_records() if client_secret else self._records
        _ = await records.put(name, settings, expected=revision, secret=client_secret.encode())
        await self._context.meta.refresh_view(deadline=self._context.deadline())

    async def disable(self, name: str, *, by: str, expected: int | None = None) -> None:
        """Disables sign-on through a provider and ends the API tokens and links of everyone who used it."""
        _ = await self._records.remove(name, expected=expected)
        rows = await list_sign_ins(self._context.meta, self._context.clock, f"{SINGLE_SIGN_ON}{name}/")
        await revoke_sign_ins(self._context, rows, by=by)

    async def sign_in(self, through: SignOnProvider, claims: Claims) -> tuple[ApiTokenRow, str]:
        """Issues an API token for verified OIDC claims. Returns its record and secret. Raises PermissionDenied."""
        subject, role = str(claims["sub"]), _choose_role(claims, through.settings.rules)
        require_second_factor(claims, through.settings.second_factors)
        if len(subject) > SUBJECT_CHARACTERS_MAX or not subject.isprintable():
            raise PermissionDenied("sign_on.subject", "the provider's subject is too long or not printable")
        person, name = f"{SINGLE_SIGN_ON}{through.name}/{subject}", choose_display_name(claims)
        return await self.issue_token(
            person, name, role, is_current=lambda: self.providers().get(through.name) == through
        )

    async def issue_token(
        self, person: str, name: str, role: TokenRole, *, is_current: Callable[[], bool]
    ) -> tuple[ApiTokenRow, str]:
        """Issues a person's API token. `is_current` tells whether the settings that granted the role still hold."""
        context, issued = self._context, new_api_token()
        existing = sorted(
            (row for row in await self._list_active_tokens() if row.created_by == person), key=lambda r: -r.created
        )
        for row in existing[TOKENS_PER_PERSON_MAX - 1 :]:
            _ = await revoke_token(context, row.token, by=person)
        command = CreateApiToken(
            token=issued.id,
            name=name,
            role=role,
            user="",
            scopes=(),
            digest=issued.digest,
            expires_unix_ms=context.clock.unix_ms() + SIGNED_IN_SECONDS * 1_000,
            created_by=person,
        )
        await context.meta.control(command, deadline=context.deadline())
        await context.meta.refresh_view(deadline=context.deadline())
        if not is_current() or (token := context.meta.view.api_token(issued.id)) is None:
            _ = await revoke_token(context, issued.id, by=person)
            raise PermissionDenied("sign_on.changed", "single sign-on was reconfigured", hint="sign in again")
        _log.info("operator signed in", id=issued.id, role=role.name.lower(), person=person)
        return token, issued.word

    async def withdraw_token(self, token: str, person: str) -> None:
        """Revokes the token of a refused sign-in, so that such tokens do not displace the person's working ones."""
        _ = await revoke_token(self._context, token, by=person)

    def _open_secret_records(self) -> Records[SignOn]:
        context = self._context
        return Records(SIGN_ON_RECORDS, SignOn, meta=context.meta, clock=context.clock, ring=context.keyring())

    async def _list_active_tokens(self) -> list[ApiTokenRow]:
        now_ms = self._context.clock.unix_ms()
        return [row for row in await list_tokens(self._context) if get_token_state(row, now_ms) == "active"]


def list_missing_claims(claims: Claims, rules: tuple[str, ...]) -> list[str]:
    """Returns the names of the claims that the rules refer to, but that have no value in `claims`."""
    return sorted({claim for _, claim, _ in map(_split_rule, rules) if not read_claim(claims, claim)})


def require_second_factor(claims: Claims, accepted: tuple[str, ...]) -> None:
    """Raises PermissionDenied unless the claims match an accepted second factor. Source: RFC 8176."""
    methods, levels = read_claim(claims, "amr"), read_claim(claims, "acr")

    def is_reported(factor: str) -> bool:
        claim, _, value = factor.partition("=")
        return value in levels if claim == "acr" else set(value.split("+")) <= set(methods)

    if accepted and not any(map(is_reported, accepted)):
        reported = f"amr={'+'.join(methods) or '(none)'} and acr={' '.join(levels) or '(none)'}"[:RULE_CHARACTERS_MAX]
        message = f"a second factor is required ({' or '.join(accepted)}), but the provider reported {reported}"
        hint = "sign out at the provider, and sign in again with your second factor"
        raise PermissionDenied("sign_on.second_factor", message, hint=hint, person=choose_display_name(claims))


def _choose_role(claims: Claims, rules: tuple[str, ...]) -> TokenRole:
    """Returns the most privileged role whose rule matches the claims. Raises PermissionDenied if none matches."""
    matched = {role for role, claim, pattern in map(_split_rule, rules) if matches_claims(claims, {claim: [pattern]})}
    if best := next((role for role in RANKED_ROLES if role in matched), None):
        return ROLES[best]
    hint = "ask an admin to compare `dwctl oidc list` with the claims in your ID token"
    reasons = "".join(f"; {explain_missing(claims, name)}" for name in list_missing_claims(claims, rules))
    person = choose_display_name(claims)
    raise PermissionDenied("sign_on.no_role", f"{person} has no operator role{reasons}", hint=hint, person=person)


def choose_display_name(claims: Claims) -> str:
    names = (claims.get(name) for name in ("preferred_username", "email", "sub"))
    return next((name for name in names if isinstance(name, str) and name and name.isprintable()), "?")[
        :NAME_CHARACTERS_MAX
    ]


def _split_rule(rule: str) -> tuple[str, str, str]:
    role, _, condition = rule.partition(":")
    claim, _, pattern = condition.partition("=")
    return role, claim, pattern


def check_sign_on(client_id: str, rules: list[str], scopes: list[str], second_factors: Sequence[str] = ()) -> None:
    for factor in second_factors:
        if not _SECOND_FACTOR.fullmatch(factor) or not factor.isprintable():
            hint = "use a form like amr=mfa, amr=pwd+otp or acr=gold, without wildcards"
            raise InvalidArgument("sign_on.arguments", f"invalid second factor: {factor[:64]!r}", hint=hint)
        if factor in _PASSWORD_ONLY:
            message = f"invalid second factor: a password alone satisfies {factor}"
            raise InvalidArgument("sign_on.arguments", message, hint="require both methods at once, as in amr=pwd+otp")
    texts = [client_id, *rules, *scopes, *second_factors]
    if not rules or len(texts) > RULES_MAX or not all(0 < len(text) <= RULE_CHARACTERS_MAX for text in texts):
        message = f"a client ID and at least one rule are required, with at most {RULES_MAX} values in all"
        raise InvalidArgument("sign_on.arguments", message, hint="pass --client-id and --role")
    for rule in rules:
        if not all(parts := _split_rule(rule)) or parts[0] not in RANKED_ROLES:
            hint = f"use the form ROLE:CLAIM=PATTERN, with one of the roles {', '.join(RANKED_ROLES)}"
            raise InvalidArgument("sign_on.arguments", f"invalid rule: {rule[:64]!r}", hint=hint)
