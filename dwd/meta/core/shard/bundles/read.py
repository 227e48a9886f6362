"""Answers the queries for bundles, the blocks that several small objects share."""

from dwd.base.errors import InvalidArgument
from dwd.base.ids import BlockId
from dwd.meta.core.shard import blocks
from dwd.meta.core.shard.bundles import members, schema
from dwd.meta.core.shard.bundles.commands import (
    BundleAnswer,
    BundleRow,
    FindBundle,
    FindNames,
    NamesAnswer,
    NextDueBundle,
    OwnedMember,
)
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX
from dwd.meta.core.shard.resharding import bounds, foreign
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.meta.core.tx import Reader

_DUE = (
    f"SELECT bundle FROM bundles INDEXED BY bundles_sparse WHERE {schema.SPARSE}",
    "SELECT bundle FROM members INDEXED BY members_leaving WHERE class IS NOT NULL",
)
_WITH_DEAD_BYTES = (
    "SELECT bundle FROM bundles WHERE bundle > ? AND live < length"
    " AND (SELECT bucket FROM members WHERE members.bundle = bundles.bundle LIMIT 1) = ? ORDER BY 1 LIMIT 1"
)


def answer(reader: Reader, query: FindBundle | NextDueBundle) -> BundleAnswer:
    """Finds the requested bundle. The result is empty if the shard's schema does not support bundles yet."""
    if not schema.is_supported(reader):
        return BundleAnswer(bundle=None)
    if isinstance(query, FindBundle):
        return BundleAnswer(bundle=_read_bundle(reader, query.block))
    if query.bucket:
        bounds.require_trimmed(reader)
        row = reader.row(_WITH_DEAD_BYTES, (query.after, query.bucket))
        return BundleAnswer(bundle=_read_bundle(reader, row[0]) if row else None)
    if bounds.read_trim_bounds(reader) is not None:  # it is not known yet which members other shards use
        return BundleAnswer(bundle=None)
    if query.thorough:
        return _find_sparse_bundle(reader, query.after)
    due = [row[0] for sql in _DUE if (row := reader.row(f"{sql} AND bundle > ? ORDER BY 1 LIMIT 1", (query.after,)))]
    return BundleAnswer(bundle=_read_bundle(reader, min(due)) if due else None)


def _find_sparse_bundle(reader: Reader, after: BlockId) -> BundleAnswer:
    statement = "SELECT bundle, 8 * live <= 7 * length FROM bundles WHERE bundle > ? ORDER BY 1 LIMIT ?"
    page = list(reader.rows(statement, (after, QUERY_PAGE_MAX)))
    for name, is_due in page:
        if is_due:
            return BundleAnswer(bundle=_read_bundle(reader, name), searched_to=name)
    return BundleAnswer(bundle=None, searched_to=page[-1][0] if page else b"")


def find_original_ids(reader: Reader, query: FindNames) -> NamesAnswer:
    if len(query.blocks) > QUERY_PAGE_MAX:
        raise InvalidArgument("meta.limit", f"a question names at most {QUERY_PAGE_MAX} blocks")
    bounds.require_trimmed(reader)
    names = []
    for block in query.blocks:
        if row := blocks.find_by_original_id(reader, block):
            names.append(BlockId(row[blocks.NAME] or block))
        elif schema.is_supported(reader) and members.find(reader, block):
            names.append(block)
    return NamesAnswer(names=tuple(names))


def _read_bundle(reader: Reader, block: BlockId) -> BundleRow | None:
    row = blocks.find_by_original_id(reader, block)
    if row is None:
        return None
    name = BlockId(row[blocks.NAME] or block)
    living = tuple(
        OwnedMember(member=entry.member, key=entry.key.decode(), storage_class=entry.storage_class)
        for entry in members.list_members(reader, name)
    )
    owned = OwnedBlock(stored=blocks.decode_stored_block(row), bucket=row[blocks.BUCKET], key=row[blocks.KEY].decode())
    claimed = any(foreign.is_held_for_other_shards(reader, entry.member.block) for entry in living)
    return BundleRow(name=name, owned=owned, members=living, claimed=claimed) if living else None
