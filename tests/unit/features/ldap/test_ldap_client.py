"""The LDAP client against a real slapd."""

import asyncio
import socket
import subprocess
import threading
from contextlib import closing
from operator import attrgetter
from types import SimpleNamespace

import pytest

from dwd.base.errors import Unavailable
from dwd.features.ldap import connection, transport
from dwd.features.ldap.client import LdapClient
from dwd.features.ldap.reader import DirectoryReader
from dwd.features.ldap.settings import LdapSettings
from dwd.features.ldap.store import LdapConfig
from dwd.runtime.clock import SystemClock
from tests.support.daemons.directories import (
    BASE,
    LOOKUP,
    LOOKUP_WORD,
    READ_ALL,
    WORD,
    Slapd,
    find_program,
    group,
    group_dn,
    person,
    person_dn,
    run_slapd,
)
from tests.support.daemons.harness import until
from tests.support.s3.certificate import self_signed

pytestmark = pytest.mark.slow
ODD = "jö(*)"
MAPPED = ("CN=Outer, DC=Corp,dc=test", group_dn("posix"), group_dn("unique"), group_dn("g999"))
SERVER = attrgetter("connection.server")


@pytest.fixture(scope="module")
def slapd(tmp_path_factory: pytest.TempPathFactory):
    entries = [
        *map(person, ("ann", "busy", ODD)),
        group("inner", person_dn("ANN"), person_dn(ODD), group_dn("outer")),
        group("outer", group_dn("inner")),
        f"dn: {group_dn('posix')}\nobjectClass: posixGroup\ncn: posix\ngidNumber: 1\nmemberUid: ann\n\n",
        f"dn: {group_dn('unique')}\nobjectClass: groupOfUniqueNames\ncn: unique\nuniqueMember: {person_dn('ann')}\n\n",
        *(group(f"g{number}", person_dn("busy")) for number in range(1_000)),
    ]
    with run_slapd(tmp_path_factory.mktemp("slapd"), "".join(entries)) as server:
        yield server


async def look_up(lookup, *servers: str, **more):
    fields = {"bind_dn": LOOKUP, "user_base": BASE, "policies": [f"readonly:{dn}" for dn in MAPPED]} | more
    with closing(LdapClient(SystemClock(), threads=1, timeout_seconds=20)) as client:
        return await client.run(
            LdapConfig(settings=LdapSettings(servers=servers, **fields), password=LOOKUP_WORD), lookup
        )


async def test_tls_checks_the_authority_and_the_name(slapd: Slapd, tmp_path) -> None:
    right, wrong = slapd.authority.read_text(), self_signed(tmp_path)[0].read_text()
    for url in (slapd.url, slapd.tls_url):
        assert await look_up(SERVER, url, authority=right) == url
    other_name = slapd.url.replace(".1:", ".2:")
    for url, authority in ((slapd.url, wrong), (slapd.tls_url, wrong), (slapd.tls_url, ""), (other_name, right)):
        with pytest.raises(Unavailable, match="the CA"):
            await look_up(SERVER, url, authority=authority)


@pytest.mark.parametrize(("scheme", "tls"), [("ldap", False), ("ldap", True), ("ldaps", True)])
async def test_next_server_is_used_when_one_is_silent(slapd: Slapd, monkeypatch, scheme: str, tls: bool) -> None:
    monkeypatch.setattr(connection, "CONNECT_SECONDS", 1)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        first, authority = f"{scheme}://127.0.0.1:{silent.getsockname()[1]}", slapd.authority.read_text() if tls else ""
        assert await look_up(SERVER, first, slapd.url, authority=authority) == slapd.url


async def test_every_address_of_a_name_is_tried_and_no_relay_is_left(slapd: Slapd, monkeypatch) -> None:
    resolve = socket.getaddrinfo

    def add_dead_address(host, *more, **options):
        return (resolve("127.0.0.3", *more, **options) if options else []) + resolve(host, *more, **options)

    monkeypatch.setattr(socket, "getaddrinfo", add_dead_address)
    for url in (slapd.url, slapd.tls_url):
        assert await look_up(SERVER, url, authority=slapd.authority.read_text()) == url
    until("the relays end", lambda: all(thread.name != "ldap-tls" for thread in threading.enumerate()))


async def test_ca_for_outgoing_connections_is_trusted(slapd: Slapd, monkeypatch) -> None:
    egress = SimpleNamespace(authority=slapd.authority.read_bytes())
    monkeypatch.setattr("dwd.net.http.tls.get_egress_config", lambda: egress)
    monkeypatch.setattr(transport, "_get_tls_context", transport._get_tls_context.__wrapped__)
    assert await look_up(SERVER, slapd.tls_url) == slapd.tls_url


async def test_names_stay_text_and_an_empty_password_is_no_anonymous_bind(slapd: Slapd) -> None:
    def check(reader: DirectoryReader) -> None:
        assert not any(map(reader.find_by_login, ("*", "an*", "ann)(uid=*", r"\61nn", "\\")))
        (account,) = reader.find_by_login(ODD.upper())
        assert [not reader.check_password(account, word) for word in (WORD, "wrong", "")] == [True, False, False]

    await look_up(check, slapd.url)


