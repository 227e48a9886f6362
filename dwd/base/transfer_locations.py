"""Finds the local bucket in the arguments of an import, copy or mirror job, for both dwctl and the admin API."""

from collections.abc import Mapping


def get_local_location(arguments: Mapping[str, str]) -> tuple[str, str]:
    """Returns the job's bucket in this cluster, and its prefix there. For a copy, they are those of the source."""
    if "from" in arguments:
        bucket, _, prefix = arguments["from"].partition("/")
        return bucket, prefix
    return arguments.get("here", ""), arguments.get("prefix", "")
