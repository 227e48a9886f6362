"""A node combines its own settings with the cluster's, and no change of those locks anybody out unasked."""

from pathlib import Path

import pytest

from dwd.base.errors import InvalidArgument, InvariantViolation
from dwd.base.settings.proposal import Texts
from dwd.net.pki.peers import load_certificate
from dwd.node.config import scopes
from dwd.node.config.cluster_values import NODE_SETTINGS, merge_cluster_values, read_cluster_values
from dwd.node.config.load import load
from dwd.node.config.lockouts import S3Offer, find_lockouts, find_risks
from dwd.node.config.running import RunningSettings, StoredCertificate
from dwd.node.config.settings import Settings
from dwd.runtime.config.paths import Paths
from tests.support.s3.certificate import self_signed

TLS = "tls.s3_certificate_id=0123456789abcdef"
BOTH = f"{TLS} tls.s3_plain_too=true"


def store(pairs: str) -> Texts:
    return Texts(dict(pair.split("=") for pair in pairs.split()))


def merge(pairs: str, **variables: str) -> Settings:
    return merge_cluster_values(load(None, variables), read_cluster_values(store(pairs)))


def test_setting_that_is_not_declared_stops_the_import() -> None:
    with pytest.raises(InvariantViolation, match=r"s3\.domain"):
        scopes._declare(({"node": "name"}, scopes.SettingScope(is_cluster=False)))


def test_no_setting_of_the_cluster_names_a_file_or_holds_a_secret() -> None:
    fields = [setting.kind.field for setting in NODE_SETTINGS.values()]
    assert not [field for field in fields if "Path" in str(field.annotation) or field.json_schema_extra]


def test_values_are_checked_as_in_the_file() -> None:
    proxies = NODE_SETTINGS["s3.trusted_proxies"]
    assert proxies.kind.store(proxies.parse("10.0.0.0/8, ::1")) == "10.0.0.0/8,::1/128"
    assert proxies.parse("none") == ()
    with pytest.raises(InvalidArgument, match="greater than or equal to 20"):
        NODE_SETTINGS["raft.tick_ms"].parse("1")


def test_own_value_overrides_the_cluster_and_a_conflict_does_not_stop_the_start() -> None:
    merged = merge(
        "s3.domain=a.test raft.tick_ms=50 raft.election_ticks=6", DWD_S3_DOMAIN="b.test", DWD_RAFT_HEARTBEAT_TICKS="3"
    )
    assert (merged.s3.domain, merged.raft.tick_ms, merged.raft.election_ticks) == ("b.test", 50, 10)


def test_only_a_region_in_the_file_implies_that_clients_must_sign_for_it() -> None:
    assert merge("s3.region=eu").s3.any_region
    assert not merge("", DWD_S3_REGION="eu").s3.any_region
    assert merge("s3.any_region=true", DWD_S3_REGION="eu").s3.any_region


def test_change_applies_at_once_or_at_the_next_start(tmp_path: Path) -> None:
    own, paths = load(None, {"DWD_S3_BURST": "5"}), Paths(identity=tmp_path, data=tmp_path)
    running, calls = RunningSettings(own, paths), []
    running.watchers.append(lambda: calls.append(running.current.s3.domain))
    running.follow(store("s3.domain=a.test raft.tick_ms=50 s3.burst=9"), lambda _: StoredCertificate())
    assert (calls, running.current.raft.tick_ms, running.list_pending()) == (["a.test"], 100, ["raft.tick_ms"])
    assert [row.name for row in running.describe() if row.is_drift] == ["s3.burst"]
    restarted = RunningSettings(own, paths)
    assert (restarted.current.raft.tick_ms, restarted.list_pending()) == (50, [])
    paths.cluster_settings.write_text("{")
    assert RunningSettings(own, paths).current == own


def test_signing_region_is_enforced_only_once_the_node_has_the_new_one(tmp_path: Path) -> None:
    own, paths = load(None, {}), Paths(identity=tmp_path, data=tmp_path)
    running = RunningSettings(own, paths)
    running.follow(store("s3.region=eu s3.any_region=false"), lambda _: StoredCertificate())
    assert (running.current.s3.any_region, running.list_pending()) == (True, ["s3.any_region", "s3.region"])
    restarted = RunningSettings(own, paths).current.s3
    assert (restarted.any_region, restarted.region) == (False, "eu")
    running.follow(store("s3.any_region=false"), lambda _: StoredCertificate())
    assert not running.current.s3.any_region


@pytest.mark.parametrize(
    ("before", "after", "lockout", "risk"),
    [
        ("", TLS, "all clients use http,", "use http"),
        (TLS, "", "all clients use https", "use https"),
        ("", BOTH, "", ""),
        (BOTH, TLS, "", "use http"),
        (f"{BOTH} s3.public_url=http://a.test", f"{TLS} s3.public_url=http://a.test", "sent to http://a.test", "http"),
        ("s3.public_url=http://s3.a.test", "s3.public_url=http://s3.a.test s3.domain=a.test", "for a bucket", ""),
        ("s3.domain=a.test", "s3.domain=b.test", "", "under a.test"),
        ("s3.domain=a.test", "s3.domain=b.test s3.other_domains=a.test", "", ""),
        ("s3.any_region=false", "s3.any_region=false s3.region=eu", "sign for us-east-1", "than eu"),
        ("", "s3.any_region=false", "", "another region"),
        ("", "s3.signature_v2=false", "", "Version 2"),
        ("", "console.enabled=false", "", "console"),
        ("", "identity.operator_certificate_minutes=5", "less than a day", ""),
    ],
)
def test_certain_lockout_is_refused_and_a_possible_one_is_named(
    before: str, after: str, lockout: str, risk: str
) -> None:
    offers = S3Offer(settings=merge(before)), S3Offer(settings=merge(after))
    causes, risks = " ".join(each.cause for each in find_lockouts(*offers)), " ".join(find_risks(*offers))
    assert (lockout in causes, bool(causes)) == (True, bool(lockout))
    assert (risk in risks, bool(risks)) == (True, bool(risk))


def test_new_certificate_must_keep_the_names_that_clients_are_given(tmp_path: Path) -> None:
    def offer(*names: str) -> S3Offer:
        certificate = load_certificate(self_signed(tmp_path, *names)[0].read_bytes())
        return S3Offer(settings=merge(f"{TLS} s3.domain=s3.test"), certificate=certificate)

    before, after = offer("s3.test", "*.s3.test", "old.test"), offer("*.test")
    assert [each.cause for each in find_lockouts(before, after)] == ["the certificate is not valid for *.s3.test"]
    assert not list(find_lockouts(after, before))
