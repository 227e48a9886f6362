"""All rules, by what they are about."""

from __future__ import annotations

from dwd.alerting.core.rule import Rule
from dwd.alerting.rules import (
    advisories,
    audit,
    blocks,
    compliance,
    consensus,
    devices,
    nodes,
    objectives,
    recovery,
    regions,
    requests,
    security,
    upgrades,
)

SECTIONS: dict[str, tuple[Rule, ...]] = {
    "Nodes": nodes.RULES,
    "Consensus": consensus.RULES,
    "Devices": devices.RULES,
    "Blocks": blocks.RULES,
    "Requests": requests.RULES,
    "Security": security.RULES,
    "Audit trail": audit.RULES,
    "Dependencies": advisories.RULES,
    "Compliance": compliance.RULES,
    "Regions and webhooks": regions.RULES,
    "Jobs, backups and drills": recovery.RULES,
    "Upgrades": upgrades.RULES,
    "Objectives and alerts": objectives.RULES,
}
RULES = tuple(rule for section in SECTIONS.values() for rule in section)
