"""The kinds of events that this release records. A filter for another kind is refused, unless the history holds one."""

from __future__ import annotations

_BY_SUBJECT = {
    "advisories": "found cleared",
    "alert": "firing acknowledged resolved silence silence.added silence.ended rule escalation dead_letter outbox",
    "autopilot": "decided refused",
    "bucket": "created changed deleted",
    "channel": "set removed",
    "class": "changed disposed",
    "cluster": "created recovered",
    "compliance": "violated mended break_glass",
    "device": "added failed read_only lost retired draining undrained reweighted recovered",
    "failover": "began ended relieved",
    "group": "elected pinned",
    "incident": "opened updated closed",
    "job": "started paused resumed cancelling cancelled done failed taken_over",
    "layout": "staged applied retired",
    "maintenance": "began ended",
    "node": "joined moved draining drained undrained removed down up started",
    "object": "shared unshared",
    "protection": "ended key_disabled",
    "rebalance": "began ended",
    "region": "caught_up old_disks writes_withdrawn",
    "repair": "began ended",
    "review": "opened expired finished cancelled",
    "setting": "changed",
    "shard": "split merged decided",
    "slo": "applied reported",
    "sql": "suspicious view view.created view.dropped",
    "upgrade": "canary rolling upgraded finalizing finalized rolled_back stopped rolling_back node_switched "
    "node_failed finalize_refused region_shifted region_rolling region_held region_approved region_done region_failed",
}
KINDS = frozenset(
    {*_BY_SUBJECT, *(f"{subject}.{word}" for subject, words in _BY_SUBJECT.items() for word in words.split())}
)
"""It also holds their beginnings, such as "node"."""
