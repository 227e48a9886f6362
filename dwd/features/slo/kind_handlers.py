"""Reads and applies the SLOs of a cluster configuration file.

Only objectives that an operator has applied are listed. The default objectives, which depend on the setting
`blocks.tier`, are not.
"""

import asyncio
import json
from collections.abc import Iterable
from typing import Annotated, ClassVar

from pydantic import Field

from dwd.api.admin.kinds.fields import (
    in_unit,
)
from dwd.api.admin.kinds.handler import Call, Entry, Handler, InvalidField, Reference
from dwd.base.errors import InvalidArgument
from dwd.base.slo.objectives import APPLIED, APPLIED_MAX, Indicator, RequestClass
from dwd.features.slo.catalogue import Catalogue
from dwd.features.slo.core.openslo import TARGET_MAX, TARGET_MIN, read_objectives

_APPLY = "Slos/ApplyObjectives"


class ObjectiveEntry(Entry):
    depends_on: ClassVar = {"request_class": ("indicator",), "bound_seconds": ("indicator",)}

    indicator: Indicator
    target: Annotated[float, Field(ge=TARGET_MIN, le=TARGET_MAX)]
    """The share that has to be good, such as 0.999."""
    bucket: str = ""
    request_class: RequestClass | None = None
    """Required for latency."""
    bound_seconds: Annotated[float, in_unit("seconds", float)] = 0.0
    """Required for latency and replication lag."""


class ObjectiveHandler(Handler[ObjectiveEntry]):
    """Reads and applies the objectives of a configuration file.

    The API replaces all objectives at once, so each planned call also includes the changes that were planned before it.
    """

    model, read_method = ObjectiveEntry, "Slos/ListObjectives"

    async def read(self) -> dict[str, ObjectiveEntry]:
        objectives = Catalogue(self.context.meta, self.context.clock).read_local()
        entries = {
            objective.name: ObjectiveEntry.model_validate(objective, from_attributes=True)
            for objective in objectives
            if objective.source == APPLIED
        }
        self._documents = {name: _format_openslo(name, entry) for name, entry in entries.items()}
        return entries

    def list_references(self, _name: str, entry: ObjectiveEntry) -> Iterable[Reference]:
        return [self.build_bucket_reference("bucket", entry.bucket)] if entry.bucket else []

    async def plan_put(self, name: str, wanted: ObjectiveEntry, _current: ObjectiveEntry | None) -> list[Call]:
        """Validates the objective, and returns a call that applies it along with all the others."""
        if len(self._documents.keys() | {name}) > APPLIED_MAX:
            raise InvalidField("", f"at most {APPLIED_MAX} objectives are allowed", hint="remove some first")
        await _validate_openslo(document := _format_openslo(name, wanted))
        self._documents[name] = document
        return self._plan()

    async def plan_removal(self, name: str, _current: ObjectiveEntry) -> list[Call]:
        del self._documents[name]
        return self._plan()

    async def combine(self, calls: list[Call]) -> list[Call]:
        """Keeps only the last call, which includes the changes of all earlier ones."""
        return calls[-1:]

    def _plan(self) -> list[Call]:
        return [Call(_APPLY, {"openslo": "\n---\n".join(self._documents.values())})]


async def _validate_openslo(document: str) -> None:
    try:
        _ = await asyncio.to_thread(read_objectives, document)
    except InvalidArgument as error:
        hint = "latency requires request_class and bound_seconds, and replication lag requires bound_seconds"
        raise InvalidField("", error.message.removeprefix("line 1: "), hint=hint) from None


def _format_openslo(name: str, entry: ObjectiveEntry) -> str:
    measured = {"indicator": entry.indicator, "bucket": entry.bucket, "class": entry.request_class}
    source = {"metricSource": {"type": "dwd", "spec": {key: value for key, value in measured.items() if value}}}
    metric: object = {"thresholdMetric": source} if entry.bound_seconds else {"ratioMetric": {"raw": source}}
    bound = {"op": "lte", "value": entry.bound_seconds} if entry.bound_seconds else {}
    spec = {"indicator": {"spec": metric}, "objectives": [{"target": entry.target, **bound}]}
    return json.dumps({"apiVersion": "openslo/v1", "kind": "SLO", "metadata": {"name": name}, "spec": spec})
