"""Says what bounds the rows of the state machines' statements that have no effective LIMIT."""

from tests.support.sql_plans import Loop

_ONE_ROW = (
    *("position", "bounds", "closing", "trimming", "write_gate", "cluster", "shard_map", "staged_layout"),
    *("account_sums", "charter"),
)
SMALL = {
    **dict.fromkeys(_ONE_ROW, "one row"),
    "sessions": "SESSIONS_MAX",
    "migrations": "one row for each of MIGRATIONS",
    # A shard.
    "counters": "a fixed set of names",
    "fences": "FENCES_MAX",
    "holds": "HOLDS_MAX",
    "layout_use": "LAYOUTS_MAX",
    "pacts": "100 strong buckets",
    "vigils": "one row for each restore job: JOBS_KEPT_MAX",
    "bucket_blocks bucket": "one row for each redundancy scheme and number of missing fragments",
    "debts bucket key slot": "REGION_ID_MAX",
    "decisions bucket": "DECISIONS_MAX",
    "feeds bucket": "REGION_ID_MAX",
    "leaves bucket": "the leaves of a Merkle tree of fixed depth",
    "list_rows list": "the blocks of one part, of at most 5 GiB",
    "members bundle": "MEMBERS_MAX",
    "objects bucket key": "one row, whose `version` is 0",
    "outbox_drafts bucket key": "the writes of one key that Paxos has not decided yet",
    "parts upload": "10,000 parts",
    "trash_totals bucket": "one row for each bucket that had the name within the trash's period",
    "uploads bucket key": "UPLOADS_PER_KEY_MAX",
    # The control group.
    "api_tokens": "TOKENS_MAX",
    "authorities": "BESIDE_MAX",
    "devices": "NODES_MAX and DEVICES_PER_NODE_MAX",
    "jobs": "JOBS_LIVE_MAX and JOBS_KEPT_MAX",
    "join_tokens": "TOKENS_MAX",
    "layouts": "LAYOUTS_MAX",
    "named_keys": "NAMED_KEYS_MAX",
    "nodes": "NODES_MAX",
    "operators": "OPERATORS_MAX",
    "remotes": "REMOTES_MAX",
    "removed_nodes": "REMOVED_MAX",
    "reshardings": "at most one row for each shard",
    "setting_changes": "CHANGES_KEPT",
    "settings": "SETTINGS_MAX",
    "shard_ranges": "one row for each shard",
    "tally_streams": "STREAMS_MAX",
    "accounts kind name": "one row for each time that the name was created",
    "access_keys user": "KEYS_PER_USER_MAX",
    "bucket_documents bucket": "KINDS_MAX",
    "iam kind name": "the attributes of one entity",
    "tallies series": "QUARTERS_MAX and MINUTES_KEPT_SECONDS",
    "tally_causes series": "CAUSES_MAX",
    # The audit log.
    "streams": "STREAMS_MAX",
}
"""Tables with a small bound. Column names after a table's name mean the rows that agree in these columns."""

ONE_TIME = (
    "migrations.",
    "shard.holdings.upgrade",
    "shard.resharding.merge",
    "shard.resharding.split.",
    "shard.usage.schema.narrow_totals",
)
"""Functions that read whole tables by design: upgrades, and the making of new databases in a split or a merge."""

