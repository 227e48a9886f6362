"""Builds the warnings and errors for when dwctl and a node run different releases.

A mismatch is not fatal, because newer releases only add fields to RPC messages.
"""

from __future__ import annotations

import re

from dwctl.invocation import current_invocation
from dwd.base.errors import VersionRefused
from dwd.base.version import VERSION


def describe_release_mismatch(theirs: str) -> str:
    """Returns a warning if the node's release, `theirs`, has a different major or minor version than dwctl.

    Otherwise returns an empty string. `dwctl upgrade` commands expect older nodes, so they get no warning about those.
    """
    if not _parse_release(theirs) or _parse_release(theirs)[:2] == _parse_release(VERSION)[:2]:
        return ""
    if _parse_release(theirs) > _parse_release(VERSION):
        return (
            f"warning: dwctl {VERSION} is older than the node (dwd {theirs}), so output may be incomplete; "
            "upgrade dwctl"
        )
    if current_invocation().upgrading:
        return ""
    return f"warning: dwctl {VERSION} is newer than the node (dwd {theirs}), which may reject or ignore new features"


def unsupported_method_error(theirs: str, details: str) -> VersionRefused:
    """Returns the error for an RPC method that the node does not have. `theirs` is the node's release."""
    if _parse_release(theirs) > _parse_release(VERSION):
        return VersionRefused(
            "dwctl.later_daemon",
            f"dwctl {VERSION} is older than the node (dwd {theirs}), which no longer supports this request: {details}",
            hint=f"install dwctl {theirs}",
        )
    release = f" ({theirs}; dwctl is {VERSION})" if theirs not in {"", VERSION} else ""
    return VersionRefused(
        "dwctl.earlier_daemon",
        f"the node runs an older dwd{release}, which does not support this request: {details}",
        hint="put a node of this version first in the context, or upgrade the node; see `dwctl cluster status`",
    )


def _parse_release(release: str) -> tuple[int, ...]:
    return tuple(int(number) for number in re.findall(r"\d+", release)[:3])
