"""Handles the OIDC providers in a configuration file, and the settings that let operators sign in through them."""

from collections.abc import Iterable
from typing import ClassVar

from dwd.api.admin.kinds.fields import wrap_secret
from dwd.api.admin.kinds.handler import Call, Entry, Handler, InvalidField, Names, Reference, Secret, reveal_secret
from dwd.api.admin.kinds.iam import EntityHandler
from dwd.api.admin.rpc.iam import format_seen_provider, require_usable_provider
from dwd.api.admin.single_sign_on import (
    SECRET_CHARACTERS_MAX,
    SingleSignOn,
    check_sign_on,
)
from dwd.base.seen import hash_seen
from dwd.base.validation.second_factors import list_factor_warnings
from dwd.meta.core.control.iam.entities import KEYS, Attributes, Entity
from dwd.objects.iam.oidc import Provider


class ProviderEntry(Entry):
    depends_on: ClassVar = {"authority": ("issuer",), "key_set": ("issuer",)}

    issuer: str
    audiences: Names
    authority: str = ""
    """CA certificates in PEM, if the system's do not cover the provider."""
    key_set: str = ""
    """A JSON Web Key Set. With it, the provider is never contacted."""


class SignOnEntry(Entry):
    """It has the name of its provider. A change signs out those who use it."""

    client_id: str
    rules: Names
    """Each has the form ROLE:CLAIM=PATTERN."""
    scopes: Names = ()
    client_secret: Secret = None
    second_factors: Names = ()
    """The ID token must match one, such as amr=mfa or acr=gold."""


class ProviderHandler(EntityHandler[ProviderEntry]):
    model, entity = ProviderEntry, Entity.PROVIDER
    read_method, removal_method = "Iam/ListOidcProviders", "Iam/DeleteOidcProvider"

    def decode(self, attributes: Attributes) -> ProviderEntry:
        stored = Provider.from_attributes(attributes)
        return ProviderEntry(
            issuer=stored.issuer, audiences=stored.audiences, authority=stored.authority, key_set=stored.keys
        )

    async def plan_put(self, name: str, wanted: ProviderEntry, current: ProviderEntry | None) -> list[Call]:
        """Returns the call that stores the provider. Refuses a change that would end single sign-on through it."""
        self.check_and_reserve_name(name)
        ends_sign_on = current and (wanted.issuer != current.issuer or wanted.key_set)
        if ends_sign_on and name in SingleSignOn(self.context).providers():
            message = f"this change would end single sign-on through {name}"
            raise InvalidField("issuer", message, hint="add a provider with another name, and move sign_on to it")
        await require_usable_provider(
            Provider(issuer=wanted.issuer, audiences=wanted.audiences, authority=wanted.authority, keys=wanted.key_set)
        )
        seen = hash_seen(format_seen_provider(self._attributes.get(name, {})))
        return [Call("Iam/PutOidcProvider", {"name": name, **dict(wanted), "seen_sha256": seen})]


class SignOnHandler(Handler[SignOnEntry]):
    model, read_method = SignOnEntry, "Iam/ListOidcProviders"

    async def read(self) -> dict[str, SignOnEntry]:
        """Returns the single sign-on settings by provider name, including the client secrets."""
        sign_on = SingleSignOn(self.context)
        providers = list(map(sign_on.provider, sign_on.providers()))
        self._seen = {provider.name: hash_seen(provider.settings.format_seen()) for provider in providers}
        return {
            provider.name: SignOnEntry(
                client_id=provider.settings.client_id,
                rules=provider.settings.rules,
                scopes=provider.settings.scopes,
                second_factors=provider.settings.second_factors,
                client_secret=wrap_secret(provider.client_secret),
            )
            for provider in providers
        }

    def list_references(self, name: str, _entry: SignOnEntry) -> Iterable[Reference]:
        return [Reference("", "providers", name)]

    async def plan_put(self, name: str, wanted: SignOnEntry, _current: SignOnEntry | None) -> list[Call]:
        """Validates the settings, and returns the call that enables single sign-on through the provider."""
        check_sign_on(wanted.client_id, list(wanted.rules), list(wanted.scopes), wanted.second_factors)
        self.warnings += [f"sign_on/{name}: {text}" for text in list_factor_warnings(wanted.second_factors)]
        planned = self.planned.get("providers", {}).get(name)
        if planned.key_set if planned else self.view.iam_attributes(Entity.PROVIDER, name).get(KEYS):
            raise InvalidField("", f"provider {name} has fixed keys and is never contacted", hint="remove its key_set")
        secret = reveal_secret(wanted.client_secret)
        if len(secret) > SECRET_CHARACTERS_MAX or not secret.isprintable():
            raise InvalidField("client_secret", "the client secret is invalid", hint="check its file or variable")
        fields = {"name": name, **dict(wanted), "client_secret": secret, "seen_sha256": self._seen.get(name, "")}
        return [Call("Iam/SetSignOn", fields)]

    async def plan_removal(self, name: str, _current: SignOnEntry) -> list[Call]:
        """Returns the call that disables single sign-on through the provider."""
        return [Call("Iam/SetSignOn", {"name": name})]
