"""Declares the jobs and settings that cannot remove protection. The others have an assessor.

Protection is whatever keeps stored data recoverable, or reports that it no longer is. Access rights do not count.
An admin method declares this in its .proto file. A test fails until each built-in name is declared.
Added features use `Feature.removes_protection`.
"""

from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import METHODS, REGISTERED
from dwd.features.approvals.core.operation import Treatment


def find_declared_treatment(name: str) -> Treatment | None:
    """Returns how to treat a method, job or setting that has no assessor, or None if it is harmless.

    An undeclared one never waits, so that features for earlier releases keep working. It alerts while a delay is set.
    """
    access = METHODS.get(PREFIX + name)
    if name in HARMLESS or (access is not None and access.is_harmless):
        return None
    for feature in REGISTERED.values():
        if name in feature.removes_protection:
            return Treatment.DESTRUCTIVE if feature.removes_protection[name] else None
    return Treatment.URGENT


def _split_names(text: str) -> frozenset[str]:
    return frozenset(text.split())


_JUDGED_BY_EFFECT = frozenset({"runbook.run", "trash.period"})
"""A runbook only leads to other calls, each of which is judged.

The period of the trash also depends on frameworks, so `dwd.features.approvals.trash` judges its effective value.
"""

_JOBS = _split_names("""
authority.drop authority.rotate backup.lock backup.run backup.verify bucket.copy cluster.verify device.drain
device.undrain drill.run failover.leader failover.node failover.zone keyring.rotate node.drain node.replace node.undrain
region.drain region.failback region.failover region.fence region.seed scrub shard.merge shard.move shard.split
trash.erase device.add device.replace node.restart upgrade.finalize upgrade.regions upgrade.roll upgrade.rollback
""")

_SETTINGS = _split_names("""
audit.hot_period audit.quota audit.retention_years audit.seal_after autopilot.enabled autopilot.grace
blocks.auto_convert blocks.default_profile blocks.tier classes.allowed_numbers classes.detect_percent
cluster.name
compliance.directory_people compliance.hipaa compliance.incident_silence compliance.iso27001 compliance.logoff
compliance.pci compliance.review_interval compliance.soc2 layout.automatic
notifications.outbox_bytes_max objects.default_compression objects.minio_compatible objects.new_buckets
regions.fallback_endpoints regions.strong_deleted_keys_max regions.trial_budget regions.when_cut_off scrub.window
security.brute_force.answer security.distributed.answer security.distributed.limit security.enumeration.answer
security.enumeration.limit security.learning_time security.listing_sweep.answer security.listing_sweep.limit
security.lock_familiar security.lockout_failures security.lockout_time security.new_network.answer security.rate.answer
security.rate.limit security.slow_rate security.spraying.answer security.spraying.limit security.strict_lockout
shards.daily_budget shards.dry_run shards.minimum_gap shards.mode shards.paused shards.split_bytes
shards.split_database_bytes shards.split_log_bytes shards.split_objects shards.split_operations shards.split_processor
shards.window slo.hold_risky_work slo.time_zone sql.cache sql.daily_bytes sql.enabled sql.memory sql.postgres_dialect
sql.queue_time sql.rows sql.sandbox_required sql.scanned_bytes sql.slots sql.temporary_space sql.threads sql.timeout
sql.user_slots sql.watch.answer sql.watch.failures storage_class.DEEP_ARCHIVE storage_class.EXPRESS_ONEZONE
storage_class.GLACIER storage_class.GLACIER_IR storage_class.INTELLIGENT_TIERING storage_class.ONEZONE_IA
storage_class.OUTPOSTS storage_class.REDUCED_REDUNDANCY storage_class.SNOW storage_class.STANDARD_IA version_max
blocks.layout_settle_seconds blocks.read_balance blocks.small_block_bytes console.enabled gc.deletes_per_second
limits.client_idle_seconds limits.head_seconds limits.queue_seconds limits.stalled_bytes_per_second
postgres.infer_parameter_types raft.election_ticks raft.hand_over_seconds raft.heartbeat_ticks raft.hibernate_seconds
raft.relay_above raft.relay_fan_out raft.snapshot_entries raft.thrifty raft.tick_ms raft.trailing_entries rest.burst
rest.requests_per_second s3.any_region s3.bundled_bytes_max s3.burst s3.domain s3.header_line_bytes_max
s3.inline_bytes_max s3.other_domains s3.public_url s3.region s3.requests_per_second s3.website_domain
""")
"""The switches of frameworks change only through methods, which are judged."""

HARMLESS = _JUDGED_BY_EFFECT | _JOBS | _SETTINGS

HARMLESS_DOCUMENTS = _split_names("""
acl classification cors encryption-options migration notification ownership policy public-access-block rules tagging
website
""")
"""The kinds of bucket documents. A classification changes only through methods, which are judged."""
