"""Settings, account states and the limit on guessing, which need no server."""

from contextlib import ExitStack
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock
from uuid import UUID

import pytest

from dwd.base.errors import Busy, InvalidArgument
from dwd.features.ldap import sync
from dwd.features.ldap.accounts import Account, parse_account
from dwd.features.ldap.groups import Memberships
from dwd.features.ldap.guessing import GuessLimiter
from dwd.features.ldap.rights import RightsMapper
from dwd.features.ldap.settings import LdapSettings, check_settings
from dwd.features.ldap.store import LdapConfig
from tests.support.fakes.iam import policy

VALID = {"servers": ["ldaps://dc1"], "bind_dn": "dwd@corp", "user_base": r"OU=Smith\, Jö, DC=corp"}


@pytest.mark.parametrize(
    "change",
    [
        *({"servers": servers} for servers in ([], ["dc1"], ["ldap://a b"], ["ldap://a:0"], ["ldap://u:p@a"])),
        *({"user_filter": text} for text in ("a=b", "=", "(a=b))(|(c=*)", "(a=b", "(uid=%s)")),
        {"user_base": "corp.example"},
        {"login_attribute": "uid=*)(a"},
        {"plaintext": True},
        {"authority": "text"},
        {"sync_seconds": 0},
        {"policies": ["readonly"]},
        {"groups": ["staff:staff"]},
    ],
    ids=str,
)
def test_bad_setting_is_refused_by_name(change: dict) -> None:
    check_settings(LdapSettings(**VALID), "word")
    with pytest.raises(InvalidArgument) as caught:
        check_settings(LdapSettings(**VALID | change), "word")
    assert [caught.value.field_name] == list(change)


def test_plain_ldap_goes_only_to_loopback_unless_asked_for() -> None:
    servers = ("ldap://dc1", "ldap://127.0.0.1.corp", "ldap://[::1]:389", "ldaps://127.0.0.1")
    assert list(map(LdapSettings(**VALID).choose_transport, servers)) == ["StartTLS", "StartTLS", "plaintext", "TLS"]
    assert LdapSettings(**VALID, plaintext=True).choose_transport("ldap://dc1") == "plaintext"


@pytest.mark.parametrize(
    ("name", "active", "ended"),
    [
        ("useraccountcontrol", b"66048", b"514"),
        ("accountexpires", b"9223372036854775807", b"130000000000000000"),
        ("accountexpires", b"0", b"1"),
        ("pwdaccountlockedtime", b"20200101000000Z", b"000001010000Z"),
        ("pwdaccountlockedtime", b"20200101000000Z", b"00000101000000Z"),
        ("suspended", b"false", b"true"),
        ("ak-active", b"TRUE", b"FALSE"),
        ("shadowexpire", b"99999", b"soon"),
        ("pwdstarttime", b"2020010100Z", b"20990101000000Z"),
        ("pwdendtime", b"20231114200000.0-0500", b"202311142300+02"),
        ("nsaccountlock", b"false", b"TRUE"),
        ("shadowexpire", b"-1", b"19000"),
        ("pwdendtime", b"20990101000000Z", b"20200101000000Z"),
        ("krbprincipalexpiration", b"20990101000000Z", b"20200101000000Z"),
    ],
)
def test_account_ends_when_disabled_or_expired(name: str, active: bytes, ended: bytes) -> None:
    entries = ({"objectguid": [UUID(int=1).bytes_le], name: [value]} for value in (active, ended))
    assert [bool(parse_account("cn=a", entry, "uid", 1_700_000_000_000).refusal) for entry in entries] == [False, True]


def build_mapper(monkeypatch, user: dict, *effects: str) -> RightsMapper:
    monkeypatch.setattr("dwd.features.ldap.rights.plan_login", lambda *_: {})
    entities = {
        "ann": user,
        "g": {"policy:p": "yes"},
        "p": {"document": policy(*((effect, "*", "bkt") for effect in effects))},
    }
    settings = LdapSettings(**VALID, policies=["readonly:cn=staff"], groups=["g:cn=gone"])
    return RightsMapper(Mock(iam_attributes=lambda _, name: entities[name]), LdapConfig(settings=settings, password=""))


