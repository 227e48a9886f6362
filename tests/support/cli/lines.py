"""The command lines that show each verb at work: its own examples, unless the samples cannot answer those."""

import json
import shlex
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from dwctl.cmdline import effects, tree
from dwctl.commands.cluster.settings.tier import TIER_SETTING
from tests.support.cli.samples import ID, NOW_MS, SampleNode
from tests.support.cli.stage import examples, has, root, verbs

LEFT_OUT = frozenset({"--watch", "-w", "--follow", "-f", "--dry-run", "--json", "--yes", "--no-wait", "--check"})
"""Options of examples that never end, or that the tests add themselves."""
COUNTS = {"blocks_done": 12_000, "fragments_found": 72_000, "fragments_expected": 72_000, "fragments_bad": 0}
COUNTS |= {f"blocks_{name}": 0 for name in ("degraded", "unreadable", "unknown")}
IDLE = {"NodeTraffic.uptime_seconds": float}
BUSY = IDLE | {"NodeInfo.uptime_seconds": float, "OperationTraffic.durations": lambda call: [900 * call]}
EMPTY = {"Object.size": 0, "Object.etag": "d41d8cd98f00b204e9800998ecf8427e"}
WAVE = [{"unix_ms": NOW_MS - 60_000 * n, "value": 1e6 * (n % 25)} for n in range(60, -1, -1) if not 30 < n < 40]
SERIES: dict[str, Any] = {
    "QueryMetricsReply.start_unix_ms": NOW_MS - 3_600_000,
    "QueryMetricsReply.end_unix_ms": NOW_MS,
}
SERIES |= {"QueryMetricsReply.step_seconds": 60, "QueryMetricsReply.unreachable": ["n3"], "MetricResult.unit": "By/s"}
SERIES |= {"MetricResult.query": {"metric": "dwd.gateway.sent", "read": "rate", "by": ["node"]}}
SERIES |= {"MetricSeries.labels": {"node": "n2"}, "MetricSeries.points": WAVE}
USAGE: dict[str, Any] = {"UsagePage.next_after": "", "SpaceUsage.name": "photos", "SpaceUsage.created_unix_ms": 1}
FEED: dict[str, Any] = {"FeedPage.error": "", "FeedPage.missed": 0, "FeedPage.was_interrupted": False}
FEED |= {"FeedPage.has_dropped_lines": False, "FeedPage.has_silent_process": False}
FEED |= {"FeedPage.ends_round": True, "TracedRequest.status": 403, "LogLine.level": "warning"}
SIZES: dict[str, Any] = {"MetricSeries.labels": {"bucket": "photos"}, "MetricSeries.points": WAVE}
SIZES |= {"SpaceUsage.created_unix_ms": NOW_MS - 3_600_000}
BUDGET: dict[str, Any] = {"Objective.name": "availability", "Objective.target": 0.999, "Objective.unit": "requests"}
BUDGET |= {"ObjectiveStanding.state": "burning", "ObjectiveStanding.attained": 0.9996, "SloPeriod.name": "30 days"}
BUDGET |= {"ObjectiveStanding.budget_left": 0.6, "ObjectiveStanding.burn": [{"window": "5m", "rate": 21.5}]}
SCANS: dict[str, Any] = {
    "NodeScan.verdict": "vulnerable",
    "ScanFinding.id": "CVE-2024-23334",
    "ScanFinding.ignored": "",
}
SCANS |= {"ScanFinding.severity": "high", "SoftwareComponent.name": "aiohttp", "ScanFinding.fixed_in": "3.9.2"}
CONTROLS: dict[str, Any] = {"Control.paragraph": "164.312", "ControlStatus.state": "violated"}
CONTROLS |= {"ControlCourse.state": "violated", "ControlCourse.enforced_share": 0.975}
RESULT = [
    {"head": {"columns": [{"name": "city", "type": "VARCHAR"}, {"name": "total", "type": "DECIMAL(38,2)"}]}},
    {"rows": {"data": b'["Oslo",1204.50]\n[null,7.25]\n'}},
    {"summary": {"id": ID, "rows": 2, "scanned_bytes": 5_368_709, "seconds": 0.5}},
]
TRANSFER: dict[str, Any] = {"JobInfo.arguments": {"here": "photos"}, "ListTransferDifferencesReply.next_after": ""}
TRANSFER |= {"TransferDifference.state": "missing", "TransferDifference.reason": "", "TransferDifference.version": ""}
MIRROR: dict[str, Any] = {"JobInfo.kind": "bucket.mirror", "JobInfo.arguments": {"here": "photos", "outward": "yes"}}
MIRROR |= {"JobInfo.over": lambda call: call > 1}
QUERIES: dict[str, Any] = {
    "QueryInfo.shape": "select sum(price) from read('?') where day > $day",
    "QueryInfo.node": "n2",
}
QUERIES |= {"QueryInfo.user": "user/ann", "QueryInfo.state": "done", "QueryInfo.door": "rest"}
QUERIES |= {"QueryInfo.code": "", "QueryInfo.techniques": []}
CHECK: dict[str, Any] = {"UpgradeCheck.check": "backups", "UpgradeCheck.state": "waived"}
CHECK |= {"UpgradeCheck.found": "the cluster has no backup policy"}
UPGRADE: dict[str, Any] = {"UpgradeInfo.source": "1.0.0", "UpgradeInfo.target": "1.1.0", "UpgradeInfo.phase": "stopped"}
UPGRADE |= {"UpgradeNode.name": "n2", "UpgradeNode.state": "up", "UpgradeNode.release": "1.1.0"}
UPGRADE |= {"UpgradePassage.release": "1.1.0", "UpgradePassage.stage": "done", "UpgradePassage.back": False}
UPGRADE |= {"UpgradePassage.reason": "", "UpgradePassage.seconds": {"leaving": 5.2, "switching": 1.6}}
MIGRATION: dict[str, Any] = {"MigrationInfo.kind": "online", "MigrationInfo.state": "running"}
MIGRATION |= {"MigrationInfo.irreversible": "the old index is dropped", "ListMigrationsReply.release": "1.1.0"}
CHANGES: dict[str, Any] = {"ClusterFilePlan.problems": [], "ClusterFileChange.action": "update"}
MOVE = {
    "ListRemoteBucketsReply.buckets": ["photos"],
    "CheckDocumentReply.problem": "",
    "RemoteBucketPolicy.document": "",
    "ListMigrationsReply.active_version": 20,
}


