"""Reads and plans changes to the backup repositories and policies that a declarative configuration file lists.

Removing an entry from the file deletes no backups.
"""

import asyncio
from collections.abc import Iterable
from typing import Any, ClassVar, cast

from pydantic import model_validator

from dwd.api.admin.kinds.fields import (
    Bytes,
    Count,
    Days,
    Keyword,
    Rate,
    Seconds,
    attribute_errors_to,
    reserve_name,
)
from dwd.api.admin.kinds.handler import (
    Call,
    Entry,
    Handler,
    InvalidField,
    Names,
    Reference,
    Secret,
    require_unchanged,
    reveal_secret,
)
from dwd.api.admin.kinds.remote_access import can_contact, open_remote_bucket
from dwd.base.choices import match_spelling
from dwd.base.errors import AlreadyExists, DwError
from dwd.features.backup.api.backups import build_policy_settings
from dwd.features.backup.capture.intervals import choose_first_interval
from dwd.features.backup.capture.policies import POLICIES_MAX, check_policy, schedule_name
from dwd.features.backup.catalogue.entries import HOLD_BYTES_DEFAULT, Policy, check_name, policies, repos
from dwd.features.backup.catalogue.lookup import open_named_repo, open_target_at, parse_location, require_repo
from dwd.features.backup.context import dr_context
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.core.timetable import Timetable
from dwd.features.backup.maintenance import status
from dwd.features.backup.maintenance.registry import REPOS_MAX, check_directory
from dwd.features.backup.repository.identities import Identity, parse_identity, wrap
from dwd.features.backup.repository.repository import Repository, open_repository, require_empty
from dwd.features.backup.repository.targets.as_of import make_s3_target, split_as_of
from dwd.features.backup.repository.targets.port import Target
from dwd.features.backup.schedules import Schedule, schedules
from dwd.features.context import FeatureContext

OPEN_SECONDS = 5.0
_ON_TARGET = ("recipients", "escrows", "lock_days")
_KEYWORDS: tuple[tuple[str, str, dict[str, object]], ...] = (
    ("schedule", "off", {"schedule": ""}),
    ("hold_bytes", "auto", {"hold_bytes": HOLD_BYTES_DEFAULT, "hold_bytes_fixed": False}),
    ("archive_interval_seconds", "auto", {"archive_interval_seconds": 0}),
)


class UpkeepEntry(Entry):
    schedule: Keyword
    zone: str = "UTC"


class RepositoryEntry(Entry):
    never_reset = ("recipients", "escrows", "lock_days", "remote_class", "upkeep")
    depends_on: ClassVar = {"read_only": ("take_over",)}

    location: str
    """/a/directory or REMOTE:bucket/prefix. It cannot be changed."""
    recipients: Names | None = None
    """The public keys that open the backups. A new repository requires one."""
    escrows: Names | None = None
    lock_days: Days | None = None
    remote_class: str | None = None
    """The remote's storage class for the files with object data. It cannot be changed."""
    upkeep: dict[Keyword, UpkeepEntry] | None = None
    """Maintenance schedules by task name: `catalogue`, `content`, `restore` or `prune`."""
    identity: Secret = None
    """The private key of an existing repository. It requires read_only or take_over, and is not stored."""
    read_only: bool = False
    take_over: bool = False
    """Whether this cluster replaces the previous one as the repository's only writer."""


class BackupPolicyEntry(Entry):
    never_reset = ("archive_interval_seconds",)
    depends_on: ClassVar = {"prefix": ("bucket",), "hold_bytes_fixed": ("hold_bytes",)}

    repo: str
    bucket: str = ""
    """Empty means the whole cluster."""
    prefix: str = ""
    schedule: Keyword = ""
    """A cron expression, or hourly, daily, weekly or monthly. Empty or off means manual backups only."""
    zone: str = "UTC"
    window_seconds: Seconds = 0
    continuous: bool = False
    urgent: bool = False
    bytes_per_second: Rate = 0
    hold_bytes: Bytes = HOLD_BYTES_DEFAULT
    """By default, the limit follows the free space."""
    hold_bytes_fixed: bool = False
    """Whether `hold_bytes` is the limit even at its default value. An entry with only `hold_bytes` implies it."""
    rpo_objective_seconds: Seconds = 0
    archive_interval_seconds: Seconds | None = None
    """How long a continuous policy collects changes; 0 follows the RPO. If omitted, a policy keeps its interval."""
    keep_last: Count = 0
    """If this and all other keep_ fields are 0, all backups are kept."""
    keep_daily: Count = 0
    keep_weekly: Count = 0
    keep_monthly: Count = 0
    keep_yearly: Count = 0
    keep_point_in_time_days: Days = 0

    @model_validator(mode="before")
    @classmethod
    def translate_keywords(cls, entry: Any) -> Any:
        """Accepts `off` and `auto` where `dwctl backup policy set` does."""
        for key, word, meaning in _KEYWORDS if isinstance(entry, dict) else ():
            if match_spelling(str(entry.get(key)), [word]) == word:
                entry = entry | meaning
        return entry


