"""Looks up which of the control Raft group's tables and records a backup saves.

Features declare this for each kind of resource that they store.
"""

from dwd.api.admin.kinds.declaration import KINDS
from dwd.features.backup.core.control_kinds import PAUSED
from dwd.meta.core.control.backup_rules import LeftOut, Saved


def collect_table_rules() -> dict[str, Saved | LeftOut]:
    return {name: rule for kinds in KINDS.load_all() for kind in kinds for name, rule in kind.tables.items()}


def collect_record_rules() -> dict[str, Saved | LeftOut]:
    return {name: rule for kinds in KINDS.load_all() for kind in kinds for name, rule in kind.records.items()}


def collect_saved_kinds() -> dict[str, Saved]:
    """Returns the kinds of records that backups save, sorted by name.

    The kind PAUSED comes last. It holds the records that a restore has brought back but not yet activated.
    """
    saved = {name: rule for name, rule in collect_record_rules().items() if isinstance(rule, Saved)}
    return {name: saved[name] for name in sorted(saved, key=lambda name: (name == PAUSED, name))}


def find_backup_rule(path: str) -> Saved | None:
    """Returns the rule for backing up the record at `path`, or None if this release does not back it up."""
    return next((rule for name, rule in collect_saved_kinds().items() if path.startswith(f"{name}/")), None)


def describe_manual_step(name: str) -> str:
    """Returns what operators have to do after a restore, because backups omit the named table or kind of record."""
    rule = collect_record_rules().get(name) or collect_table_rules().get(name)
    return rule.to_do if isinstance(rule, LeftOut) else f"{name} is not restored"
