"""Stores the operators' own runbooks by name. A run copies the runbook, so later edits do not affect that run."""

from collections.abc import Mapping

from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.json_form import to_json
from dwd.base.units import KIB
from dwd.features.runbooks.context import RunbookContext
from dwd.features.runbooks.library import get_built_in_source, load, shipped

KIND = "runbook.source"
RUNBOOKS_MAX, TOTAL_BYTES_MAX = 100, 384 * KIB
"""The limits on the number and total size of stored runbooks.

They keep all runbooks within one page of a record listing, which a node can read without a quorum.
"""


@frozen
class StoredRunbook:
    source: str


class RunbookStore:
    """Manages stored runbooks. Its async methods raise the errors of `Records`."""

    def __init__(self, context: RunbookContext) -> None:
        self._context, self._records = context, context.records(KIND, StoredRunbook)

    def read_local_sources(self) -> dict[str, str]:
        """Returns the sources by name from this node's copy, which needs no quorum and may be behind."""
        return {record.name: record.value.source for record in self._records.read_local(self._context.meta.view)}

    async def read_source(self, name: str) -> str:
        """Returns the current source of a stored or built-in runbook. Raises NotFound."""
        record = None if name in shipped() else await self._records.find(name)
        return record.value.source if record else get_built_in_source(name)

    async def check(self, name: str, source: str, stored: Mapping[str, str]) -> None:
        """Raises InvalidArgument unless the runbook can be added to the `stored` runbooks."""
        if name in shipped() or name == "runs":  # the console has /ui/runbooks/runs
            raise InvalidArgument("runbook.invalid", f"the name {name} is reserved", hint="choose another name")
        if (own_name := (await load(self._context, source)).name) != name:
            message = f"the runbook calls itself {own_name}, not {name[:64]!r}"
            raise InvalidArgument("runbook.invalid", message, hint="use the same name in both places")
        sizes = [len(to_json(StoredRunbook(source=text))) for text in {**stored, name: source}.values()]
        if len(sizes) > RUNBOOKS_MAX or sum(sizes) > TOTAL_BYTES_MAX:
            message = f"a cluster can store at most {RUNBOOKS_MAX} runbooks, totaling {TOTAL_BYTES_MAX // KIB} KiB"
            raise InvalidArgument("runbook.invalid", message, hint="remove some before you add others")

    async def put(self, name: str, source: str) -> None:
        """Validates and stores a runbook. Raises the errors of `check`."""
        await self.check(name, source, {record.name: record.value.source async for record in self._records.each()})
        await self._records.put(name, StoredRunbook(source=source))
        await self._context.meta.freshness.refresh_or_expire()

    async def remove(self, name: str) -> None:
        """Deletes a stored runbook. Raises NotFound."""
        if await self._records.find(name) is None:
            message = f"stored runbook {name[:64]!r} not found"
            raise NotFound("runbook.not_found", message, hint="see `dwctl runbook list`")
        await self._records.remove(name)
        await self._context.meta.freshness.refresh_or_expire()
