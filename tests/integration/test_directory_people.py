"""An admin works with people by their logins, on a real daemon and slapd."""

import pytest

from dwctl.dev.layout import free_ports
from tests.support.daemons.directories import group, group_dn, person, person_dn, run_slapd, user_of
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node
from tests.support.daemons.ldap_site import Site
from tests.support.fakes.iam import policy

pytestmark = [pytest.mark.integration, pytest.mark.campaign]


@pytest.fixture
def slapd(tmp_path_factory):
    with run_slapd(tmp_path_factory.mktemp("slapd"), person("ann") + group("staff", person_dn("ann"))) as server:
        yield server


@pytest.fixture
def site(tmp_path, slapd):
    node = Node(tmp_path, extra="[gateway]\nworkers = 1\n")
    tokens = f'[listen]\ntokens = "127.0.0.1:{free_ports(1)[0]}"'
    node.config.write_text(node.config.read_text().replace("[listen]", tokens))
    node.init()
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        site = Site(node)
        site.set_up(f"--server={slapd.tls_url}", f"--ca-file={slapd.authority}")
        yield site


def test_leaver_is_found_by_login_and_hands_over_only_the_bucket(site, slapd):
    ann, file = user_of("ann"), site.root / "file.yaml"
    assert site.allows(site.sign_in("ann"))
    assert site.do("bucket", "set", "bkt", "--owner=ann")["owner"] == ann
    assert site.do("user", "show", "ann")["buckets"] == ["bkt"]
    site.do("user", "quota", "ann", "--bytes=1GiB")
    assert str(2**30) in str(site.do("user", "quota", ann))
    records = until("the sign-in is recorded", lambda: site.do("audit", "query", "--user=ann")["records"])
    assert {(record["user"], record["login"]) for record in records} == {(f"user/{ann}", "ann")}

    homes = policy(("Allow", "GetObject", "bkt/${ldap:username}/*"))
    file.write_text(f"""
policies: {{homes: {{document: {homes}}}}}
users: {{app: {{policies: [readonly]}}}}
buckets: {{bkt: {{owner: app}}}}
""")
    site.do("apply", "-f", str(file), "--yes")
    site.do("user", "delete", "ldap:ann", "--yes")
    assert site.do("audit", "query", "--user=user/ann")["records"]

    slapd.apply(f"dn: {person_dn('ann')}\nchangetype: delete\n")
    slapd.apply(person("ann", fixed_id=False))
    site.sign_in("ann")
    findings = str(site.cluster.dwctl("doctor").json)
    assert "somebody else had the login ann" in findings
    assert site.do("user", "show", "app")["policies"] == ["readonly"]
    assert not site.do("user", "set", "ann", "--inherit-login")["ldap_login_withheld"]


def test_audit_query_by_login_includes_what_the_person_did_as_an_operator(site):
    site.do("ldap", "sign-on", f"--role=admin:{group_dn('staff')}")
    site.log_in("ann").good()
    site.run_as("ann", "user", "create", "by-ann").good()
    site.do("user", "create", "by-another")
    query = "audit", "query", "--user=ann", "--action=admin:CreateUser"
    records = until("the change is recorded", lambda: site.do(*query)["records"])
    assert {(record["target"], record["login"]) for record in records} == {("by-ann", "ann")}
