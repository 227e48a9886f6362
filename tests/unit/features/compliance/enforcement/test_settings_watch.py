"""Settings that were changed by hand are found."""

from functools import partial

from dwd.base.ids import CONTROL_GROUP, NodeId
from dwd.base.units import DAY_MS
from dwd.features.compliance.classification.crypto import KeyAges
from dwd.features.compliance.enforcement.checks.crypto import CryptoChecks, own_violations
from dwd.features.compliance.enforcement.core.baseline import Baseline
from dwd.features.compliance.enforcement.repairs import REPAIR_REPORTED_SECONDS
from dwd.features.compliance.enforcement.settings_watch import BROKEN, KIND, REPAIRED
from dwd.meta.records import Records
from dwd.net.pki.renewal import Life
from tests.support.fakes.meta_group import CLUSTER
from tests.support.fakes.meta_nodes import soon
from tests.unit.features.compliance.enforcement.conftest import OWNER, PHI, Clinic, by_jane


async def test_change_by_hand_is_found_and_no_change_by_a_verb(clinic: Clinic) -> None:
    watch = clinic.watch
    await clinic.set("compliance.logoff", "5m")
    await clinic.enable()
    await clinic.set("audit.objects@bucket/lobby", "all")
    await watch.work()
    await clinic.objects.delete_bucket(OWNER, "lobby", deadline=soon())
    await clinic.bucket("lobby")
    await clinic.set_by_hand("something.else", "is no setting")
    assert not watch.describe_drift()
    for key, forged, true in (
        ("compliance.logoff", "15m", "5m"),
        ("compliance.logoff", "", "5m"),
        ("heal.pace", "1", ""),
    ):
        await clinic.set_by_hand(key, forged)
        await watch.work()
        await watch.save_baseline()
        assert f"{key} was edited directly" in watch.describe_drift()
        assert clinic.meta.view.has_records("compliance.drift")
        await clinic.set(key, true)
        await watch.work()
        assert not watch.describe_drift()
        assert not clinic.meta.view.has_records("compliance.drift")
    await Records(KIND, Baseline, meta=clinic.meta, clock=clinic.clock).put("settings", Baseline(version=0, values={}))
    assert BROKEN in watch.describe_drift()
    await watch.save_baseline()
    assert not watch.describe_drift()


async def test_change_by_hand_is_told_when_other_replicas_mended_it_before_anybody_looked(clinic: Clinic) -> None:
    await clinic.enable()
    clinic.repairs.record_corruption(CONTROL_GROUP, "table jobs has corrupt rows")
    assert not clinic.watch.describe_drift()
    clinic.repairs.record_corruption(CONTROL_GROUP, "table settings has corrupt rows")
    await clinic.watch.work()
    assert REPAIRED in clinic.watch.describe_drift()
    assert clinic.meta.view.has_records("compliance.drift")
    clinic.clock.advance(REPAIR_REPORTED_SECONDS)
    assert not clinic.watch.describe_drift()


async def test_framework_guards_the_next_bucket_of_its_name_and_is_no_change_by_hand(clinic: Clinic) -> None:
    await clinic.enable()
    await clinic.objects.delete_bucket(OWNER, "phi", deadline=soon())
    await clinic.watch.work()
    assert not clinic.watch.describe_drift()
    await clinic.bucket("phi")
    assert await clinic.refused(by_jane(tls_version="")) == "transit.tls"
    assert not clinic.watch.describe_drift()
    await clinic.set_by_hand("compliance.hipaa@bucket/phi", "")
    assert "edited directly" in clinic.watch.describe_drift()


async def test_framework_of_another_region_gets_a_baseline_and_its_settings(clinic: Clinic) -> None:
    await clinic.set("security.monitor", "off")
    await clinic.set("compliance.pci", "on")
    await clinic.assessing({})[1].work()
    assert not clinic.watch.describe_drift()
    assert clinic.meta.view.topology().setting("security.monitor") == "on"


async def test_weak_cryptography_of_another_node_violates_the_checks(clinic: Clinic) -> None:
    def checks(*, weak: bool) -> CryptoChecks:
        ages = KeyAges(meta, clock, lambda: Life(begins_unix_ms=0, ends_unix_ms=(999 if weak else 90) * DAY_MS))
        return CryptoChecks(
            ages=ages, cluster=CLUSTER, clock=clock, signature_v2=weak, elsewhere=own.violation_elsewhere
        )

    meta, clock = clinic.meta, clinic.clock
    own = clinic.watch_of(NodeId(2))
    leader = checks(weak=False)
    for weak in (True, False):
        await clinic.watch_of(NodeId(1), partial(own_violations, checks(weak=weak).ages, signature_v2=weak)).work()
        assert [bool(await probe(PHI)) for probe in (leader.probe_signatures, leader.probe_key_age)] == [weak, weak]