@pytest.mark.parametrize(
    ("user", "effects", "expected"),
    [
        ({"ldap-login": "ann", "group:g": "ldap"}, ["Deny"], {"policy:readonly", "group:g"}),
        ({"ldap-login": "ann", "group:g": "ldap"}, ["Allow"], {"policy:readonly"}),
        ({"ldap-login": "ann", "group:g": "ldap"}, ["Allow", "Deny"], set()),
        ({"ldap-login": "ann"}, ["Allow", "Deny"], {"policy:readonly"}),
        ({"ldap-login": "ann", "ldap-suspended": "disabled"}, ["Deny"], {"policy:readonly", "group:g"}),
        ({}, ["Deny"], {"policy:readonly", "group:g"}),
    ],
)
def test_unreadable_group_allows_nothing_and_lifts_no_deny(monkeypatch, user, effects, expected) -> None:
    groups = Memberships({"cn=staff"})
    groups.unknown = frozenset({"cn=gone"})
    after = user | build_mapper(monkeypatch, user, *effects).plan_update(
        Account(user="ann", dn="", login="ann"), groups
    )
    assert {name for name, value in after.items() if value == "ldap"} == expected
    assert bool(after.get("ldap-suspended")) == (not expected)


def test_second_disabling_ends_sessions_when_change_times_are_hidden(monkeypatch) -> None:
    user, account = {"ldap-disabled-at": "0"}, Account(user="ann", dn="", login="ann", refusal="disabled")
    mapper = build_mapper(monkeypatch, user)
    user |= mapper.plan_suspension("ann", account)
    assert user["ldap-disabled-at"] != "0"
    assert mapper.plan_suspension("ann", account) == {}


def test_guesses_from_many_addresses_spare_the_usual_one_and_other_accounts() -> None:
    clock = SimpleNamespace(monotonic=lambda: 0.0)
    limiter = GuessLimiter(clock)
    limiter.record_success("ann", "home")
    for address in map(str, range(10)):
        limiter.check("ann", address)
        limiter.record_failure("ann", address)
    with pytest.raises(Busy):
        limiter.check("ann", "new")
    limiter.check("ann", "home")
    limiter.check("bob", "0")
    clock.monotonic = lambda: 30.0
    limiter.check("ann", "new")


def test_one_password_on_many_accounts_is_slowed_but_spares_the_usual_people() -> None:
    clock = SimpleNamespace(monotonic=lambda: 0.0)
    limiter = GuessLimiter(clock)
    limiter.record_success("ann", "office")
    for account in map(str, range(50)):
        limiter.check(account, "office")
        limiter.record_failure(account, "office")
        limiter.record_success("guesser", "office")
    with pytest.raises(Busy):
        limiter.check("bob", "office")
    with pytest.raises(Busy):
        limiter.check_address("office")
    limiter.check("ann", "office")
    limiter.check("bob", "home")
    clock.monotonic = lambda: 6.0
    limiter.check("bob", "office")


@pytest.mark.parametrize("is_readable", [True, False])
async def test_any_error_of_a_check_is_reported(monkeypatch: pytest.MonkeyPatch, is_readable: bool) -> None:
    store = Mock(record_failure=AsyncMock())
    store.find.side_effect = [Mock(settings=LdapSettings(**VALID)) if is_readable else KeyError("private")]
    monkeypatch.setattr(sync, "LdapStore", lambda _: store)
    monkeypatch.setattr(sync, "SyncPass", Mock(side_effect=KeyError("private")))
    with ExitStack() as stack, pytest.raises(KeyError):
        await sync.SyncWorker(Mock(stack=stack, clock=Mock(monotonic=lambda: 0.0))).work()
    store.record_failure.assert_awaited_once_with("the check stopped with KeyError: see the leader's log")
