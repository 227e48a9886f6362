"""Translates deprecated names of sections, keys and environment variables to their current names.

A former name works in every later release, with a warning. `dwd migrate` rewrites a file to the present names.
"""

from collections.abc import Iterator
from typing import Any

from dwd.base.frozen import frozen
from dwd.node.config.faults import Fault
from dwd.node.config.settings_text import find_parent_table

RENAMED = {"sql": "postgres", "tls.sql_certificate": "tls.postgres_certificate", "tls.sql_key": "tls.postgres_key"}
"""The present name of each former section or key. A key stays in its section."""


@frozen
class FormerName:
    """A deprecated name that was found in the file or in the environment."""

    found: str
    now: str
    doubled: bool = False
    """Whether the new name is also set."""

    @property
    def is_accepted(self) -> bool:
        return not self.doubled

    @property
    def fault(self) -> Fault:
        """The message for the operator. It is only a warning if the name `is_accepted`."""
        message = f"was renamed to {self.now}"
        hint = "rename the variable" if self.found.isupper() else "run `dwd migrate`"
        if self.doubled:
            message, hint = f"{message}, and both are set", "keep one of them"
        return Fault(path=self.found, message=message, hint=hint, rule="key", allowed=f"only {self.now}")


def rename_deprecated_keys(tree: dict[str, Any]) -> Iterator[FormerName]:
    """Renames the deprecated sections and keys in `tree`, and yields each deprecated name found."""
    for former, now in RENAMED.items():
        holder, name = find_parent_table(tree, former)
        if name in holder:
            new_name = now.rpartition(".")[2]
            yield FormerName(found=former, now=now, doubled=new_name in holder)
            holder.setdefault(new_name, holder.pop(name))


def rename_deprecated_variables(env: dict[str, str], prefix: str) -> Iterator[FormerName]:
    """Renames deprecated variables that begin with `prefix` in `env`, and yields each of them."""
    for pair in RENAMED.items():
        former, now = (prefix + name.replace(".", "_").upper() for name in pair)
        is_section = "." not in pair[0]
        for variable in sorted(env):
            if variable.startswith(f"{former}_") if is_section else variable == former:
                new_name = now + variable.removeprefix(former)
                yield FormerName(found=variable, now=new_name, doubled=new_name in env)
                env.setdefault(new_name, env.pop(variable))
