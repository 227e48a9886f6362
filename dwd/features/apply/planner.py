"""Validates a cluster configuration file, and lists the admin API calls that make the cluster match it.

Nothing here changes the cluster. A plan depends only on the file and on the cluster's present state, so an interrupted
apply can be rerun.
"""

import asyncio
import secrets
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from pydantic import SecretStr, ValidationError

from dwd.api.admin.kinds.handler import Call, Handler, InvalidField
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import METHODS, require_may_call
from dwd.base.cluster_file.problems import PROBLEMS_MAX, SCHEMA_HINT, KeyPath, Problem, explain_errors, suggest_spelling
from dwd.base.errors import AlreadyExists, Busy, Conflict, InvalidArgument, NotFound, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.units import join_first_few
from dwd.features.apply.entries import Fields, find_format
from dwd.features.apply.memory import Memory
from dwd.meta.core.control.iam.entities import BUILT_IN_POLICIES
from dwd.meta.core.control.rows import Role

ENTRIES_PER_TURN = 32
NAMES_PER_NOTE_MAX = 50


@frozen(kw_only=False)
class Change:
    action: str
    section: str
    name: str
    before: Fields
    after: Fields


@dataclass
class Plan:
    changes: list[Change] = field(default_factory=list)
    calls: list[tuple[KeyPath, Call]] = field(default_factory=list)
    problems: list[Problem] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    mass_removals: list[str] = field(default_factory=list)
    """A text such as "3 of 4 buckets" for each section in which pruning would remove more than half of the entries."""
    unchanged: int = 0
    kept: list[Change] = field(default_factory=list)
    """The differences that applying the file leaves, such as a revoked key."""
    losses: list[str] = field(default_factory=list)
    not_compared: list[str] = field(default_factory=list)
    """Notes on what the comparison leaves out."""
    managed: set[str] = field(default_factory=set)
    """The file's entries, each labelled SECTION/NAME."""
    gone: set[str] = field(default_factory=set)
    """The entries of earlier files that the cluster will not have after this plan."""
    pruned: dict[str, tuple[Any, int]] = field(default_factory=dict)
    """The pruned entries that no file could bring back as they are, each with its number of revocations."""
    restored: set[str] = field(default_factory=set)
    disabling: set[str] = field(default_factory=set)
    """The disabled entries that are created in several steps, such as users and roles."""


