"""Says of every table of control and every kind of record whether backups hold it, and if not, why.

Whoever adds a table or a kind adds its row here. `tests/unit/features/backup/test_control_kinds.py` fails until then.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum

from dwd.base.frozen import frozen


class Resumed(Enum):
    """When a restored record begins to act. Until then it is paused, so that a rehearsal disturbs nobody."""

    AT_ONCE = "at once"
    ON_CONNECT = "on connect"
    """It sends to other servers."""
    ON_TAKE_OVER = "on take-over"
    """It writes to the repositories of the lost cluster."""


@frozen(kw_only=False)
class Saved:
    """Backups hold it. Records are copied with their secrets, and `noun` is what people call one."""

    noun: str
    resumed: Resumed = Resumed.AT_ONCE
    progress: tuple[str, ...] = ()
    """Fields that change by themselves. They are not saved, so that control is not archived again for them."""
    bucket_stamp: str = ""
    """The field that holds the `created` of a bucket. A restore puts that of the restored bucket there."""
    merged: bool = False
    """Control adds what is written to what the record has, so it is restored also where there is one."""


@frozen(kw_only=False)
class LeftOut:
    """Backups lack it. Where the lost cluster had some, a restore tells operators `to_do`."""

    reason: str
    to_do: str = ""


PAUSED = "restore.paused"
"""A paused record is kept under this kind, followed by its own path."""

_HARDWARE = LeftOut("It describes the nodes and devices of the lost cluster.")
_CONSENSUS = LeftOut("It belongs to the Raft log of the lost cluster.")
_SHARDS = LeftOut("A new cluster has its own shards.")
_REGIONS = LeftOut("A new cluster belongs to no federation.")
_HISTORY = LeftOut("It records the history of the lost cluster.")
_DERIVED = LeftOut("A cluster recomputes it automatically.")
_PASSING = LeftOut("It belongs to work that ended with the lost cluster.")
_TRAIL = LeftOut("A new cluster starts its own audit log, with its own key.")
_EVIDENCE = LeftOut(
    "It is evidence about the lost cluster, and goes into evidence packages.",
    "incidents, access reviews and disposal certificates are not restored: keep the old evidence packages",
)

TABLES: Mapping[str, Saved | LeftOut] = {
    "access_keys": Saved("access key"),
    "api_tokens": Saved("API token"),
    "bucket_documents": Saved("bucket configuration"),
    "buckets": Saved("bucket"),
    "iam": Saved("IAM entity"),
    "named_keys": Saved("named key"),
    "quotas": Saved("quota"),
    "records": Saved("record"),
    "remotes": Saved("remote"),
    "settings": Saved("setting"),
    "users": Saved("user"),
    "operators": LeftOut(
        "Their certificates were signed by the CA of the lost cluster.",
        "issue new certificates to the other operators: `dwctl operator add`",
    ),
    "charter": LeftOut(
        _REGIONS.reason, "the lost cluster was a region of a federation: join or create a federation again"
    ),
    "jobs": LeftOut(_PASSING.reason, "mirrors were running: start them again with `dwctl bucket mirror`"),
    "authorities": LeftOut("A new cluster has its own certificate authority."),
    **dict.fromkeys(("cluster", "nodes", "removed_nodes", "devices", "join_tokens"), _HARDWARE),
    **dict.fromkeys(("layouts", "staged_layout"), _HARDWARE),
    **dict.fromkeys(("position", "sessions", "answered", "migrations", "state_hash", "checkpoints"), _CONSENSUS),
    **dict.fromkeys(("shard_map", "shard_ranges", "reshardings", "last_group"), _SHARDS),
    **dict.fromkeys(("outlook", "accounts", "account_sums", "bucket_identities"), _REGIONS),
    **dict.fromkeys(("events", "event_subjects", "setting_changes"), _HISTORY),
    **dict.fromkeys(("tallies", "tally_causes", "tally_streams"), _HISTORY),
}

RECORDS: Mapping[str, Saved | LeftOut] = {
    "alert.channel": Saved("alert channel", Resumed.ON_CONNECT),
    "alerts/open/policies": Saved("escalation policy", Resumed.ON_CONNECT),
    "alerts/open/tunings": Saved("alert rule override"),
    "backup.policy": Saved("backup policy", Resumed.ON_TAKE_OVER),
    "backup.repo": Saved("repository", Resumed.ON_TAKE_OVER),
    "classes": Saved("retention or legal hold", merged=True),
    "compliance.grant": Saved("grant", bucket_stamp="bucket_created"),
    "compliance.holder": Saved("key holder"),
    "schedule": Saved("schedule", Resumed.ON_TAKE_OVER, progress=("due_unix_ms", "last_job", "trouble")),
    "security.allowed": Saved("exemption from attack detection"),
    "security.allowed-sql": Saved("exemption from attack detection"),
    "siem.sink": Saved("SIEM sink", Resumed.ON_CONNECT, progress=("cursor",)),
    "slo.objectives": Saved("SLO definition"),
    "sql.view": Saved("SQL view"),
    "share.revoked": Saved("revoked link"),
    PAUSED: Saved("paused record"),
    "alerts/open/silences": LeftOut(
        "They applied to alerts of the lost cluster.", "silences are not restored: see `dwctl alert list`"
    ),
    "audit.anchor": LeftOut(
        "An anchor stores the roots of the lost cluster's audit log.",
        "add anchors for the new audit log: `dwctl audit anchor add`",
    ),
    "audit.vault": LeftOut(
        _TRAIL.reason,
        "a new audit log was started: the old segments are in the bucket dwd-audit-*; renew any hold on it",
    ),
    "compliance.emergency": LeftOut(
        "Emergency access applies to one emergency, and the audit log records each use.",
        "emergency access is not restored: review its last uses in the old audit log",
    ),
    "drill.canary": LeftOut(_HISTORY.reason, "enable canaries again: `dwctl drill canary on`"),
    "operator.sign_on": LeftOut("Operators are not restored.", "enable single sign-on again: `dwctl oidc sign-on`"),
    "operator.scope": LeftOut("Operators are not restored.", "assign scopes again to the operators that had them"),
    **dict.fromkeys(("incident.open", "incident.closed", "incident.story", "incident.count"), _EVIDENCE),
    **dict.fromkeys(("review.head", "review.page", "class.certificate"), _EVIDENCE),
    **dict.fromkeys(("trail-key", "trail-group", "audit.foreign_root"), _TRAIL),
    "vault.login": _DERIVED,
    "key.used": _HISTORY,
    "audit.shortage": _DERIVED,
    "notifying.room": _DERIVED,
    "node.disk_shortage": _DERIVED,
    "job.stalls": _DERIVED,
    "backup.deleted_key": _PASSING,
    **dict.fromkeys(("alerts/head", "alerts/history", "alerts/message", "alerts/open/posted"), _HISTORY),
    **dict.fromkeys(("alerts/open/alerts", "alerts/open/incidents", "alerts/open/deliveries"), _DERIVED),
    **dict.fromkeys(("backup.run", "backup.gap", "backup.verdict", "backup.restored"), _HISTORY),
    **dict.fromkeys(("backup.locked", "backup.archive_end"), _DERIVED),
    **dict.fromkeys(("drill.report", "drill.verdict", "drill.signer", "drill.canary_page"), _HISTORY),
    **dict.fromkeys(("runbook.run", "runbook.step", "failover.local", "keyring.rotation"), _HISTORY),
    **dict.fromkeys(("compliance.history", "slo.report", "slo.maintenance", "sql.usage"), _HISTORY),
    **dict.fromkeys(("compliance.sheet", "compliance.baseline", "compliance.drift", "compliance.search"), _DERIVED),
    **dict.fromkeys(("class.proposal", "security.familiar", "compliance.ends"), _DERIVED),
    **dict.fromkeys(("backup.gate", "backup.track", "restore.attempt", "restore.pending"), _PASSING),
    **dict.fromkeys(("drill.draft", "drill.envelope", "drill.injection", "runbook.order"), _PASSING),
    **dict.fromkeys(("class.inventory", "class.blocks", "compliance.session", "security.lockout"), _PASSING),
    **dict.fromkeys(("upgrade.run", "upgrade.node", "upgrade.itinerary", "upgrade.consent"), _PASSING),
    **dict.fromkeys(("shard.decision", "shard.ledger", "shard.seasons"), _SHARDS),
    **dict.fromkeys(
        ("watermark-told", "watermark-heard", "region-behind", "strong-unused-votes", "unknown-copies"), _REGIONS
    ),
}
SAVED_RECORDS = {kind: fate for kind, fate in RECORDS.items() if isinstance(fate, Saved)}


def saved_kind(path: str) -> Saved | None:
    """Returns how a record is saved, or None where this release saves no such record."""
    return next((fate for kind, fate in SAVED_RECORDS.items() if path.startswith(f"{kind}/")), None)


def to_do(name: str) -> str:
    """Returns what operators have to do because a table or a kind of record was left out."""
    fate = RECORDS.get(name) or TABLES.get(name)
    return fate.to_do if isinstance(fate, LeftOut) else f"{name} is not restored"
