"""Queries all online sources. A failure marks the scan as incomplete, and the other sources are still queried."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import field, replace
from functools import partial
from urllib.parse import quote

from packaging.utils import InvalidName, canonicalize_name

from dwd.base.errors import Corrupt, Unavailable
from dwd.base.frozen import frozen
from dwd.features.vulnerabilities.core.external import read
from dwd.features.vulnerabilities.core.osv import OsvRecord
from dwd.features.vulnerabilities.core.values import Advisory, AdvisorySet, Component, Rating
from dwd.features.vulnerabilities.core.versions import ordered
from dwd.features.vulnerabilities.online import programs
from dwd.features.vulnerabilities.online.nvd import Nvd
from dwd.features.vulnerabilities.online.web import RetryPolicy, fetch


@frozen
class Online:
    """The options of the online sources. `pip_audit` is a path, or a name on the PATH."""

    pip_audit: str
    osv_url: str
    nvd_url: str
    patience: RetryPolicy = field(default_factory=RetryPolicy)


async def ask(online: Online, components: Sequence[Component]) -> AdvisorySet:
    patience = online.patience
    packages = [one for one in components if not one.cpe and _is_pin(one)]
    products, nvd = {one.cpe for one in components if one.cpe}, Nvd(online.nvd_url, patience)

    async def osv() -> list[Advisory]:
        found = await programs.audited(programs.located(online.pip_audit), packages, online.osv_url)
        return await _rated(found, {"": partial(_osv_rating, online.osv_url, patience), "CVE-": nvd.rating})

    async def index() -> list[Advisory]:
        return await programs.yanked(programs.located(online.pip_audit), packages)

    strange = (one for one in components if not one.cpe and one not in packages)
    known = AdvisorySet(doubts=tuple(f"{one} was not checked because it is not a valid pin" for one in strange))
    known += await _reported("OSV through pip-audit", osv)
    known += await _reported("the package index through pip", index)
    return known + await _reported("NVD", partial(nvd.about, products)) if products else known


def _is_pin(package: Component) -> bool:
    """Returns whether the package is a plain pin, which pip cannot mistake for an option."""
    with suppress(InvalidName):
        return bool(canonicalize_name(package.name, validate=True) and ordered(package.version, package.subject))
    return False


async def _reported(source: str, question: Callable[[], Awaitable[list[Advisory]]]) -> AdvisorySet:
    try:
        return AdvisorySet(advisories=tuple(await question()), sources=(source,))
    except (Unavailable, Corrupt) as error:
        return AdvisorySet(doubts=(f"querying {source} failed: {error.message}",))


async def _rated(
    advisories: list[Advisory], raters: dict[str, Callable[[str], Awaitable[Rating | None]]]
) -> list[Advisory]:
    """Asks each rater about the names that begin with its key, until it fails. What stays unrated counts as high."""
    ratings: dict[int, Rating | None] = {}
    for prefix, rater in raters.items():
        with suppress(Unavailable, Corrupt):
            for number, one in enumerate(advisories):
                for name in (one.id, *one.aliases):
                    if name.startswith(prefix) and not ratings.get(number):
                        ratings[number] = await rater(name)
    return [replace(one, rating=ratings.get(number)) for number, one in enumerate(advisories)]


async def _osv_rating(url: str, patience: RetryPolicy, name: str) -> Rating | None:
    """Reads the record itself, because pip-audit passes on no score."""
    body = await fetch(f"{url.rstrip('/')}/vulns/{quote(name, safe='')}", {}, patience)
    return read(OsvRecord, body, "the response").rating() if body else None