class Planner:
    """Plans or exports a cluster file for one request. Its methods raise PermissionDenied and Unavailable."""

    def __init__(
        self, handlers: Mapping[str, Handler[Any]], role: Role, *, prune: bool = False, memory: Memory | None = None
    ) -> None:
        self._handlers, self._role, self._prune, self._memory = handlers, role, prune, memory
        self._secrets_not_compared: list[str] = []
        self._current: dict[str, dict[str, Any]] = {}
        self._wanted: dict[str, dict[str, Any]] = {}
        self._plan = Plan()
        for handler in handlers.values():
            handler.planned, handler.role = self._wanted, role

    async def export(self, sections: Iterable[str]) -> dict[str, Any]:
        """Exports the named sections, or else all. Raises InvalidArgument.

        Empty sections are included, because pruning and its diff cover only the sections of a file.
        """
        document: dict[str, Any] = {section: {} for section in list(sections) or self._handlers}
        for section, entries in document.items():
            if section not in self._handlers:
                hint = suggest_spelling(section, self._handlers)
                raise InvalidArgument("config.invalid", f"unknown section {section[:64]!r}", hint=hint)
            handler = self._handlers[section]
            require_may_call(self._role, PREFIX + handler.read_method)
            async for name, entry in iter_yielding(sorted((await self._read(section)).items())):
                entries[name] = find_format(handler.model).export(section, name, entry)
        return document

    async def plan(self, document: Mapping[str, Mapping[str, Any]]) -> Plan:
        for section in sorted(document.keys() - self._handlers.keys())[:PROBLEMS_MAX]:
            self._plan.problems.append(
                Problem((section,), "unknown section", suggest_spelling(section, self._handlers))
            )
        sections = [section for section in self._handlers if section in document]
        for section in sections:
            await self._plan_puts(section, document[section])
        for section in reversed(sections) if self._prune else ():
            await self._plan_removals(section, document[section])
        await self._check_references(document)
        removed = {(change.section, change.name) for change in self._plan.changes if change.action == "remove"}
        await self._check_removed_not_in_use(removed)
        for section in sections:
            async for name in iter_yielding(document[section]):
                with self._collect_problems(section, name):
                    self._handlers[section].check_planned(name, removed)
        self._plan.notes += self.list_warnings()
        await self._note_abandoned(document)
        self._note_not_compared(document, sections)
        self._plan.losses = [loss for handler in self._handlers.values() for loss in handler.losses]
        self._plan.notes += [f"applying the files deletes {loss}" for loss in self._plan.losses]
        return self._plan

    def list_warnings(self) -> list[str]:
        return [warning for handler in self._handlers.values() for warning in dict.fromkeys(handler.warnings)]

    async def _read(self, section: str) -> dict[str, Any]:
        if section not in self._current:
            self._current[section] = await self._handlers[section].read()
        return self._current[section]

    async def _plan_puts(self, section: str, entries: Mapping[str, Any]) -> None:
        handler, calls = self._handlers[section], {}
        require_may_call(self._role, PREFIX + handler.read_method)
        stored, entry_format = await self._read(section), find_format(handler.model)
        async for name, value in iter_yielding(entries.items()):
            with self._collect_problems(section, name):
                current = stored.get(name)
                self._plan.managed.add(f"{section}/{name}")
                if (wanted := await self._resolve_entry(section, name, entry_format.validate(value), current)) is None:
                    continue
                calls[name] = [] if wanted == current else await handler.plan_put(name, wanted, current)
                if not calls[name]:
                    is_kept = any((last.section, last.name) == (section, name) for last in self._plan.kept[-1:])
                    self._plan.unchanged += 0 if is_kept else 1
                    continue
                self._wanted.setdefault(section, {})[name] = wanted
                is_new = current is None or any(getattr(wanted, k) != getattr(current, k) for k in entry_format.secrets)
                if is_new and len(calls[name]) > 1 and not getattr(wanted, "enabled", True):
                    self._plan.disabling.add(f"{section}/{name}")
                action = "create" if current is None else "update"
                self._plan.changes.append(Change(action, section, name, *entry_format.compare(current, wanted)))
        await self._add_calls(section, calls)

    async def _resolve_entry(self, section: str, name: str, given: Any, current: Any) -> Any:
        """Returns the entry that the cluster is to have for the one in the file, or None if it is to have none."""
        handler, label = self._handlers[section], f"{section}/{name}"
        entry_format = find_format(handler.model)
        wanted = self._keep_omitted(section, name, self._restore_pruned(section, name, given, current), current)
        if self._memory and label in self._memory.disabling:
            wanted = handler.keep_disabled(name, wanted, wanted.model_copy(update={"enabled": False}))
        if (permitted := handler.drop_revoked(name, wanted, current)) != wanted:
            self._plan.kept.append(Change("keep", section, name, *entry_format.compare(current, wanted)))
        if (wanted := permitted) is None:
            return None
        entry_format.require_secrets(wanted, current)
        if current is None:
            return handler.normalize(name, wanted, None)
        stored_secrets = [key for key in entry_format.secrets if getattr(current, key)]
        if any(getattr(given, key) is None for key in stored_secrets):
            self._secrets_not_compared.append(label)
        wanted = await self._drop_forbidden_secrets(section, name, wanted, current)
        wanted = handler.normalize(name, wanted, current)
        if (kept := handler.list_kept_fields(name, given, wanted)) and self._prune:
            implied = wanted.model_copy(update={key: getattr(given, key) for key in kept})
            self._plan.kept.append(Change("keep", section, name, *entry_format.compare(wanted, implied)))
        if self._prune and not all(getattr(wanted, key) for key in stored_secrets):
            self._plan.pruned[label] = current, handler.count_revocations(name)
        return wanted

    def _restore_pruned(self, section: str, name: str, given: Any, current: Any) -> Any:
        """Returns the entry with the secrets and the disabled state that it would have kept without a prune.

        A secret returns with the fields that the file omits, because those may limit what it permits.
        """
        handler, label = self._handlers[section], f"{section}/{name}"
        entry_format = find_format(handler.model)
        keys = entry_format.list_missing_secrets(given, current) if current else [*entry_format.secrets, "enabled"]
        if not (keys and self._memory and (former := self._memory.find_pruned(label, handler.model))):
            return given
        self._plan.restored.add(label)
        if self._memory.get_revocations(label) != handler.count_revocations(name):
            return given
        entry = handler.normalize(name, given, former)  # it gives no stored secret to another server or user
        restored = {key: value for key, value in entry if key in keys and value is not None}
        if any(key in restored and getattr(given, key) is None for key in entry_format.secrets):
            self._plan.notes.append(f"{label} gets back the secret that it had before it was pruned")
            given = given if current else self._keep_omitted(section, name, given, former)
        return given.model_copy(update=restored)

    async def _note_abandoned(self, document: Mapping[str, Mapping[str, Any]]) -> None:
        """Names the entries that earlier files had, and that stay in the cluster although these files lack them."""
        labels = self._memory.managed - self._plan.managed if self._memory else set()
        for section, handler in self._handlers.items():
            names = {label.partition("/")[2] for label in labels if label.startswith(f"{section}/")}
            if not (names and handler.may_call(handler.read_method)):
                continue
            stored = (await self._read(section)).keys()
            self._plan.gone |= {f"{section}/{name}" for name in names - stored}
            if (left := sorted(names & stored)) and not (self._prune and section in document):
                listed = join_first_few((f"{section}/{name}" for name in left), NAMES_PER_NOTE_MAX)
                needs = "" if section in document else f" and a section such as `{section}: {{}}`"
                hint = f"if no other file has them, use --prune{needs}"
                self._plan.notes.append(f"applied earlier, not in these files, and staying: {listed}; {hint}")

    def _note_not_compared(self, document: Mapping[str, Mapping[str, Any]], sections: list[str]) -> None:
        for section in () if self._prune else sections:
            if extra := sorted(self._current[section].keys() - document[section].keys()):
                listed = join_first_few((f"{section}/{name}" for name in extra), NAMES_PER_NOTE_MAX)
                self._plan.not_compared.append(f"only in the cluster, which counts with --prune: {listed}")
        if self._secrets_not_compared:
            listed = join_first_few(self._secrets_not_compared, NAMES_PER_NOTE_MAX)
            self._plan.not_compared.append(f"secrets that were not given, and so not compared: {listed}")

    def _keep_omitted(self, section: str, name: str, wanted: Any, current: Any) -> Any:
        """Returns `wanted` with current values for the fields that the file omits, unless pruning."""
        entry_format = find_format(self._handlers[section].model)
        if self._prune or current is None or not (kept := entry_format.find_omitted(wanted, current)):
            return wanted
        self._plan.notes.append(
            f"{section}/{name} keeps what the file omits, unless you pass --prune: {', '.join(kept)}"
        )
        return wanted.model_copy(update=kept)

    async def _drop_forbidden_secrets(self, section: str, name: str, wanted: Any, current: Any) -> Any:
        """Removes the secrets from `wanted` unless the caller may replace them.

        Otherwise, a plan that reports no change would confirm that the caller had guessed the stored secret.
        """
        handler = self._handlers[section]
        keys = [key for key in find_format(handler.model).secrets if getattr(wanted, key) is not None]
        if not keys or self._role is Role.ADMIN:
            return wanted
        with_random_secrets = current.model_copy(update=dict.fromkeys(keys, SecretStr(secrets.token_hex(16))))
        given = current.model_copy(update={key: getattr(wanted, key) for key in keys})
        try:
            calls = await handler.plan_put(name, given, with_random_secrets)
        except InvalidArgument, AlreadyExists:
            calls = []
        if calls and all(self._role in METHODS[PREFIX + call.method].roles for call in calls):
            return wanted
        self._plan.notes.append(f"{section}/{name}: only an admin can compare or change its secret")
        return wanted.model_copy(update=dict.fromkeys(keys))

    async def _plan_removals(self, section: str, entries: Mapping[str, Any]) -> None:
        handler, stored, calls = self._handlers[section], await self._read(section), {}
        async for name in iter_yielding(sorted(stored.keys() - entries.keys())):
            with self._collect_problems(section, name):
                if removal := await handler.plan_removal(name, stored[name]):
                    calls[name] = removal
                    self._plan.changes.append(Change("remove", section, name, {}, {}))
                    self._plan.gone.add(label := f"{section}/{name}")
                    has_secrets = any(getattr(stored[name], key) for key in find_format(handler.model).secrets)
                    if has_secrets or not getattr(stored[name], "enabled", True):
                        self._plan.pruned[label] = stored[name], handler.count_revocations(name)
                else:
                    self._plan.notes.append(f"{section}/{name} is never pruned")
                    if handler.reports_unpruned:
                        self._plan.kept.append(Change("keep", section, name, {}, {}))
        if 2 * len(calls) > len(stored):
            self._plan.mass_removals.append(f"{len(calls)} of {len(stored)} {section}")
        await self._add_calls(section, calls)

    async def _add_calls(self, section: str, by_name: Mapping[str, list[Call]]) -> None:
        paths = {id(call): (section, name) for name, calls in by_name.items() for call in calls}
        if paths:
            with self._collect_problems(section):
                combined = await self._handlers[section].combine([call for calls in by_name.values() for call in calls])
                self._plan.calls += [(paths.get(id(call), (section,)), call) for call in combined]

    async def _check_references(self, document: Mapping[str, Mapping[str, Any]]) -> None:
        for section, entries in self._wanted.items():
            async for name, entry in iter_yielding(entries.items()):
                for target in self._handlers[section].list_references(name, entry):
                    stored, given = await self._read(target.kind), document.get(target.kind, {})
                    exists = target.exists or target.name in stored or target.name in given
                    if exists or len(self._plan.problems) >= PROBLEMS_MAX:
                        continue
                    message = f"{target.kind}/{target.name[:64]} is neither in the cluster nor in the file"
                    built_in = BUILT_IN_POLICIES if target.kind == "policies" else ()
                    hint = suggest_spelling(
                        target.name, [*built_in, *given, *stored][:2_000], f"add it to the section {target.kind}"
                    )
                    self._plan.problems.append(Problem((section, name, target.field_name), message, hint))

    async def _check_removed_not_in_use(self, removed: set[tuple[str, str]]) -> None:
        for section, handler in self._handlers.items() if removed else ():
            async for name, entry in iter_yielding((await self._read(section) | self._wanted.get(section, {})).items()):
                for target in () if (section, name) in removed else handler.list_references(name, entry):
                    if (target.kind, target.name) in removed:
                        message = f"it cannot be pruned, because {section}/{name} uses it"
                        hint = "add it to the file, or remove both"
                        self._plan.problems.append(Problem((target.kind, target.name), message, hint))

    @contextmanager
    def _collect_problems(self, *path: str) -> Iterator[None]:
        problems = self._plan.problems
        try:
            yield
        except ValidationError as error:
            if len(problems) < PROBLEMS_MAX:
                schema = find_format(self._handlers[path[0]].model).adapter.json_schema()
                problems.extend(explain_errors(error, schema, path))
        except (InvalidArgument, NotFound, Conflict, AlreadyExists, SafetyRefused, Busy) as error:
            key = error.field_name if isinstance(error, InvalidField) else ""
            inner = filter(None, key.split(".") if len(path) > 1 else [key])  # the name of a setting has dots
            problems.append(Problem((*path, *inner), error.message, error.hint or SCHEMA_HINT))


async def iter_yielding[T](items: Iterable[T]) -> AsyncIterator[T]:
    """Yields the items, and lets the event loop run other tasks after every ENTRIES_PER_TURN items."""
    for count, item in enumerate(items, start=1):
        yield item
        if not count % ENTRIES_PER_TURN:
            await asyncio.sleep(0)
