"""Reads and applies the stored runbooks that a cluster configuration file declares."""

from typing import cast

from dwd.api.admin.kinds.fields import attribute_errors_to
from dwd.api.admin.kinds.handler import Call, Entry, Handler
from dwd.features.context import FeatureContext
from dwd.features.runbooks.store import RunbookStore
from dwd.features.runbooks.wiring import runbook_context


class RunbookEntry(Entry):
    source: str
    """The runbook's YAML as a text, written after `source: |`. It has the same name as this entry."""


class RunbookHandler(Handler[RunbookEntry]):
    model, read_method = RunbookEntry, "Runbooks/LintRunbook"

    async def read(self) -> dict[str, RunbookEntry]:
        self._store = RunbookStore(runbook_context(cast("FeatureContext", self.context)))
        self._sources = self._store.read_local_sources()
        return {name: RunbookEntry(source=source) for name, source in self._sources.items()}

    async def plan_put(self, name: str, wanted: RunbookEntry, _current: RunbookEntry | None) -> list[Call]:
        """Validates the runbook, and returns the call that stores it."""
        with attribute_errors_to("source"):
            await self._store.check(name, wanted.source, self._sources)
        self._sources[name] = wanted.source
        return [Call("Runbooks/PutRunbook", {"name": name, "source": wanted.source})]

    async def plan_removal(self, name: str, _current: RunbookEntry) -> list[Call]:
        return [Call("Runbooks/RemoveRunbook", {"name": name})]
