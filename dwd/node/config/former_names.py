"""Translates deprecated names of sections, keys and environment variables to their current names.

A former name works in every later release, with a warning. `dwd migrate` rewrites a file to the present names.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from dwd.base.frozen import frozen
from dwd.base.releases import series_for_active_version
from dwd.features.upgrade.offline.catalogue import OFFLINE
from dwd.features.upgrade.offline.settings_text import find_parent_table
from dwd.node.config.faults import Fault


@frozen
class FormerName:
    """A deprecated name that was found in the file or in the environment."""

    found: str
    now: str
    version: int
    """The cluster version that introduced the new name."""
    doubled: bool = False
    """Whether the new name is also set."""

    @property
    def is_accepted(self) -> bool:
        return not self.doubled

    @property
    def fault(self) -> Fault:
        """The message for the operator. It is only a warning if the name `is_accepted`."""
        message = f"was renamed to {self.now} in dwd {series_for_active_version(self.version).name}"
        hint = "rename the variable" if self.found.isupper() else "run `dwd migrate`"
        if self.doubled:
            message, hint = f"{message}, and both are set", "keep one of them"
        else:
            hint += " after the upgrade is finalized"
        return Fault(path=self.found, message=message, hint=hint, rule="key", allowed=f"only {self.now}")


def rename_deprecated_keys(tree: dict[str, Any]) -> Iterator[FormerName]:
    """Renames the deprecated sections and keys in `tree`, and yields each deprecated name found."""
    for renaming in OFFLINE.renamings:
        for former, now in renaming.names:
            holder, name = find_parent_table(tree, former)
            if name in holder:
                new_name = now.rpartition(".")[2]
                yield FormerName(found=former, now=now, version=renaming.version, doubled=new_name in holder)
                holder.setdefault(new_name, holder.pop(name))


def rename_deprecated_variables(env: dict[str, str], prefix: str) -> Iterator[FormerName]:
    """Renames deprecated variables that begin with `prefix` in `env`, and yields each of them."""
    for renaming in OFFLINE.renamings:
        for pair in renaming.names:
            former, now = (prefix + name.replace(".", "_").upper() for name in pair)
            is_section = "." not in pair[0]
            for variable in sorted(env):
                if variable.startswith(f"{former}_") if is_section else variable == former:
                    new_name = now + variable.removeprefix(former)
                    yield FormerName(found=variable, now=new_name, version=renaming.version, doubled=new_name in env)
                    env.setdefault(new_name, env.pop(variable))
