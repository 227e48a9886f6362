"""Proves that one record is in the audit log, without showing any other.

Source: RFC 9162, section 2.1.3.1.
"""

from collections.abc import Iterable, Sequence
from contextlib import aclosing

from dwd.base.errors import NotFound
from dwd.base.formats.audit.lines import proof_lines
from dwd.base.formats.audit.merkle import Tree, list_sibling_ranges
from dwd.base.formats.audit.records import Record
from dwd.base.formats.audit.roots import Root
from dwd.base.work import Work
from dwd.features.audit.retention.full_log import FullLog
from dwd.features.audit.retention.segments import PIECE_RECORDS
from dwd.runtime.turns import run_in_steps


async def build_inclusion_proof(history: FullLog, sequence: int) -> bytes:
    """Returns a Merkle inclusion proof in the verifier's format. If no root covers the record, one is signed first.

    Raises NotFound audit.no_such_record, and what `FullLog` raises.
    """
    root = await _ensure_root(history, sequence)
    runs = list_sibling_ranges(sequence - root.first, root.last - root.first + 1)
    trees = {range(root.first + run.start, root.first + run.stop): Tree() for run in runs}
    matches: list[Record] = []
    async with aclosing(history.iter_pages(root.first, root.last)) as pages:
        async for page in pages:
            matches += (record for record in page if record.sequence == sequence)
            await run_in_steps(_add_to_trees(trees.items(), page))
    return proof_lines(matches[0], (tree.root() for tree in trees.values()), root).encode()


async def _ensure_root(history: FullLog, sequence: int) -> Root:
    reader = history.reader
    root = await reader.root_of(sequence)
    if root is None and 1 <= sequence <= (await reader.head(fresh=True)).last:
        await reader.root_now()
        root = await reader.root_of(sequence)
    if root is None:
        raise NotFound("audit.no_such_record", f"audit record {sequence} not found", hint="see `dwctl audit query`")
    return root


def _add_to_trees(trees: Iterable[tuple[range, Tree]], page: Sequence[Record]) -> Work[None]:
    first = page[0].sequence
    for run, tree in trees:
        for record in page[max(0, run.start - first) : max(0, run.stop - first)]:
            tree.add(record.hash)
            if record.sequence % PIECE_RECORDS == 0:
                yield
