"""Interprets a person's directory entry.

A lockout after wrong passwords does not count as disabled. Otherwise anybody could stop a person's keys by guessing.
"""

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from uuid import UUID

from dwd.base.frozen import frozen
from dwd.base.units import DAY_MS
from dwd.meta.core.control.iam.entities import LDAP_USER_PREFIX

Values = Mapping[str, Sequence[bytes]]
"""The attributes of an entry, by lowercase name."""
LDAP_ATTRIBUTES = (
    *("entryUUID", "uid", "modifyTimestamp"),
    *("pwdAccountLockedTime", "pwdEndTime", "nsAccountLock", "shadowExpire", "krbPrincipalExpiration"),
    *("pwdStartTime", "suspended", "ak-active"),
)
AD_ATTRIBUTES = ("objectGUID", "objectSid", "primaryGroupID", "whenChanged", "userAccountControl", "accountExpires")
AD_STATE_ATTRIBUTES = ("accountExpires", "userAccountControl")
HIDDEN_STATE = "the account's state is hidden from the lookup account"
ID_ATTRIBUTES = ("entryUUID", "ipaUniqueID", "nsUniqueId")
"""Where servers other than Active Directory keep an entry's permanent ID, in order of preference."""
_ACCOUNT_DISABLE = 0x2
_YEAR_OF_PERMANENT_LOCK = "0000"
_ENABLED_VALUES = {"nsaccountlock": b"false", "suspended": b"false", "ak-active": b"true"}
_MS_FROM_1601_TO_1970, _FILETIME_TICKS_PER_MS = 11_644_473_600_000, 10_000
_RID_BYTES = 4
_TIME = re.compile(r"\d{10,14}")
_GENERALIZED_TIME = re.compile(r"(\d{8})(\d{2,6})(?:[.,]\d+)?(Z|[+-]\d{2,4})")


@frozen
class Account:
    user: str
    """The name of the person's dwd user."""
    dn: str
    login: str
    changed: str = ""
    """When the entry last changed, as YYYYMMDDHHMMSS."""
    refusal: str = ""
    """Why the account must not be used, if it is disabled or has expired."""
    uids: tuple[str, ...] = ()
    primary_group_sid: bytes = b""
    """Active Directory does not list people as members of their primary group."""


def parse_account(
    dn: str, values: Values, login_attribute: str, now_ms: int, id_attribute: str = "entryUUID"
) -> Account:
    """Raises ValueError if the entry has no readable ID."""
    sids, rid = values.get("objectsid"), _read_number(values, "primarygroupid")
    uuid = UUID(parse_id(values, id_attribute))
    try:
        refusal = _find_refusal(values, now_ms)
    except ValueError:
        refusal = "the account's state or expiry date cannot be read"
    login = "".join(filter(str.isprintable, _read_text(values, login_attribute.lower())))
    return Account(
        user=f"{LDAP_USER_PREFIX}{uuid}",
        dn=dn,
        login=login or str(uuid),
        changed=_read_time(values, "whenchanged") or _read_time(values, "modifytimestamp"),
        refusal=refusal,
        uids=tuple(uid.decode(errors="replace") for uid in values.get("uid", ())),
        primary_group_sid=sids[0][:-_RID_BYTES] + rid.to_bytes(_RID_BYTES, "little") if sids and rid > 0 else b"",
    )


def parse_id(values: Values, id_attribute: str) -> str:
    """Returns an entry's permanent ID in the form of a UUID, or an empty string if it shows none."""
    guids = values.get("objectguid")
    try:
        return str(UUID(bytes_le=guids[0]) if guids else UUID(_read_text(values, id_attribute.lower())))
    except ValueError:
        return ""


def format_ldap_time(unix_ms: int) -> str:
    return datetime.fromtimestamp(unix_ms / 1_000, UTC).strftime("%Y%m%d%H%M%S")


def _find_refusal(values: Values, now_ms: int) -> str:
    if (
        _read_number(values, "useraccountcontrol") & _ACCOUNT_DISABLE
        or _read_text(values, "pwdaccountlockedtime").startswith(_YEAR_OF_PERMANENT_LOCK)
        or any(
            value.strip().lower() != good for name, good in _ENABLED_VALUES.items() for value in values.get(name, ())
        )
    ):
        return "the account is disabled"
    if any(start > now_ms for start in _list_unix_ms(values, "pwdstarttime")):
        return "the account is not valid yet"
    has_expired = (
        0 < _read_number(values, "accountexpires") <= (now_ms + _MS_FROM_1601_TO_1970) * _FILETIME_TICKS_PER_MS
        or 0 < _read_number(values, "shadowexpire") <= now_ms // DAY_MS
        or any(
            end <= now_ms for name in ("pwdendtime", "krbprincipalexpiration") for end in _list_unix_ms(values, name)
        )
    )
    return "the account has expired" if has_expired else ""


def _list_unix_ms(values: Values, name: str) -> list[float]:
    """Reads times in any zone. Raises ValueError."""
    texts = (_GENERALIZED_TIME.sub(r"\1T\2\3", value.decode()) for value in values.get(name, ()))
    return [datetime.fromisoformat(text).timestamp() * 1_000 for text in texts]


def _read_text(values: Values, name: str) -> str:
    return min(values.get(name, ()), default=b"").decode(errors="replace")


def _read_number(values: Values, name: str) -> int:
    return int(_read_text(values, name) or 0)


def _read_time(values: Values, name: str) -> str:
    match = _TIME.match(_read_text(values, name))
    return match[0] if match else ""
