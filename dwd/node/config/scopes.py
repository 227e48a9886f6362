"""Declares for each setting of dwd.toml whether it belongs to the machine or to the cluster, and who notices it.

`dwctl settings` stores those of the cluster, and `dwctl doctor` expects all nodes to agree on them. Those that clients
notice must also agree between a region and its standby.

Invariant: importing this module fails unless every setting is declared exactly once.
Hazard: a setting that names a file, a program or a trusted key must belong to the machine, so that no API changes it.
"""

from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen
from dwd.node.config.load import sections_of
from dwd.node.config.settings import Settings


@frozen
class SettingScope:
    is_cluster: bool
    is_noticed: bool = False
    """Whether a client that works with one value can fail with another."""
    is_live: bool = False
    """Whether a running node applies a change. Otherwise it needs a restart."""
    is_regional: bool = False
    """Whether clients depend on it, but each region has its own value. It is then neither compared nor restored."""


_MACHINE = {
    "node": "name data_dir identity_dir region zone rack",
    "listen": "grpc s3 admin advertise regions tokens",
    "rpc": "bulk bulk_port bulk_sockets_max",
    "cluster": "seeds region_proxies verify_moves",
    "tls": "s3_certificate s3_key admin_certificate admin_key postgres_certificate postgres_key",
    "egress": "proxy proxy_credentials_file no_proxy ca_file",
    "crypto": "fips",
    "device": "path weight zone rack rotating",
    "arbiter": "enabled",
    "s3": "default_profile requests_max start_wait_seconds",
    "gateway": "workers worker_bytes_max worker_silence_seconds",
    "rest": "proxy_protocol tls_proxy published_on_loopback public_bucket_metrics requests_max",
    "console": "url",
    "postgres": "enabled listen proxy_protocol tls_proxy connections_max",
    "raft": "slow_sync_ms open_databases shard_processes_max snapshot_bytes_per_second log_bytes_max",
    "blocks": "device_processes metadata_copy reserve_percent volume_bytes",
    "repair": "bytes_per_second concurrent_blocks",
    "telemetry": "log_level log_format otlp_endpoint otlp_metrics_seconds trace_slow_seconds trace_share",
    "advisories": "database public_key database_days_max pip_audit osv_url nvd_url period_days fail_on ignore",
    "kubernetes": "stateful_set account_dir",
    "limits": """
        calls_max calls_per_peer_max s3_connections_max connections_per_address_max admin_connections_max transfers_max
        slow_upload_bytes_total fast_upload_bytes_total document_bytes_total grpc_connections_max head_bytes_total
    """,
    "stop": "notice_seconds drain_seconds",
    "upgrade": "hook",
}
_CLUSTER = {
    "identity": "certificate_minutes operator_certificate_minutes",
    "s3": "inline_bytes_max bundled_bytes_max bucket_log_seconds",
    "rest": "requests_per_second burst",
    "console": "idle_minutes",
    "postgres": "idle_minutes",
    "raft": """
        tick_ms election_ticks heartbeat_ticks lease_reads thrifty relay_above relay_fan_out hibernate_seconds
        hand_over_seconds snapshot_entries trailing_entries
    """,
    "blocks": "dead_after_seconds layout_settle_seconds layout_retire_seconds small_block_bytes read_balance",
    "gc": "deletes_per_second orphan_grace_seconds",
    "limits": "queue_seconds client_idle_seconds stalled_bytes_per_second head_seconds",
}
_REGIONAL = {"s3": "trusted_proxies proxy_protocol"}
_REGIONAL_LIVE = {"s3": "public_url"}
_CLUSTER_LIVE = {"tls": "s3_certificate_id"}
"""A standby may have another certificate. The readiness trial finds out whether clients can use it."""
_NOTICED = {
    "s3": "region signature_v2 header_line_bytes_max requests_per_second burst",
    "console": "enabled users",
    "postgres": "infer_parameter_types",
}
_NOTICED_LIVE = {
    "s3": "domain other_domains website_domain any_region customer_keys_over_http uploads_without_hash public_metrics",
    "tls": "s3_plain_too",
}


def _declare(*groups: tuple[dict[str, str], SettingScope]) -> dict[str, SettingScope]:
    declared = [
        (f"{section}.{key}", scope)
        for table, scope in groups
        for section, keys in table.items()
        for key in keys.split()
    ]
    names = [name for name, _ in declared]
    existing = {f"{section}.{key}" for section, model in sections_of(Settings).items() for key in model.model_fields}
    if wrong := existing.symmetric_difference(names) | {name for name in names if names.count(name) > 1}:
        raise InvariantViolation(f"{__name__} must declare each setting once: {', '.join(sorted(wrong))}")
    return dict(declared)


SCOPES = _declare(
    (_MACHINE, SettingScope(is_cluster=False)),
    (_CLUSTER, SettingScope(is_cluster=True)),
    (_CLUSTER_LIVE, SettingScope(is_cluster=True, is_live=True)),
    (_REGIONAL, SettingScope(is_cluster=True, is_regional=True)),
    (_REGIONAL_LIVE, SettingScope(is_cluster=True, is_live=True, is_regional=True)),
    (_NOTICED, SettingScope(is_cluster=True, is_noticed=True)),
    (_NOTICED_LIVE, SettingScope(is_cluster=True, is_noticed=True, is_live=True)),
)
"""The scope of each setting, by its name, such as "s3.domain"."""
