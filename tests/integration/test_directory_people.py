"""An admin works with people by their logins, on a real daemon and slapd."""

import pytest

from tests.support.daemons.directories import group, person, person_dn, run_slapd, user_of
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
    site.do("user", "delete", "ann", "--yes")
    assert site.do("audit", "query", "--user=user/ann")["records"]

    slapd.apply(f"dn: {person_dn('ann')}\nchangetype: delete\n")
    slapd.apply(person("ann", fixed_id=False))
    site.sign_in("ann")
    findings = str(site.cluster.dwctl("doctor").json)
    assert "somebody else had the login ann" in findings
    assert "rights to bkt" in findings
    assert not site.do("user", "set", "ann", "--inherit-login")["ldap_login_withheld"]
