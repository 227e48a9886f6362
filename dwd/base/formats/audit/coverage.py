"""Says which regions an audit query does not cover. Each region records only the requests that it serves."""

from collections.abc import Sequence

from dwd.base.regions import Federation


def list_omitted_regions(federation: Federation | None) -> list[str]:
    """Returns the names of the other regions. A witness is among them, because it serves operators."""
    return sorted(region.name for region in federation.other_regions()) if federation else []


def describe_omitted_regions(names: Sequence[str], verb: str = "query") -> str:
    """Returns the notice for these regions, or "" if there are none. `verb` is the `dwctl audit` command to name."""
    return (
        f"this audit log covers only this region, not requests to {', '.join(names)}; "
        f"also run `dwctl audit {verb} --this-region --context CONTEXT` with the context of each other region"
        if names
        else ""
    )