@dataclass(frozen=True)
class Line:
    """A command line, and the fields that the node is to answer otherwise than usual."""

    text: str
    given: dict[str, Any] = field(default_factory=dict)
    piped: bool = False
    """Its table is printed only where no terminal is."""

    @property
    def verb(self) -> str:
        return " ".join(tree.resolve_command(root(), shlex.split(self.text)).path)

    @property
    def words(self) -> list[str]:
        return [*shlex.split(self.text), *["--yes"] * has(self.verb, "--yes")]

    def node(self, *, sparse: bool = False) -> SampleNode:
        """Returns a node that has the thing which the line names first."""
        first = next(iter(self.words[len(self.verb.split()) :]), "-")
        return SampleNode(name="main" if first.startswith("-") else first, given=self.given, sparse=sparse)


INSTEAD = (
    Line("bucket resolve j142 --keep target", MIRROR),
    Line("node open 10.0.0.1", {"OpenNodeReply.restarts": False}),
    Line("export", {"ExportClusterFileReply.content": "{}"}),
    Line("diff --filename cluster.yaml", CHANGES),
    Line("apply --filename cluster.yaml", CHANGES),
    Line("ldap set --server ldaps://dc1 --bind-dn dwd@corp --password-file file --user-base dc=corp"),
    Line("ldap detach cn=staff,dc=corp --policy readonly", {"LdapSettings.policies": ["readonly:cn=staff,dc=corp"]}),
    Line("compliance controls"),
    Line("compliance controls hipaa --checked", CONTROLS),
    Line("compliance controls hipaa 164.312", CONTROLS),
    Line("compliance report soc2 --from 2026-01-01", CONTROLS | {"CheckLapse.state": "violated"}),
    Line("security siem add soc splunk https://splunk.example.com:8088 --secret-file file"),
    Line("security siem test soc", {"TestSinkReply.failure": ""}),
    Line("alert channels add pager pagerduty --secret-file file --severity critical"),
    Line(
        "alert test pager",
        {"AlertChannelTest.outcome": "delivered", "AlertChannelTest.reason": "", "AlertChannelTest.hint": ""},
    ),
    Line("backup repo attach old /mnt/backups --identity file"),
    Line("bucket rules test photos cats/tom.jpg file"),
    Line("cluster tier show", {"SettingValue.name": TIER_SETTING}),
    Line("heal pace 50MiB", {"SettingValue.value": lambda call: "50MiB" if call == 3 else "30"}),
    Line("keyring defaults --encryption on", {"SettingValue.value": lambda call: "on" if call == 3 else "3"}),
    Line("profile tier enterprise", {"SettingValue.value": lambda call: "smb" if call == 1 else "enterprise"}),
    Line("scrub period 7", {"SettingValue.value": "7"}),
    Line("cluster verify", {"JobInfo.result": json.dumps(COUNTS)}),
    Line("compliance proposal accept p5f0c81d2e4", {"ClassProposal.name": "p5f0c81d2e4"}),
    Line("config show n2"),
    Line(
        "console",
        {
            "SignInLink.origin": "https://n1:7490",
            "SignInLink.path": "/ui/sign-in#CODE",
            "SignInLink.seconds": 120,
            "SignInLink.role": "admin",
        },
    ),
    Line("certificate set o.pem o.key"),
    Line("context find 10.0.0.7:7400"),
    Line("context trust a.pem"),
    Line(f"device show {ID}"),
    Line("doctor", {"CheckResult.state": "warning", "CheckResult.fault": "A node is down"}),
    Line("doctor --json", piped=True),
    Line("geo conflict get photos index.json lost.json --side loser", EMPTY),
    Line("geo conflict replay photos 2026/03/cat.jpg"),
    Line("geo lag photos 2026/cat.jpg"),
    Line("geo lag --by-shard"),
    Line("geo lag photos --list", {"ListUnreplicatedReply.next_after": ""}),
    Line("geo sync"),
    Line("keyring vault payroll https://vault.example.com:8200 --key transit/dwd --secret-file file"),
    Line("layout show", {"LayoutView.epochs": range(2)}),
    Line("lifecycle show photos"),
    Line("lifecycle show photos --dry-run"),
    Line("metrics graph gateway.sent --by node", SERIES),
    Line("metrics query gateway.sent --by node", SERIES | {"MetricSeries.points": WAVE[-1:]}),
    Line("migrate minio iam.zip buckets.zip --remote minio --dry-run", MOVE),
    Line("object cp file dwd://photos/2026/file"),
    Line("object cp -r dwd://photos dwd://archive"),
    Line("object get photos cat.jpg copy.jpg", EMPTY),
    Line("object locate photos cat.jpg", {"ObjectPlacement.inline": False}),
    Line("object put photos cat.jpg file"),
    Line("raft member add 1 n4 --dry-run"),
    Line("raft member auto 1 --no-wait"),
    Line("raft member demote 1 n2 --no-wait"),
    Line("raft member promote 1 n4 --no-wait"),
    Line("raft member remove 1 n2 --no-wait"),
    Line("raft status"),
    Line("raft status", {"RaftStatusReply.groups": range(7), "RaftGroup.transfers": [], "RaftGroup.members": []}),
    Line("raft status 1", piped=True),
    Line("region join --token-file file --endpoint us1.example.com:7410"),
    Line("region secede"),
    Line("region seed"),
    Line("remote add minio --endpoint https://minio.example.com --access-key AK --secret-file file"),
    Line("runbook lint region-failover"),
    Line("runbook show region-failover"),
    Line("security advisories status", SCANS),
    Line("shard history"),
    Line("shard history 3", piped=True),
    Line("slo apply file"),
    Line("slo explain availability", BUDGET),
    Line("slo status", BUDGET),
    Line("sql query 'select city, sum(price) as total from sales group by all'", {"RunQuery": RESULT}),
    Line("sql query 'select 1' --explain", {"RunQuery": [{"summary": {"plan": "Projection\n  Dummy Scan"}}]}),
    Line("sql history", QUERIES),
    Line("sql running", QUERIES | {"QueryInfo.state": "running"}),
    Line("top --once", BUSY),
    Line("top --since 1h", SERIES | {"QueryMetricsReply.results": range(20)}),
    Line("top", IDLE, piped=True),
    Line("trace --limit 1", FEED),
    Line("logs", FEED),
    Line("du", USAGE),
    Line("du photos/2026/", USAGE),
    Line("du --since 7d", USAGE | SIZES),
    Line("trash list", {"ListTrashBucketsReply.next_after": ""}),
    Line("trash list photos", {"ListTrashEntriesReply.next_after": "", "TrashEntryInfo.cause": "delete"}),
    Line("trash restore photos --prefix 2026/"),
    Line("trash purge photos passport.jpg"),
    Line("bucket compare j142", TRANSFER),
    Line("undo photos --since 2h --key DWAKEXAMPLE"),
    Line("undo photos --since 2h --list", {"ListUndoKeysReply.next_after": "", "UndoKey.outcome": "returns"}),
    Line("upgrade history", UPGRADE),
    Line("upgrade migrations", MIGRATION),
    Line("upgrade migrations --dry-run", MIGRATION | {"MigrationRehearsal.faults": []}),
    Line("upgrade plan 1.1.0", CHECK),
    Line("upgrade plan 1.1.0 --canary n3", CHECK | {"UpgradeCheck.state": "blocks"}),
    Line("upgrade regions allow 1.1.0"),
    Line("upgrade regions withdraw"),
    Line("upgrade status", UPGRADE),
    Line("validate explain"),
    Line("validate explain bucket"),
    Line("policy set reports file"),
    Line("wait node/n2=up job/j142=done"),
)
"""These take the place of the examples of their verbs."""
UNPLAYED = frozenset(
    {"backup open", "completion", "context list", "context show", "dev env", "dev link show", "dev status"}
    | {"audit verify", "debug bundle", "drill check", "drill report", "drill run", "security scan"}
    | {"compliance verify"}
    | set(effects.LOCAL)
)
"""These verbs work on files or processes of this machine, or print a signed report, so no sample shows them."""


@cache
def lines() -> list[Line]:
    found = []
    given = [(line.verb, line) for line in INSTEAD]
    for verb in verbs():
        own = (shlex.join(word for word in words if word not in LEFT_OUT) for words in examples(verb))
        shown = [] if verb in UNPLAYED else [Line(text) for text in dict.fromkeys(own)]
        found += [line for name, line in given if name == verb] or shown
    return found
