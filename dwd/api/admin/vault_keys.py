"""Wraps (encrypts) the cluster's named encryption keys with HashiCorp Vault, and updates their Vault settings."""

import re
from dataclasses import replace

from yarl import URL

from dwd.api.admin.context import AdminContext
from dwd.base.errors import Conflict, InvalidArgument, Unavailable
from dwd.base.json_form import to_json
from dwd.base.units import DAY_SECONDS, KIB, format_time_left
from dwd.meta.core.control.commands import CreateNamedKey, RewrapBoxes
from dwd.meta.core.control.rows import BoxChange, BoxKind, NamedKeyRow
from dwd.net.http.egress import is_secure
from dwd.net.http.tls import require_certificates
from dwd.net.keys import vault
from dwd.net.keys.data_keys import NAMED_PURPOSE, OpenedKeys, new_key
from dwd.objects.vault.logins import SharedLogins

CACHE_SECONDS_MIN, CACHE_SECONDS_DEFAULT, CACHE_SECONDS_MAX = 5, 300, DAY_SECONDS
AUTHORITY_CHARACTERS_MAX = 32 * KIB
_SEGMENT = r"[\w][\w.@-]{0,127}"
_PATH = re.compile(rf"{_SEGMENT}(/{_SEGMENT}){{0,7}}", re.ASCII)
_WORD = re.compile(r"[!-~]{1,4096}")


async def put_vault_key(context: AdminContext, name: str, transit: vault.Transit, cache_seconds: int) -> None:
    """Creates a named key that Vault wraps, or rewraps an existing key. Raises InvalidArgument or Conflict."""
    check_transit(transit, cache_seconds := cache_seconds or CACHE_SECONDS_DEFAULT)
    await context.meta.refresh_view(deadline=context.deadline())
    row = context.meta.view.named_key(name)
    logins = SharedLogins(context.meta, context.keyring(), context.clock)
    try:
        if transit.role_id:
            await logins.log_in(transit)
        key = new_key() if row is None else await _unwrap_existing_key(context, row, transit, logins.get_token)
        wrapped = await vault.wrap(transit, key, cache_seconds=cache_seconds, tokens=logins.get_token)
    except Unavailable as error:  # a client would repeat the call
        hint = "check the address and the credentials, whose policy must allow encrypt and decrypt"
        raise InvalidArgument("vault.unusable", error.message, hint=hint) from None
    box = OpenedKeys(context.keyring(), purpose=NAMED_PURPOSE).encrypt_key(name, to_json(wrapped))
    if row is None:
        _ = await context.meta.control(CreateNamedKey(name=name, sealed_key=box), deadline=context.deadline())
        return
    change = BoxChange(kind=BoxKind.NAMED_KEY, name=name, old=row.sealed_key, new=box)
    if not (await context.meta.control(RewrapBoxes(boxes=(change,)), deadline=context.deadline())).count:
        raise Conflict("vault.key_changed", f"named key {name} was changed meanwhile", hint="run the command again")


async def describe_expiry(transit: vault.Transit) -> str:
    """Renews the operator's Vault token. Returns a warning if it may expire despite renewals, and otherwise ""."""
    if transit.role_id:
        return ""
    try:
        lease = await vault.renew_token(transit, transit.secret)
    except Unavailable:
        return "the token cannot be looked up, so it may expire without notice: give it Vault's policy `default`"
    if lease.is_final:
        return f"the token expires in {format_time_left(lease.seconds)}: use a periodic token or an AppRole"
    is_limited = lease.seconds and not lease.is_periodic
    return "the token expires at its maximum TTL, unless its role makes it periodic" if is_limited else ""


async def _unwrap_existing_key(
    context: AdminContext, row: NamedKeyRow, transit: vault.Transit, tokens: vault.TokenSource
) -> bytes:
    """Returns the key's plaintext. It tries the new Vault settings first, as the old credentials may have expired."""
    if not vault.is_in_vault(row.sealed_key):
        return context.keyring().for_purpose(NAMED_PURPOSE).open(row.sealed_key, context=row.name.encode())
    old = vault.open_vault_key(context.keyring(), row.name, row.sealed_key)
    try:
        return await vault.unwrap(replace(old, transit=transit), tokens)
    except Unavailable as error:
        try:
            return await vault.unwrap(old, tokens)
        except Unavailable:
            raise error from None


def check_transit(transit: vault.Transit, cache_seconds: int) -> None:
    def require(holds: object, message: str, hint: str) -> None:
        if not holds:
            raise InvalidArgument("vault.arguments", message, hint=hint)

    is_origin = is_secure(transit.address) and str(URL(transit.address).origin()) == str(URL(transit.address))
    require(is_origin, "the address of Vault must be an HTTPS origin", "use the form https://vault.example.com:8200")
    paths = transit.mount, transit.key, transit.namespace or "root"
    require(all(map(_PATH.fullmatch, paths)), "invalid transit key or namespace", "use the form MOUNT/NAME")
    require(_PATH.fullmatch(transit.auth_mount), "invalid mount of AppRole", "see `vault auth list`")
    require(transit.role_id or transit.auth_mount == vault.AUTH_MOUNT, "a token needs no mount", "pass --role-id")
    words = transit.secret, transit.role_id or "none"
    require(all(map(_WORD.fullmatch, words)), "the token or secret ID is missing or invalid", "check the file")
    require(len(transit.authority) <= AUTHORITY_CHARACTERS_MAX, "the CA file is too large", "pass only Vault's CA")
    is_in_range = CACHE_SECONDS_MIN <= cache_seconds <= CACHE_SECONDS_MAX
    require(is_in_range, f"a key can be cached from {CACHE_SECONDS_MIN} s to one day", "choose a time in that range")
    require_certificates(transit.authority, "vault.arguments")
