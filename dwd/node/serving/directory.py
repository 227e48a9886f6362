"""Connects STS and the console to the LDAP feature, which is imported at the first sign-in."""

from typing import TYPE_CHECKING

from dwd.base.errors import InvalidArgument
from dwd.features.context import FeatureContext
from dwd.meta.core.control.rows import ApiTokenRow
from dwd.objects.iam.directory import Person, has_directory
from dwd.objects.iam.issuer import SessionIssuer
from dwd.objects.iam.sessions import Issued, SessionRequest

if TYPE_CHECKING:
    from dwd.features.ldap.sign_in import LdapSignIn


class LazyDirectory:
    """Implements `dwd.objects.iam.directory.Directory`."""

    def __init__(self, context: FeatureContext) -> None:
        self._context = context

    def is_configured(self) -> bool:
        view = self._context.meta.view
        return view.topology_or_none() is not None and has_directory(view)

    async def authenticate(self, name: str, password: str, address: str) -> Person:
        return await (await self._load()).authenticate(name, password, address)

    async def issue_session(self, person: Person, request: SessionRequest | None = None) -> Issued:
        issuer = SessionIssuer(self._context.meta, self._context.keyring(), self._context.clock)
        return await issuer.issue_for_person(person, request or SessionRequest())

    async def issue_operator_token(self, person: Person) -> tuple[ApiTokenRow, str]:
        return await (await self._load()).issue_operator_token(person)

    async def _load(self) -> LdapSignIn:
        if not self.is_configured():
            raise InvalidArgument("ldap.not_configured", "no directory is configured", hint="see `dwctl help ldap`")
        sign_in: LdapSignIn = await self._context.build("dwd.features.ldap.sign_in:get_sign_in")
        return sign_in