async def test_groups_are_complete_in_both_directions_or_the_lookup_fails(slapd: Slapd) -> None:
    def check(reader: DirectoryReader) -> None:
        for name, expected in (("busy", MAPPED[3:]), ("ann", MAPPED[:3]), (ODD, MAPPED[:1])):
            (account,) = reader.find_by_login(name)
            assert reader.select_mapped(*reader.search_groups(account)) == set(expected)
            assert reader.resolve_mapped(account, reader.read_parents()) == set(expected)

    with pytest.raises(Unavailable, match="truncated"):
        await look_up(check, slapd.url)
    slapd.restart(f'limits dn.exact="{LOOKUP}" size.prtotal=unlimited\n{READ_ALL}')
    await look_up(check, slapd.url)


async def test_members_are_read_in_the_ranges_of_active_directory(slapd: Slapd) -> None:
    parts = {"member": {"member;range=0-0": [b"cn=a"]}, "member;range=1-*": {"member;range=1-*": [b"cn=b"]}}

    def count_members(reader: DirectoryReader) -> int:
        reader.connection.read = lambda _, attributes: parts.get(attributes[0], {})
        return len(reader.read_parents())

    assert await look_up(count_members, slapd.url, group_base=group_dn("outer")) == 2


async def test_referrals_are_not_followed(slapd: Slapd) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        target = f"ldap://127.0.0.1:{other.getsockname()[1]}/{BASE}"
        slapd.apply(
            f"dn: ou=far,{BASE}\nobjectClass: referral\nobjectClass: extensibleObject\nou: far\nref: {target}\n"
        )
        assert len(await look_up(lambda reader: reader.find_by_login("ann"), slapd.url)) == 1
        with pytest.raises(Unavailable, match="not followed"):
            await look_up(DirectoryReader.require_people, slapd.url, user_base=f"ou=far,{BASE}")
        other.setblocking(False)
        with pytest.raises(BlockingIOError):
            other.accept()


async def test_group_with_a_similar_name_gets_no_rights(tmp_path) -> None:
    entries = [
        *map(person, ("ann", "eve")),
        group("all", group_dn("dwd admins")),
        group("dwd admins", person_dn("ann")),
        group("dwd\u2028admins", person_dn("eve")),
    ]
    mapped = group_dn("DWD Admins")

    def check(reader: DirectoryReader) -> None:
        for name, expected in (("eve", set()), ("ann", {mapped})):
            (account,) = reader.find_by_login(name)
            assert reader.select_mapped(*reader.search_groups(account)) == expected
            assert reader.resolve_mapped(account, reader.read_parents()) == expected

    with run_slapd(tmp_path / "slapd", "".join(entries)) as server:
        await look_up(check, server.url, policies=[f"readwrite:{mapped}"])
        with pytest.raises(Unavailable, match="rename one"):
            await look_up(DirectoryReader.read_parents, server.url, policies=[f"readwrite:{group_dn('all')}"])


@pytest.mark.parametrize("options", ["-newkey rsa:2048", "-newkey rsa:1024 -addext subjectAltName=IP:127.0.0.1"])
async def test_certificate_that_only_libldap_accepts_still_works(tmp_path, options: str) -> None:
    request = f"req -x509 -nodes -subj /CN=127.0.0.1 -keyout server.key -out server.pem {options}"
    with run_slapd(tmp_path, person("ann")) as server:
        await asyncio.to_thread(
            subprocess.run, [find_program("openssl"), *request.split()], cwd=tmp_path, check=True, capture_output=True
        )
        server.restart()
        for url in (server.url, server.tls_url):
            assert await look_up(SERVER, url, authority=server.authority.read_text()) == url


async def test_stricter_rule_in_ldap_conf_still_refuses_a_certificate(tmp_path) -> None:
    ldap = pytest.importorskip("ldap")
    request = "req -x509 -nodes -subj /CN=localhost -keyout server.key -out server.pem -newkey rsa:2048"
    with run_slapd(tmp_path, person("ann")) as server:
        await asyncio.to_thread(
            subprocess.run, [find_program("openssl"), *request.split()], cwd=tmp_path, check=True, capture_output=True
        )
        server.restart()
        url, authority = server.tls_url.replace("127.0.0.1", "localhost"), server.authority.read_text()
        assert await look_up(SERVER, url, authority=authority) == url
        ldap.set_option(ldap.OPT_X_TLS_REQUIRE_SAN, ldap.OPT_X_TLS_DEMAND)
        try:
            with pytest.raises(Unavailable, match=r"ldap\.conf"):
                await look_up(SERVER, url, authority=authority)
        finally:
            ldap.set_option(ldap.OPT_X_TLS_REQUIRE_SAN, ldap.OPT_X_TLS_ALLOW)