class RepositoryHandler(Handler[RepositoryEntry]):
    """Handles the repository entries of a configuration file.

    `read` contacts each repository's directory or bucket, because only that holds the recipients (the public keys that
    backups are encrypted for).
    """

    model, read_method = RepositoryEntry, "Repositories/ShowRepository"

    async def read(self) -> dict[str, RepositoryEntry]:
        self._dr = dr = dr_context(cast("FeatureContext", self.context))
        stored = {record.name: record.value async for record in repos(dr).each()}
        times = {record.name: record.value.timetable async for record in schedules(dr).each()}
        entries, self._names = {}, set(stored)
        self._by_location = {repo.location.rstrip("/"): name for name, repo in stored.items()}
        for name, on_target in zip(stored, await asyncio.gather(*map(self._read_target, stored)), strict=True):
            upkeep = {
                work: UpkeepEntry(schedule=timetable.cron, zone=timetable.zone)
                for work in status.WORKS
                if (timetable := times.get(status.schedule_name(name, work)))
            }
            entries[name] = RepositoryEntry(
                location=stored[name].location,
                read_only=stored[name].read_only,
                remote_class=stored[name].remote_class or None,
                upkeep=upkeep,
                **on_target,
            )
        return entries

    def normalize(self, _name: str, wanted: RepositoryEntry, current: RepositoryEntry | None) -> RepositoryEntry:
        if wanted.upkeep:
            unscheduled = {work for work in status.WORKS if getattr(wanted.upkeep.get(work), "schedule", "") == "off"}
            upkeep = {work: entry for work, entry in wanted.upkeep.items() if work not in unscheduled}
            wanted = wanted.model_copy(update={"upkeep": upkeep})
        if current is None:
            return wanted
        unchanged = {key: value for key, value in current if getattr(wanted, key) is None or key == "identity"}
        if wanted.take_over and current.read_only:
            return wanted.model_copy(update={**unchanged, "identity": wanted.identity})
        return wanted.model_copy(update={**unchanged, "take_over": False})

    def list_references(self, _name: str, entry: RepositoryEntry) -> Iterable[Reference]:
        if remote := _find_remote(entry.location):
            yield Reference("location", "remotes", remote)

    async def plan_put(self, name: str, wanted: RepositoryEntry, current: RepositoryEntry | None) -> list[Call]:
        check_name(name, "repository")
        reserve_name(self._names, name, REPOS_MAX, "repositories")
        _check_recipients(wanted)
        calls, upkeep = [], self._plan_maintenance(name, wanted, None if wanted.take_over else current)
        if current:
            require_unchanged(wanted, current, "location", "remote_class", hint="add a repository with another name")
            if current.recipients is None and any(getattr(wanted, key) is not None for key in _ON_TARGET):
                current = await self._inspect(
                    current, repos(self._dr).decrypt_secret(await require_repo(self._dr, name))
                )
        elif (existing := self._by_location.setdefault(wanted.location.rstrip("/"), name)) != name:
            raise InvalidField("location", f"repository {existing} has the same location", hint="choose another")
        if current is None or wanted.take_over:
            current = await self._preview_addition(wanted)
            keys = {"identity": reveal_secret(wanted.identity), "take_over": wanted.take_over}
            fields = keys if wanted.identity else wanted.model_dump(include=set(_ON_TARGET), exclude_none=True)
            fields |= {"remote_class": wanted.remote_class} if wanted.remote_class else {}
            calls.append(Call("Repositories/AddRepository", {"name": name, "location": wanted.location, **fields}))
        if wanted.lock_days is not None:
            require_unchanged(wanted, current, "lock_days", hint="omit it, or create a repository in another location")
        require_unchanged(wanted, current, "read_only", hint="to write to it, add `identity` and `take_over: true`")
        return calls + _plan_recipients(name, wanted, current) + upkeep

    async def plan_removal(self, name: str, _current: RepositoryEntry) -> list[Call]:
        self.warnings.append(f"the backups in {name} stay in place, but only an identity file can open them again")
        return [Call("Repositories/RemoveRepository", {"name": name})]

    async def _read_target(self, name: str) -> dict[str, Any]:
        try:
            async with asyncio.timeout(OPEN_SECONDS):
                return _describe_target(await open_named_repo(self._dr, name))
        except DwError, TimeoutError:
            self.warnings.append(f"repository {name} cannot be opened, so exports omit its recipients and lock_days")
            return {}

    async def _preview_addition(self, wanted: RepositoryEntry) -> RepositoryEntry:
        """Returns the entry as it will be once the repository is added."""
        if wanted.read_only + wanted.take_over != bool(wanted.identity) or not (wanted.identity or wanted.recipients):
            hint = "give `recipients` for a new one, or `identity` with either `read_only` or `take_over`"
            raise InvalidField("", "it is not clear whether to create or to attach this repository", hint=hint)
        with attribute_errors_to("identity"):
            identity = parse_identity(reveal_secret(wanted.identity)) if wanted.identity else None
        if wanted.take_over:
            self.warnings.append(f"no other cluster can back up to {wanted.location} once it is taken over")
        return await self._inspect(wanted, identity) if self.may_call("Repositories/AddRepository") else wanted

    async def _inspect(self, entry: RepositoryEntry, key: Identity | bytes | None) -> RepositoryEntry:
        """Returns the entry with the recipients and lock period that the existing repository has.

        If `key` is None, only checks that a new repository can be created at the entry's location.
        """
        with attribute_errors_to("location"):
            remote, bucket_name, prefix = parse_location(entry.location)
        if remote:
            if not can_contact(self, remote):
                return entry
            async with open_remote_bucket(self, remote, bucket_name) as bucket:
                target = make_s3_target(bucket, prefix, split_as_of(entry.location)[1])
                return await self._inspect_target(target, entry, key)
        try:
            async with asyncio.timeout(OPEN_SECONDS):
                await check_directory(self._dr, entry.location)
                return await self._inspect_target(await open_target_at(self._dr, entry.location), entry, key)
        except TimeoutError:
            raise InvalidField("location", "the directory did not respond in time", hint="check its mount") from None
        except DwError as error:
            raise InvalidField("location", error.message, hint=error.hint) from None

    async def _inspect_target(
        self, target: Target, entry: RepositoryEntry, key: Identity | bytes | None
    ) -> RepositoryEntry:
        if key is not None:
            repository = await open_repository(target, key, scratch=self._dr.scratch)
            return entry.model_copy(update=_describe_target(repository))
        try:
            await require_empty(target)
        except AlreadyExists as error:
            hint = "to use the repository there again, add `identity: {from_file: PATH}` and `take_over: true`"
            raise InvalidField("location", error.message, hint=hint) from None
        if entry.lock_days and not await target.can_retain():
            hint = "use a bucket created with object lock, or omit lock_days"
            raise InvalidField("lock_days", "this target does not support object lock", hint=hint)
        return entry

    def _plan_maintenance(self, name: str, wanted: RepositoryEntry, current: RepositoryEntry | None) -> list[Call]:
        if wanted.upkeep is None:
            return []
        works = [work for work in status.WORKS if not (wanted.read_only and work == status.PRUNE)]
        for work, entry in wanted.upkeep.items():
            if work not in works:
                raise InvalidField("upkeep", f"cannot schedule {work[:32]!r}", hint=f"use one of: {', '.join(works)}")
            with attribute_errors_to("upkeep"):
                _ = Timetable(cron=entry.schedule, zone=entry.zone).next_after(self.context.clock.unix_ms())
        calls, off = [], UpkeepEntry(schedule="off")
        for work in works:
            entry = wanted.upkeep.get(work, off)
            if current is None or entry != (current.upkeep or {}).get(work, off):
                fields = {"name": name, "work": work, "cron": entry.schedule, "zone": entry.zone}
                calls.append(Call("Repositories/ScheduleUpkeep", fields))
        return calls


