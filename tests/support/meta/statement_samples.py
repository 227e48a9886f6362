"""Gives sample values for the parts of the state machines' SQL that depend on a request or a caller."""

from dwd.meta.core.control import keys, quotas
from dwd.meta.core.control import read as control_read
from dwd.meta.core.migrations.catalogue import MIGRATIONS
from dwd.meta.core.migrations.migration import ROWS, Walk
from dwd.meta.core.shard import objects, read_changes, read_objects
from dwd.meta.core.shard.bundles import read as bundles
from dwd.meta.core.shard.changelog import read as changelog
from dwd.meta.core.shard.changelog import recorder
from dwd.meta.core.shard.column_scan import read as column_scan
from dwd.meta.core.shard.replication import slots
from dwd.meta.core.shard.resharding import split, trim
from dwd.meta.core.shard.restore import read as restore
from dwd.meta.core.shard.trash import schema as trash
from tests.support.sql_statements import Samples

_VERSION_TABLES = ("versions", "displaced", "drafts")
_SIDES = ("main", "other")
_ENDS = [
    *(stage for stage in trim.STAGES if isinstance(stage, trim._Ends)),
    *(stage.first for stage in trim.STAGES if isinstance(stage, trim._WithTrash)),
    trim._Ends("trash", trash.PRIMARY_KEY),
]
_WALKS = [stage for stage in trim.STAGES if isinstance(stage, trim._Walk)]
_BACKFILL: Samples = {
    "walk": [Walk(table="tombstones", key=("bucket", "key"), change=f"DELETE FROM tombstones WHERE {ROWS}", done="0")],
    "batch.condition": ["(bucket, key) > (?, ?) AND (bucket, key) <= (?, ?)"],
    "_decode_cursor(cursor)": [()],
}

EVERYWHERE: Samples = {
    # Between a split and the end of its trim, these statements also pass over the sibling's rows.
    "bounds.own_rows_sql(reader)": ["TRUE"],
    "bounds.own_rows_sql(shard.tx)": ["TRUE"],
    "_bucket_select_sql(reader)": [control_read._PLAIN_BUCKETS, control_read._BUCKETS_WITH_DOCUMENTS],
    "table_of(version)": _VERSION_TABLES,
    "versions.table_of(slot.name)": _VERSION_TABLES,
}
BY_FUNCTION: dict[str, Samples] = {
    "audit.read._Selector._find_candidate_spans": {"len(terms)": [0, 2]},
    "audit.read._Selector._collect_matches": {"self._query.newest_first": [True, False]},
    "control.events.read._read_page": {"query.kinds": [(), ("node",)], "query.about": [(), ("a",), ("a", "b")]},
    "control.events.table.find": {"cause.kinds": [("node",)]},
    "control.keys.rewrap_boxes": {"change.kind": list(keys._TABLES)},
    "control.keys._scan_secrets": {"kind": list(keys._TABLES), "after": ["a"]},
    "control.quotas.set_quota": {"command.holder": list(quotas._TABLES)},
    "migrations.applied_table.has_rows": {"table": ["objects"]},
    "migrations.applied_table.run_query": {"table": ["objects"]},
    "migrations.backfill._find_batch": _BACKFILL,
    "migrations.backfill._migrate_batch": _BACKFILL,
    "migrations.backfill._verify_batch": _BACKFILL,
    "migrations.steps._run_forward": {"migration": MIGRATIONS},
    "migrations.steps._run_backward": {"migration": MIGRATIONS},
    "shard.blocks.ack_gc": {"len(ids)": [2]},
    "shard.bundles.read.answer": {"sql": bundles._DUE},
    "shard.changelog.read._read_oldest": {"select": [changelog._VERSIONS, changelog._DISPLACED]},
    "shard.changelog.recorder.ChangelogWriter._append": {"statement": [recorder._CHANGE, recorder._INHERIT]},
    "shard.column_scan.read._read_page": {"query.facts": [list(column_scan._CELLS)]},
    "shard.expire._find_if_all_unchanged": {"len(keys)": [2]},
    "shard.read_aging._scan_objects": {"len(traces)": [0, 2]},
    "shard.read_changes._read_page": {
        "statement": [read_changes._OBJECTS, read_changes._VERSIONS, read_changes._TOMBSTONES]
    },
    "shard.replication.slots.insert": {"len(row)": [slots._ROW.count(",") + 1]},
    "shard.resharding.merge_followers._merge_bucket_replication": {"side": _SIDES},
    "shard.resharding.merge_followers._merge_cursors": {"side": _SIDES},
    "shard.resharding.merge_followers._read_rows_by_side": {"side": _SIDES, "selected": ["* FROM {}.write_gate"]},
    "shard.resharding.merge_outbox.merge_tables": {"side": _SIDES},
    "shard.resharding.split._find_buckets_outside": {"table": [*split._BY_BUCKET, "subscriptions", "buckets"]},
    "shard.resharding.trim._Ends.step": {"self": _ENDS},
    "shard.resharding.trim._Walk.step": {"self": _WALKS},
    "shard.resharding.trim._delete": {"table": ["versions"], "primary_key": ["bucket, key, stamp"]},
    "shard.read_objects._find": {"extra": ["", read_objects._INLINE_DATA]},
    "shard.restore.read.read_known_keys": {"len(ordered)": [2]},
    "shard.restore.read._find_keys": {"statement": [restore._VERSIONED, restore._TOUCHED]},
    "shard.strong.bucket_configs.set_flag": {"command.mark.name": ["DOUBTED"]},
    "shard.versions.select_version_row": {"columns": [objects.VERSION_COLUMNS + read_objects._INLINE_DATA]},
}
