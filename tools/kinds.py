"""Writes docs/configuration.md from the declared kinds."""

from itertools import groupby
from textwrap import fill

from dwd.api.admin.kinds.declaration import KINDS, Kind
from dwd.meta.core.control.backup_rules import LeftOut, Resumed, Saved

_HEAD = """\
# Kinds of configuration

`make docs` generates this page from the declarations that backups, rollbacks and `dwctl apply` use.

* **Section** is the kind's name in the files of `dwctl export` and `dwctl apply`.
* **Restored** applies to a restore of the whole cluster. "On connect" means after `--connect` or the takeover.
  "Manual task" means that the restore lists what you have to do.
* **Replicated** says whether other regions get it. Set up everything else in each region.

| Kind | Section | Restored | Replicated |
| --- | --- | --- | --- |"""
_ROLLBACK_HEAD = """
## What blocks a rollback

| Kind | Condition | Below [version](versions.md) |
| --- | --- | --- |"""


def reference() -> str:
    kinds = {kind.name: kind for declared in KINDS.load_all() for kind in declared}
    listed = [kind for kind in kinds.values() if kind.title]
    rows = [_format_row(kind, kinds[kind.stored_with or kind.name]) for kind in listed]
    notes = [fill(f"* **{kind.title}.** {kind.note}", 120, subsequent_indent="  ") for kind in listed if kind.note]
    checks = [row for kind in listed for row in _format_checks(kind)]
    return "\n".join([_HEAD, *rows, "", "## Exceptions", "", *notes, _ROLLBACK_HEAD, *checks, ""])


def _format_checks(kind: Kind) -> list[str]:
    blocking = groupby((check for check in kind.rollback_checks if not check.only_warns), lambda check: check.when)
    return [
        f"| {kind.title} | {when} | {', '.join(str(check.version) for check in group)} |" for when, group in blocking
    ]


def _format_row(kind: Kind, storage: Kind) -> str:
    section = f"`{kind.name}`" if kind.handler else ""
    return f"| {kind.title} | {section} | {_describe_restore(storage)} | {kind.replication.value} |"


def _describe_restore(kind: Kind) -> str:
    rules = [*kind.tables.values(), *kind.records.values()]
    if saved := next((rule for rule in rules if isinstance(rule, Saved)), None):
        return "yes" if saved.resumed is Resumed.AT_ONCE else saved.resumed.value
    return "manual task" if any(isinstance(rule, LeftOut) and rule.to_do for rule in rules) else "no"