class BackupPolicyHandler(Handler[BackupPolicyEntry]):
    model, read_method = BackupPolicyEntry, "Backups/ListBackupPolicies"

    async def read(self) -> dict[str, BackupPolicyEntry]:
        dr = dr_context(cast("FeatureContext", self.context))
        times = {record.name: record.value async for record in schedules(dr).each(schedule_name(""))}
        entries = {
            record.name: _describe_policy(record.value, times.get(schedule_name(record.name)))
            async for record in policies(dr).each()
        }
        self._names = set(entries)
        self._read_only = {record.name async for record in repos(dr).each() if record.value.read_only}
        return entries

    def normalize(
        self, _name: str, wanted: BackupPolicyEntry, current: BackupPolicyEntry | None, /
    ) -> BackupPolicyEntry:
        if "hold_bytes" in wanted.model_fields_set and "hold_bytes_fixed" not in wanted.model_fields_set:
            wanted = wanted.model_copy(update={"hold_bytes_fixed": wanted.hold_bytes == HOLD_BYTES_DEFAULT})
        if current and not wanted.schedule and wanted.window_seconds == current.window_seconds:
            wanted = wanted.model_copy(update={"window_seconds": 0})  # a kept window ends with its schedule
        if wanted.archive_interval_seconds is not None:
            return wanted
        interval = current.archive_interval_seconds if current else choose_first_interval(wanted.rpo_objective_seconds)
        return wanted.model_copy(update={"archive_interval_seconds": interval})

    def list_references(self, _name: str, entry: BackupPolicyEntry) -> Iterable[Reference]:
        yield Reference("repo", "backup_repositories", entry.repo)
        if entry.bucket:
            yield self.build_bucket_reference("bucket", entry.bucket)

    async def plan_put(self, name: str, wanted: BackupPolicyEntry, _current: BackupPolicyEntry | None) -> list[Call]:
        check_name(name, "policy")
        reserve_name(self._names, name, POLICIES_MAX, "backup policies")
        planned = self.planned.get("backup_repositories", {}).get(wanted.repo)
        if planned.read_only if planned else wanted.repo in self._read_only:
            raise InvalidField("repo", f"repository {wanted.repo} is read-only", hint="take it over, or use another")
        if wanted.window_seconds and not wanted.schedule:
            raise InvalidField("window_seconds", "a window requires a schedule", hint="add `schedule`, or omit it")
        scope = Scope(bucket=wanted.bucket, prefix=wanted.prefix)
        check_policy(
            Policy(
                repo=wanted.repo,
                scope=scope,
                hold_bytes=wanted.hold_bytes,
                bytes_per_second=wanted.bytes_per_second,
                continuous=wanted.continuous,
                rpo_seconds=wanted.rpo_objective_seconds,
                archive_interval_seconds=wanted.archive_interval_seconds or 0,
            )
        )
        for field_name, cron in (("zone", "daily"), ("schedule", wanted.schedule or "daily")):
            with attribute_errors_to(field_name):
                _ = Timetable(cron=cron, zone=wanted.zone).next_after(self.context.clock.unix_ms())
        return [Call("Backups/SetBackupPolicy", {"name": name, "settings": dict(wanted)})]

    async def plan_removal(self, name: str, _current: BackupPolicyEntry) -> list[Call]:
        return [Call("Backups/RemoveBackupPolicy", {"name": name})]


