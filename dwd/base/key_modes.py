"""Decides whether the mode of a key file is acceptable, for the daemon and dwctl alike."""

from collections.abc import Mapping

ALLOW_READABLE_KEYS = "DWD_ALLOW_READABLE_KEYS"
FIXED_MODES_HINT = f"if the mount has fixed modes and nobody else can reach it, set {ALLOW_READABLE_KEYS}=true"


def is_exposed(mode: int, environment: Mapping[str, str]) -> bool:
    """Returns whether the mode opens a key to other users, and the environment does not allow that."""
    return bool(mode & 0o077) and environment.get(ALLOW_READABLE_KEYS, "").lower() not in {"true", "1", "yes", "on"}
