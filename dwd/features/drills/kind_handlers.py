"""Reads and applies the drill schedules and canary settings of a cluster configuration file."""

import json
from collections.abc import Iterable, Mapping
from typing import Annotated, cast

from pydantic import BeforeValidator, Field

from dwd.api.admin.kinds.fields import (
    Keyword,
    Seconds,
    attribute_errors_to,
)
from dwd.api.admin.kinds.handler import Call, Entry, Handler, InvalidField, Reference
from dwd.base.job_arguments import normalize_values
from dwd.base.units import DAY_SECONDS
from dwd.features.backup.context import dr_context
from dwd.features.backup.core.timetable import Timetable
from dwd.features.backup.schedules import schedules
from dwd.features.context import FeatureContext
from dwd.features.drills.canaries import BUCKET, EVERY_SECONDS_MAX, Canaries
from dwd.features.drills.core.spec import KIND, parse_spec
from dwd.features.drills.watch import SCHEDULES

_DEFAULT = "default"


def _stringify_scalar(value: object) -> object:
    return json.dumps(value) if isinstance(value, int | float) else value


class DrillEntry(Entry):
    """It has the name of its scenario."""

    schedule: Keyword
    """A cron expression, or hourly, daily, weekly or monthly."""
    zone: str = "UTC"
    window_seconds: Seconds = 0
    arguments: dict[
        str, Annotated[str, BeforeValidator(_stringify_scalar, json_schema_input_type=str | bool | float)]
    ] = Field(default_factory=dict)
    """The arguments of the job drill.run."""


class CanaryEntry(Entry):
    """Its name is `default`."""

    every_seconds: Seconds


class DrillHandler(Handler[DrillEntry]):
    model, read_method = DrillEntry, "Drills/ListDrills"

    async def read(self) -> dict[str, DrillEntry]:
        return {
            record.name.removeprefix(SCHEDULES): DrillEntry(
                schedule=record.value.timetable.cron,
                zone=record.value.timetable.zone,
                window_seconds=record.value.timetable.window_seconds,
                arguments=_drop_implied_arguments(record.value.arguments),
            )
            async for record in schedules(dr_context(cast("FeatureContext", self.context))).each(SCHEDULES)
        }

    def normalize(self, name: str, wanted: DrillEntry, _current: DrillEntry | None) -> DrillEntry:
        if wanted.arguments.get("scenario", name) != name:
            raise InvalidField("arguments", "the name of a drill is its scenario", hint="omit `scenario`")
        now = self.context.clock.unix_ms()
        with attribute_errors_to("arguments"):
            arguments = normalize_values(KIND, wanted.arguments, now)
        if arguments != normalize_values(KIND, wanted.arguments, now + DAY_SECONDS * 1_000):
            raise InvalidField("arguments", "a relative time would differ on each apply", hint="use a date, or omit it")
        return wanted.model_copy(update={"arguments": _drop_implied_arguments(arguments)})

    def list_references(self, _name: str, entry: DrillEntry) -> Iterable[Reference]:
        if repository := entry.arguments.get("repo"):
            yield Reference("arguments", "backup_repositories", repository)

    async def plan_put(self, name: str, wanted: DrillEntry, _current: DrillEntry | None) -> list[Call]:
        _ = parse_spec({**wanted.arguments, "scenario": name})
        if name == "key-loss":
            raise InvalidField("", "key-loss needs the escrow key, so it cannot be scheduled", hint="run it manually")
        with attribute_errors_to("schedule"):
            _ = Timetable(cron=wanted.schedule, zone=wanted.zone).next_after(self.context.clock.unix_ms())
        fields = {"scenario": name, "cron": wanted.schedule, **wanted.model_dump(exclude={"schedule"})}
        return [Call("Drills/ScheduleDrill", fields | {"replace": True})]

    async def plan_removal(self, name: str, current: DrillEntry) -> list[Call]:
        return [Call("Drills/ScheduleDrill", {"scenario": name, "arguments": current.arguments})]


class CanaryHandler(Handler[CanaryEntry]):
    model, read_method = CanaryEntry, "Drills/ListDrills"

    async def read(self) -> dict[str, CanaryEntry]:
        notes = await Canaries(dr_context(cast("FeatureContext", self.context))).read_latest_page()
        return {_DEFAULT: CanaryEntry(every_seconds=notes.every_seconds)} if notes.every_seconds else {}

    async def plan_put(self, name: str, wanted: CanaryEntry, current: CanaryEntry | None) -> list[Call]:
        if name != _DEFAULT:
            raise InvalidField("", "a cluster has only one series of canaries", hint=f"name it {_DEFAULT}")
        if wanted.every_seconds > EVERY_SECONDS_MAX:
            raise InvalidField("every_seconds", "the canary interval must be at most one hour", hint="try 10s")
        if wanted.every_seconds:
            self.planned_system_buckets.add(BUCKET)
        return [Call("Drills/SetCanaries", dict(wanted))] if current or wanted.every_seconds else []

    async def plan_removal(self, _name: str, _current: CanaryEntry) -> list[Call]:
        return [Call("Drills/SetCanaries", {"every_seconds": 0})]


def _drop_implied_arguments(arguments: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in sorted(arguments.items()) if value and name != "scenario"}