def _find_remote(location: str) -> str:
    return location.partition(":")[0] if ":" in location and not location.startswith("/") else ""


def _check_recipients(entry: RepositoryEntry) -> None:
    for field_name in ("recipients", "escrows"):
        with attribute_errors_to(field_name):
            for recipient in getattr(entry, field_name) or ():
                _ = wrap(recipient, b"")
    if set(entry.recipients or ()) & set(entry.escrows or ()):
        raise InvalidField("escrows", "a key is both a recipient and an escrow", hint="list it only once")
    if entry.recipients == () and not entry.escrows:
        raise InvalidField("recipients", "nobody could open the backups", hint="list at least one recipient")


def _plan_recipients(name: str, wanted: RepositoryEntry, current: RepositoryEntry) -> list[Call]:
    old, old_escrows = set(current.recipients or ()), set(current.escrows or ())
    new = old if wanted.recipients is None else set(wanted.recipients)
    new_escrows = old_escrows if wanted.escrows is None else set(wanted.escrows)
    if (old, old_escrows) == (new, new_escrows):
        return []
    if wanted.read_only:
        raise InvalidField(
            "recipients", "a read-only repository keeps its recipients", hint="omit them and the escrows"
        )
    fields = {
        "name": name,
        "add": sorted(new - old),
        "add_escrows": sorted(new_escrows - old_escrows),
        "remove": sorted((old | old_escrows) - new - new_escrows),
    }
    return [Call("Repositories/ChangeRecipients", fields)]


def _describe_target(repository: Repository) -> dict[str, Any]:
    config = repository.config
    return {
        "recipients": tuple(key.recipient for key in config.recipients if not key.escrow),
        "escrows": tuple(key.recipient for key in config.recipients if key.escrow),
        "lock_days": config.lock_days,
    }


def _describe_policy(policy: Policy, schedule: Schedule | None) -> BackupPolicyEntry:
    settings = build_policy_settings(policy, schedule)
    return BackupPolicyEntry(**{name: getattr(settings, name) for name in BackupPolicyEntry.model_fields})
