"""Clients, the directory and revoked keys last through an upgrade and its rollback, beside a region that stays."""

import json
from types import SimpleNamespace

import pytest

from dwctl.dev.layout import free_ports
from perf.upgrade.lab import founded, outcome, stock
from perf.upgrade.wheels import TAGGED, THIS
from tests.support.daemons.directories import BASE, LOOKUP, LOOKUP_WORD, group, group_dn, person, person_dn, run_slapd
from tests.support.daemons.harness import until
from tests.support.daemons.ldap_site import Site
from tests.support.daemons.upgrading import (
    AT_ONCE,
    SPARSE_RATE,
    TAGGED_VERSION,
    await_requests,
    obeying_switch,
    require_no_failure,
    require_tag,
    versions,
)

pytestmark = pytest.mark.campaign


def listen_for_regions(lab):
    address, config = f"127.0.0.1:{free_ports(1)[0]}", lab.config("n1")
    config.write_text(config.read_text().replace("[listen]", f'[listen]\nregions = "{address}"'))
    lab.act("stop", "n1")
    lab.act("start", "n1")
    lab.await_whole()
    return address


def revoke_key(lab, name, secret_file):
    lab.ask("key", "create", "app", "--id", name, "--secret-file", str(secret_file))
    lab.ask("key", "delete", name, "--yes")


def knows_revocations(lab, names, secret_file):
    """Returns whether a cluster file with the leaked secret would bring back none of these keys."""
    keys = {name: {"user": "app", "secret": {"from_file": str(secret_file)}} for name in names}
    (file := secret_file.with_name("keys.yaml")).write_text(json.dumps({"keys": keys}))
    _, answer = outcome(lab.dwctl("apply", "-f", str(file), "--dry-run"))
    assert str(answer).count("stays deleted") == len(names), answer
    return True


def can_sign_in(lab):
    site = Site(SimpleNamespace(root=lab.folder, node=lambda _: lab.document["nodes"][0], document=lab.document))
    return site.allows(site.sign_in("ann"))


def test_directory_and_revocations_hold_in_both_regions_at_every_step(tmp_path):
    require_tag()
    (secret := tmp_path / "secret").write_text("a leaked secret")
    (password := tmp_path / "password").write_text(LOOKUP_WORD)
    slots, revoked = stock(TAGGED, THIS), []
    with (
        run_slapd(tmp_path / "slapd", person("ann") + group("staff", person_dn("ann"))) as slapd,
        obeying_switch(),
        founded(tmp_path / "eu", slots, TAGGED, nodes=3) as eu,
        founded(tmp_path / "us", slots, TAGGED, nodes=1) as us,
    ):
        eu_address, us_address = listen_for_regions(eu), listen_for_regions(us)
        eu.ask("region", "init", "eu", "--endpoint", eu_address, "--yes")
        (token := tmp_path / "token").write_text(eu.ask("region", "invite", "us")["token"])
        us.ask("region", "join", "--token-file", str(token), "--endpoint", us_address, "--yes")
        eu.ask("user", "create", "app")
        eu.ask("bucket", "create", "bkt")
        connection = (f"--server={slapd.url}", f"--bind-dn={LOOKUP}", f"--user-base={BASE}")
        eu.ask("ldap", "set", *connection, f"--password-file={password}")
        eu.ask("ldap", "attach", group_dn("staff"), "--policy=readwrite")

        def check(lab):
            until("a person signs in", lambda: can_sign_in(lab))
            until("the revocations have arrived", lambda: knows_revocations(lab, revoked, secret))

        def change_and_check():
            for lab, other in ((eu, us), (us, eu)):
                revoked.append(f"key{len(revoked)}")
                revoke_key(lab, revoked[-1], secret)
                seconds = 100 + len(revoked)
                lab.ask("ldap", "set", *connection, f"--password-file={password}", f"--sync-every={seconds}s")
                until("the settings have arrived", lambda lab=other, wanted=seconds: read_interval(lab) == wanted)
                check(other)

        change_and_check()
        eu.await_whole()
        with eu.traffic(SPARSE_RATE) as traffic:
            await_requests(traffic, 10)
            for step in (("start", THIS, *AT_ONCE), ("finalize", "--yes")):
                eu.ask("upgrade", *step)
                assert set(eu.releases().values()) == {THIS}
                assert "_ldap" not in [user["name"] for user in eu.ask("user", "list")["users"]]
                change_and_check()
            eu.ask("upgrade", "rollback", "--yes")
            assert (set(eu.releases().values()), versions(eu)) == ({TAGGED}, {TAGGED_VERSION})
            change_and_check()
            await_requests(traffic, 10)
        require_no_failure(traffic)
        assert traffic.read_back()
        assert traffic.seen.wrong == []
        eu.ask("geo", "sync", "--wait")
        eu.ask("geo", "verify")


def read_interval(lab):
    return lab.ask("ldap", "show").get("settings", {}).get("sync_seconds")
