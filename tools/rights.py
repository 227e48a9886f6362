"""Writes docs/rights.md from what the features declare."""

from dwd.api.plugins.access import EVERYBODY, role_name
from dwd.api.plugins.registry import REGISTERED
from dwd.meta.core.control.rows import Role

HEAD = """# Rights

`make docs` generates this page. It lists the roles that may call each method of the admin API, and that may start,
pause, resume and cancel each kind of job. Unlisted methods are refused. Some methods also check their arguments.

A method marked * is also allowed while the control group has no quorum."""


def reference() -> str:
    lines = [HEAD]
    for feature in REGISTERED.values():
        lines += ["", f"## {feature.name}", "", "| method or job | who |", "| --- | --- |"]
        for service in feature.services:
            for method, access in service.access.items():
                who = _names(access.roles) + ["nodes"] * access.nodes + ["join tokens"] * access.joiners
                lines.append(f"| `{service.name}/{method}`{' *' * access.without_control} | {', '.join(who)} |")
        lines += (f"| `{job.name}` | {', '.join(_names(job.roles))} |" for job in feature.jobs)
    return "\n".join(lines) + "\n"


def _names(roles: frozenset[Role]) -> list[str]:
    return ["every role"] if roles == EVERYBODY else sorted(map(role_name, roles))