_BY_REASON = {
    "The caller stops reading rows when its page is full.": """
        audit.read._Selector._collect_matches READS chunks
        control.events.read._read_page READS event_subjects
        control.events.read._read_page READS events
        control.keys._scan_secrets READS access_keys
        control.keys._scan_secrets READS buckets
        control.keys._scan_secrets READS records
        control.records.table.list_records READS records
        control.replication.accounts.list_accounts READS accounts
        control.replication.accounts.summarize_accounts READS accounts
        shard.read_objects._read_older_versions READS versions
        shard.read_objects.list_objects READS objects
        shard.read_objects.list_versions READS objects
        shard.read_objects.list_versions READS tombstones
        shard.read_uploads.list_uploads READS uploads
        shard.trash.read._iter_rows READS trash
    """,
    "The same, and only rows that agree in key and stamp are sorted.": """
        shard.read_objects.list_versions SORTS objects
        shard.read_objects.list_versions SORTS versions
    """,
    "The caller has chosen a short range, usually with a statement that has a limit.": """
        audit.apply._trim READS chunks
        audit.apply._trim READS spans
        audit.read._Selector._find_candidate_spans SKIPS spans
        audit.rows.roots_between READS roots
        control.read.summarize_users READS iam
        shard.changelog.holds._trim READS history
        shard.holdings._list_by_bucket READS bucket_blocks
        shard.outbox.recorder.Outbox._remove READS outbox
        shard.read_aging._scan_objects SKIPS objects
        shard.replication.backlog_pages._count READS entries
        shard.replication.backlog_pages._count SKIPS debts
        shard.replication.backlog_pages._count SORTS debts
        shard.replication.feed.advance READS entries
        shard.resharding.read._estimate_span READS objects
        shard.usage.read.sum_folders SORTS objects
        shard.usage.read.sum_folders SORTS trash
        shard.usage.read.sum_folders SORTS uploads
        shard.usage.read.sum_folders SORTS versions
    """,
    "It runs only for data with at most COPIES_MAX references, and each of these rows is one.": """
        shard.trash.keep._weigh READS trash
    """,
    "It counts a whole table, for which SQLite reads pages and decodes no row.": """
        control.buckets.create_bucket READS buckets
        control.users.create_user READS users
        shard.cursors.set_cursor READS cursors
        shard.read_blocks.read_shard_counts READS drains
        shard.resharding.read._find_median READS objects
    """,
    "It grows up to a limit such as BUCKETS_MAX or USERS_MAX, and is no part of reading or writing an object.": """
        control.bucket_names.group_by_policy SORTS buckets
        control.documents.buckets_with_document READS bucket_documents
        control.events.read._read_causal_chain READS events
        control.iam.regions.list_key_accounts READS accounts
        control.iam.regions.list_unapplied READS accounts
        control.iam.table.describe_entities READS iam
        control.iam.table.group_users_by_login READS iam
        control.iam.table.list_names READS iam
        control.iam.table.list_page SORTS iam
        control.iam.table.list_page SORTS users
        control.iam.table.list_with_prefix SORTS iam
        control.protections.regions.list_protected_names READS accounts
        control.protections.stored.list_classified_buckets READS records
        control.read.admin_keys SORTS access_keys
        control.read.list_admin_users READS users
        control.read.list_deleting_buckets READS buckets
        control.read.oldest_access_key SORTS access_keys
        control.records.table._require_room READS records
        control.records.table.count_records READS records
        control.records.table.list_paths READS records
        control.replication.local_changes.start_replication READS access_keys
        control.replication.local_changes.start_replication READS buckets
        control.replication.local_changes.start_replication READS users
        control.replication.named_keys.list_accounts READS accounts
        control.replication.record_accounts.list_paths READS accounts
        control.replication.record_accounts.list_paths READS records
        control.slo_counters.table._evict_idle_series SORTS tallies
        shard.archive._count_scheme_use READS bucket_blocks
        shard.cursors.delete_cursors READS cursors
        shard.holdings.read_block_counts SORTS bucket_blocks
        shard.outbox.read._list_subscriptions SKIPS subscriptions
        shard.read_blocks.read_shard_counts READS buckets
        shard.resharding.read._find_median READS buckets
        shard.usage.read.count_old_versions READS old_totals
        shard.trash.drop._iter_oldest SORTS trash_totals
    """,
    "Nothing bounds it but a queue that workers empty. A bound needs a new index or a new command.": """
        shard.archive._count_scheme_use READS gc
        shard.deferred_moves._has_pending_manifest_deletion SKIPS drains
        shard.read_blocks.list_garbage SKIPS gc
        shard.replication.anti_entropy._list_pending SKIPS debts
        shard.replication.anti_entropy._read_failed_deliveries SKIPS debts
        shard.replication.bucket_setup.start_replication READS debts
        shard.replication.feed.has_unsent_deletions SKIPS entries
        shard.replication.feed.list_acked_tombstones SKIPS entries
        shard.replication.filters.find_neighbor_versions SKIPS entries
        shard.replication.read.read_key_state SKIPS entries
        shard.replication.read_conflicts._read_page SKIPS displaced
        shard.replication.read_conflicts.run_query READS displaced
        shard.resharding.trim._Claims.step SKIPS drains
        shard.strong.read._find_cleanup_work SKIPS drafts
        shard.waiting_moves.schedule_retries READS restores
    """,
    "It passes over a sibling's rows after a split. The changelog also has rows that only hold a version's data.": """
        shard.changelog.read._read_history SKIPS history
        shard.trash.drop._iter_oldest SKIPS trash
        shard.trash.read._iter_totals SORTS trash
    """,
    "It grows with the shard or the key. Only a job, a pass over a device or an operator's question runs it.": """
        shard.bundles.read.answer SKIPS bundles
        shard.read_blocks.count_blocks_on_devices SORTS blocks
        shard.read_blocks.list_blocks_after SORTS blocks
        shard.replication.anti_entropy._read_key_entries SKIPS debts
        shard.replication.anti_entropy._read_key_entries SKIPS entries
        shard.trash.drop._select_by_key SKIPS trash
    """,
    "It grows with a bucket's unfinished uploads. Only an operator's question and the metric of sizes run it.": """
        shard.usage.read._decode_usage READS uploads
    """,
}
EXCEPTIONS = frozenset(line.strip() for lines in _BY_REASON.values() for line in lines.strip().splitlines())
"""The accepted loops over large tables, each as its function, its `Cost` and its table."""


def find_small_range(loop: Loop) -> str | None:
    """Returns the entry of SMALL that bounds the loop, if there is one."""
    for entry in SMALL:
        table, *columns = entry.split()
        if table == loop.table and loop.fixed_columns.issuperset(columns):
            return entry
    return None
