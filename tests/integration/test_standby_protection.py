"""Each failure of a standby's own protection makes readiness refuse, until it is repaired, on real daemons.

The standby's daemons hurry their alert rules: waits are seconds, and windows half a minute.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from itertools import count
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from dwctl.dev import processes
from dwctl.dev.layout import DevFolder
from tests.support.daemons.audit_replicas import FORGE, GROUP, PLANS, sql
from tests.support.daemons.clients import content
from tests.support.daemons.federation import Federation, federation
from tests.support.daemons.harness import flip, until
from tests.support.daemons.observations import used_bytes
from tests.support.fakes.sinks import Splunk
from tests.support.fakes.timestamp_authority import timestamp_authority
from tests.support.fakes.vault import Vault
from tests.support.fakes.vendors import PagerDuty
from tests.support.testing_daemon import faulty_daemon

pytestmark = [pytest.mark.integration, pytest.mark.campaign]

BODY = content("body", 1_200_000)
_keys = count()


class Standby:
    """The region us, which would take over from eu."""

    def __init__(self, world: Federation) -> None:
        self.world, self.cluster, self.root = world, world.clusters["us"], world.root
        self.servers = ExitStack()

    def run(self, line: str, *more: str) -> dict:
        return self.cluster.dwctl(*line.split(), *more).good().json

    def start(self, *names: str) -> None:
        for name in names:
            processes.start(DevFolder(root=self.cluster.root), name, faulty_daemon("--hurry-alerts"))

    def save(self, secret: str) -> Path:
        (file := self.root / "secret").write_text(secret)
        return file

    def create_bucket(self, name: str, options: str = "") -> None:
        """Creates a bucket that only the standby stores, so that no other region can repair it."""
        self.run(f"bucket create {name} {options}")
        self.run(f"geo bucket {name} --regions us --yes")

    def put(self, bucket: str, key: str = "", body: bytes = BODY) -> None:
        with suppress(ClientError):
            self.world.s3["us"].put_object(Bucket=bucket, Key=key or f"k{next(_keys)}", Body=body)

    def check(self) -> tuple[int, list[tuple[str, str, str]]]:
        ran = self.world.dwctl("eu", "failover", "readiness", "eu", "--to", "us", "--check")
        return ran.code, [(each["severity"], each["check"], each["problem"]) for each in ran.json["findings"]]

    def refuses(self, check: str, words: str, meanwhile: Callable[[], object] = lambda: None) -> None:
        def has_warning() -> bool:
            meanwhile()
            code, findings = self.check()
            assert any(each[:2] == ("warning", check) and words in each[2] for each in findings), findings
            return code == 1

        until(f"readiness warns of {words}", has_warning, seconds=90)

    def passes(self) -> None:
        def is_ready() -> bool:
            code, findings = self.check()
            assert code == 0, findings
            return True

        until("readiness passes", is_ready, seconds=120)


def break_vault(us: Standby) -> None:
    vault = us.servers.enter_context(Vault())
    us.run(f"keyring vault pay {vault.endpoint} --key transit/dwd --cache 5s --secret-file {us.save(vault.key)}")
    us.passes()
    vault.revoke()
    us.refuses("named_keys", "VaultUnavailable")
    vault.revoked = False
    us.passes()
    vault.is_renewable = False
    us.run(f"keyring vault pay {vault.endpoint} --key transit/dwd --cache 5s --secret-file {us.save(vault.key)}")
    us.refuses("named_keys", "VaultTokenExpiring")
    vault.is_renewable = True
    us.run(f"keyring vault pay {vault.endpoint} --key transit/dwd --cache 5s --secret-file {us.save(vault.key)}")
    us.passes()


def break_alert_delivery(us: Standby) -> None:
    pager = us.servers.enter_context(PagerDuty())
    us.run("alert channels add pager", *pager.arguments(us.root))
    us.passes()
    pager.revoke()
    us.run("alert rules set DescriptorsRunningOut --threshold 0 --for 0s")
    us.refuses("alert_delivery", "channel pager")
    pager.revoked = False
    us.run("alert outbox retry --channel pager")
    us.run("alert rules reset DescriptorsRunningOut")
    us.passes()


def break_siem_delivery(us: Standby) -> None:
    splunk = us.servers.enter_context(Splunk())
    place = f"{splunk.endpoint} --allow-network 127.0.0.1 --secret-file {us.save(splunk.key)}"
    us.run(f"security siem add soc splunk {place}")
    splunk.revoke()
    us.run("alert rules set SiemBehind --threshold 10")
    us.refuses("audit", "SiemBehind")
    splunk.revoked = False
    us.passes()


def break_audit_anchor(us: Standby) -> None:
    authority = us.servers.enter_context(timestamp_authority(us.root / "tsa"))
    us.run(f"audit anchor add notary --timestamp {authority.url} --ca {authority.certificate}")
    authority.canned = b"out of order"
    us.run("audit seal")
    us.refuses("audit", "anchor notary is failing")
    authority.canned = None
    us.passes()


def fill_audit_log(us: Standby) -> None:
    us.create_bucket("audited")
    us.run("settings set audit.objects=all audit.quota=1MiB --yes")

    def fill() -> None:
        for _ in range(150):
            us.put("audited", content(str(next(_keys)), 500).hex(), b"")

    us.refuses("audit", "AuditTrailFull", fill)
    for setting in ("audit.quota", "audit.objects"):
        us.run(f"settings unset {setting} --yes")
    us.passes()


def keep_backups_in_the_source(us: Standby) -> None:
    s3 = us.world.clusters["eu"].document["s3"]
    us.world.bucket("copies")
    keys = f"--access-key {s3['access_key']} --secret-file {us.save(s3['secret_key'])} --region {s3['region']}"
    us.run(f"region set eu --s3-url {s3['endpoint']}")
    us.run(f"remote add eu --endpoint {s3['endpoint']} {keys}")
    recipient = us.run(f"backup keygen {us.root / 'key'}")["recipient"]
    us.create_bucket("shop")
    for repo, location in (("far", "eu:copies/us"), ("near", us.root / "near")):
        us.run(f"backup repo add {repo} {location} --recipient {recipient}")
    us.run("backup policy set nightly --repo far --schedule daily --bucket shop")
    us.refuses("backups", "a repository in eu")
    us.run("backup policy set nightly --repo near --schedule daily --bucket shop")
    us.run("backup run nightly")
    us.passes()


def block_metadata_copy(us: Standby) -> None:
    obstacle = us.cluster.device("n1") / "metadata" / ".manifest.new"
    until("the copy exists", obstacle.with_name("manifest").exists)
    until("the obstacle is in place", lambda: obstacle.mkdir() or True)
    us.run("bucket create uncopied")
    us.refuses("backups", "MetadataCopyLate")
    obstacle.rmdir()
    us.passes()


def corrupt_the_only_fragment(us: Standby) -> None:
    us.create_bucket("bare", "--profile none")
    us.put("bare", "k")
    for volume in (us.cluster.device("n1") / "volumes").iterdir():
        flip(volume, used_bytes(volume) // 2, length=16)
    us.cluster.dwctl("scrub", "start", "--full-speed", "--yes")
    us.refuses("redundancy", "RepairsFailing")
    us.world.s3["us"].delete_object(Bucket="bare", Key="k")
    us.run("trash purge bare --yes")
    us.cluster.dwctl("heal", "retry", "--all")
    us.passes()


def corrupt_audit_spool(us: Standby) -> None:
    us.cluster.act("stop", "n1")
    (us.cluster.data("n1") / "audit" / f"{1:016x}.{1:012}").write_bytes(b"not a batch")
    us.start("n1")
    us.refuses("audit", "AuditGap")
    us.passes()


def kill_a_node(us: Standby) -> None:
    for bucket, options in (("bare", "--profile none"), ("lenient", "--profile rs-2-1 --allow-fallback")):
        us.create_bucket(bucket, options)
    us.run("bucket create coded --profile rs-2-1")
    us.cluster.act("kill", "n3")
    us.refuses("health", "degraded")
    us.refuses("redundancy", "WritesWeakened", lambda: us.put("lenient"))
    us.start("n3")
    us.passes()
    for _ in range(24):
        us.put("bare")
    until("the risk is advice", lambda: ("advice", "redundancy") in [each[:2] for each in us.check()[1]])
    us.cluster.act("kill", "n3")
    us.refuses("redundancy", "BlocksUnreadable")
    us.start("n3")
    us.passes()


def delay_a_conversion(us: Standby) -> None:
    us.create_bucket("grown", "--profile none")
    us.put("grown")
    for name in us.cluster.names:
        us.run(f"worker set blocks.repair --pause --node {name}")
    us.run("bucket set-profile grown auto --no-convert --yes")
    us.run("settings set blocks.auto_convert on --bucket grown")
    us.refuses("redundancy", "BlocksUnderprotected")
    for name in us.cluster.names:
        us.run(f"worker set blocks.repair --resume --node {name}")
    us.run("settings unset blocks.auto_convert --bucket grown --yes")
    us.passes()


def break_audit_log(us: Standby) -> None:
    us.run("bucket create secret-plan")
    until("n1 has the record", lambda: sql(us.cluster, "n1", PLANS))
    us.run(f"raft transfer {GROUP} --to n1")
    sql(us.cluster, "n1", FORGE)
    us.refuses("audit", "AuditChainBroken", lambda: us.cluster.dwctl("audit", "query", "--this-region"))
    us.passes()
    for name in ("n1", "n2"):
        until(f"{name} has left", lambda: us.run(f"raft member remove {GROUP} {name} --force --yes"))  # noqa: B023
    us.cluster.act("kill", "n3")
    us.refuses("audit", "AuditTrailBehind", lambda: us.cluster.dwctl("bucket", "create", f"new-{next(_keys)}"))
    us.start("n3")
    us.passes()


FAULTS_BY_NODES = {
    1: (
        corrupt_the_only_fragment,  # first, while the device holds nothing else
        break_vault,
        break_audit_anchor,
        break_alert_delivery,
        keep_backups_in_the_source,
        block_metadata_copy,
        break_siem_delivery,
        corrupt_audit_spool,
        fill_audit_log,
    ),
    3: (kill_a_node, delay_a_conversion, break_audit_log),
}


@pytest.fixture(scope="module")
def us(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Standby]:
    with pytest.MonkeyPatch.context() as patch:
        if request.param == 1:
            patch.setenv("DWD_BLOCKS_METADATA_COPY", "always")
        with federation(tmp_path_factory.mktemp("standby") / "world", nodes=request.param) as world:
            standby = Standby(world)
            standby.cluster.act("stop", *standby.cluster.names)
            standby.start(*standby.cluster.names)
            standby.cluster.wait_healthy()
            with standby.servers:
                yield standby


@pytest.mark.parametrize(
    ("us", "fault"),
    [pytest.param(nodes, fault, id=fault.__name__) for nodes, faults in FAULTS_BY_NODES.items() for fault in faults],
    indirect=["us"],
    scope="module",
)
def test_readiness_refuses_until_the_protection_is_repaired(us: Standby, fault: Callable[[Standby], None]) -> None:
    us.passes()
    fault(us)
