"""Warns scripts for release 1.4, where some commands reset the options that were omitted."""

from __future__ import annotations

from collections.abc import Mapping

from dwctl.output import print_stderr


def warn_of_kept_options(kept: Mapping[str, object]) -> None:
    """Warns in every output format. `kept` maps the argument that resets an option to whether its value stays."""
    if resets := [argument for argument, is_kept in kept.items() if is_kept]:
        print_stderr(f"warning: omitted options keep their earlier values; to reset them, pass {' '.join(resets)}\n")
