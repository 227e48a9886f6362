"""All rules, by what they are about."""

from __future__ import annotations

from dwd.features.alerting.core.rule import Rule
from dwd.features.alerting.rules import blocks, consensus, devices, nodes, regions, requests, security
from dwd.features.audit import alerts as audit
from dwd.features.backup import alerts as recovery
from dwd.features.compliance import alerts as compliance
from dwd.features.slo import alerts as objectives
from dwd.features.upgrade import alerts as upgrades
from dwd.features.vulnerabilities import alerts

SECTIONS: dict[str, tuple[Rule, ...]] = {
    "Nodes": nodes.RULES,
    "Consensus": consensus.RULES,
    "Devices": devices.RULES,
    "Blocks": blocks.RULES,
    "Requests": requests.RULES,
    "Security": security.RULES,
    "Audit trail": audit.RULES,
    "Dependencies": alerts.RULES,
    "Compliance": compliance.RULES,
    "Regions and webhooks": regions.RULES,
    "Jobs, backups and drills": recovery.RULES,
    "Upgrades": upgrades.RULES,
    "Objectives and alerts": objectives.RULES,
}
RULES = tuple(rule for section in SECTIONS.values() for rule in section)
