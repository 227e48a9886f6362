"""What a node tells of all nodes."""

import json
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

from dwd.base.errors import Unavailable
from dwd.base.formats.advisories import Severity
from dwd.features.vulnerabilities.api.cluster import ClusterScans
from dwd.features.vulnerabilities.api.messages import decode_scans, scans_message
from dwd.features.vulnerabilities.core.values import Component, NodeScan, Rating, ScanOutcome, Vulnerability
from dwd.features.vulnerabilities.local_scan import LocalScan
from tests.support.fakes.manual_clock import ManualClock


async def test_evidence_names_the_nodes_that_did_not_tell() -> None:
    def refuse(_node: int) -> None:
        raise Unavailable("rpc.failed", "no")

    channels: Any = SimpleNamespace(to=refuse)
    scans = ClusterScans(LocalScan("n1"), others=lambda: {2: "n2", 3: "n3"}, channels=channels, clock=ManualClock())
    files = {name: json.loads(content) for name, content in (await scans.collect_sbom_and_scans()).items()}
    assert [one["value"] for one in files["sbom.cdx.json"]["metadata"]["properties"]] == [
        "n2 did not report its components: the node is unreachable",
        "n3 did not report its components: the node is unreachable",
    ]
    assert {"aiohttp", "openssl", "python"} <= {one["name"] for one in files["sbom.cdx.json"]["components"]}
    assert [one["verdict"] for one in files["scans.json"]["nodes"]] == ["unknown"] * 3


def test_finding_of_two_nodes_is_told_once_and_belongs_to_both() -> None:
    kit = Component(name="kit", version="1", places=("n1", "n2"))
    rated = Vulnerability(
        id="X-1", component=kit, rating=Rating(severity=Severity.HIGH, score=7.5, vector="v"), fails=True
    )
    unrated = Vulnerability(id="X-2", component=replace(kit, places=("n2",)), ignored="until then")
    scans = [
        NodeScan(node="n1", verdict=ScanOutcome.VULNERABLE, findings=(rated,)),
        NodeScan(node="n2", verdict=ScanOutcome.VULNERABLE, findings=(rated, unrated), doubts=("stale",)),
    ]
    told = scans_message(scans)
    assert (len(told.findings), list(decode_scans(told))) == (2, scans)
