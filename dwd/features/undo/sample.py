"""Estimates what an undo would do, within a few seconds for a bucket of any size."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from contextlib import aclosing
from itertools import chain, zip_longest

from dwd.base.escaping import escape_invisible
from dwd.base.units import join_first_few
from dwd.features.backup.context import DrContext
from dwd.features.undo.decisions import ACTIONS, Decision, Selection
from dwd.features.undo.scan import Scanner
from dwd.features.undo.tally import Tally
from dwd.meta.core.shard.queries import ListRecentKeys
from dwd.meta.core.shard.trash.commands import ListTrash
from dwd.meta.trash.client import Trash
from dwd.runtime.concurrency import map_concurrent


class Sample:
    """The outcomes of the bucket's first keys, and then of those that changed last."""

    def __init__(self, dr: DrContext, scanner: Scanner) -> None:
        self._dr, self._scanner = dr, scanner
        self._by_writer = Counter[str]()
        self.tally = Tally()
        self.is_whole = False

    async def collect(self, seconds: float, keys_max: int) -> None:
        """Reads keys in their order, and if that does not reach the end, by time. Each part takes up to `seconds`."""
        dr, after = self._dr, ""
        limit = dr.deadline(seconds)
        async with aclosing(self._scanner.iter_pages()) as pages:
            async for page in pages:
                self._add(page.decisions)
                after, self.is_whole = page.after, page.is_last
                if sum(self.tally.counts.values()) >= keys_max or dr.clock.monotonic() > limit:
                    break
        if self.is_whole or not self._scanner.selection.created:
            return
        keys = await _list_recent_keys(dr, self._scanner.selection, after)
        limit = dr.deadline(seconds)
        for key in keys:
            if decision := await self._scanner.decide_key(key):
                self._add([decision])
            if dr.clock.monotonic() > limit:
                return

    def describe(self, *, names_keys: bool) -> list[str]:
        lines = list(self.tally.describe(names_keys=names_keys))
        if self._by_writer:
            counts = self._by_writer.most_common()
            names = (f"{escape_invisible(name) or 'unknown'}: {count:,}" for name, count in counts)
            lines.append(f"last writers of the keys that change: {join_first_few(names)}")
        if not self.is_whole:
            return [*lines, "the plan has examined only a part of the bucket; --list names all keys"]
        if not (self.tally.actions or self.tally.unresolved):
            lines.insert(0, "found no key that needs to change")
        if not (self._scanner.has_matched or self.tally.counts):
            lines.append(self._scanner.selection.spec.describe_no_match())
        return lines

    def _add(self, decisions: Iterable[Decision]) -> None:
        for decision in decisions:
            self.tally.add([decision])
            if decision.outcome in ACTIONS:
                self._by_writer[str(decision.writer)] += 1


async def _list_recent_keys(dr: DrContext, selection: Selection, after: str) -> list[str]:
    """Returns the last changed keys after `after`, in turn from the trash and from each shard."""
    spec, meta = selection.spec, dr.meta
    query = ListRecentKeys(
        bucket=spec.bucket, prefix=spec.prefix, after_key=after, since=spec.since, writer=spec.access_key or spec.user
    )
    answers = await meta.retry_on_wrong_shard(
        lambda: map_concurrent(
            meta.holders(spec.bucket), lambda group: meta.read_group(group, query, deadline=dr.deadline())
        ),
        deadline=dr.deadline(),
    )
    page = await Trash(meta, dr.clock).page(
        ListTrash(bucket=spec.bucket, created=selection.created, prefix=spec.prefix, since=spec.since, by_time=True)
    )
    removed = [entry.object.key for entry in page.entries if selection.selects(entry.removed, entry.removed_by)]
    turns = zip_longest(removed, *(answer.keys for answer in answers), fillvalue="")
    return [key for key in dict.fromkeys(chain.from_iterable(turns)) if key > after]
