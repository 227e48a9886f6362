"""Fetches vulnerability advisories from all online sources: OSV, NVD and the Python package index.

If one source fails, the scan is marked as incomplete, and the other sources are still queried.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import field, replace
from functools import partial
from urllib.parse import quote

from packaging.utils import InvalidName, canonicalize_name

from dwd.base.errors import Corrupt, Unavailable
from dwd.base.frozen import frozen
from dwd.features.vulnerabilities.core.external import parse_document
from dwd.features.vulnerabilities.core.osv import OsvRecord
from dwd.features.vulnerabilities.core.values import Advisory, AdvisorySet, Component, Rating
from dwd.features.vulnerabilities.core.versions import parse_comparable_version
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
    """Fetches the components' advisories from OSV, the package index and NVD."""
    retry_policy = online.patience
    packages = [component for component in components if not component.cpe and _has_valid_name_version(component)]
    products, nvd = {component.cpe for component in components if component.cpe}, Nvd(online.nvd_url, retry_policy)

    async def query_osv() -> list[Advisory]:
        advisories = await programs.run_pip_audit(programs.locate_program(online.pip_audit), packages, online.osv_url)
        return await _add_ratings(
            advisories, {"": partial(_fetch_osv_rating, online.osv_url, retry_policy), "CVE-": nvd.fetch_rating}
        )

    async def query_index() -> list[Advisory]:
        return await programs.find_yanked_releases(programs.locate_program(online.pip_audit), packages)

    invalid = (component for component in components if not component.cpe and component not in packages)
    known = AdvisorySet(
        doubts=tuple(f"{component} was not checked because it is not a valid pin" for component in invalid)
    )
    known += await _query_source("OSV through pip-audit", query_osv)
    known += await _query_source("the package index through pip", query_index)
    return known + await _query_source("NVD", partial(nvd.fetch_product_advisories, products)) if products else known


def _has_valid_name_version(package: Component) -> bool:
    """Returns whether the package's name and version are valid, so that pip cannot mistake them for an option."""
    with suppress(InvalidName):
        return bool(
            canonicalize_name(package.name, validate=True)
            and parse_comparable_version(package.version, package.subject)
        )
    return False


async def _query_source(source: str, question: Callable[[], Awaitable[list[Advisory]]]) -> AdvisorySet:
    try:
        return AdvisorySet(advisories=tuple(await question()), sources=(source,))
    except (Unavailable, Corrupt) as error:
        return AdvisorySet(doubts=(f"querying {source} failed: {error.message}",))


async def _add_ratings(
    advisories: list[Advisory], raters: dict[str, Callable[[str], Awaitable[Rating | None]]]
) -> list[Advisory]:
    """Returns the advisories with severity ratings added.

    `raters` maps an ID prefix to a function that fetches the rating for such an ID. A function that fails is not called
    again. An advisory that remains unrated counts as high severity.
    """
    ratings: dict[int, Rating | None] = {}
    for prefix, rater in raters.items():
        with suppress(Unavailable, Corrupt):
            for number, advisory in enumerate(advisories):
                for name in (advisory.id, *advisory.aliases):
                    if name.startswith(prefix) and not ratings.get(number):
                        ratings[number] = await rater(name)
    return [replace(advisory, rating=ratings.get(number)) for number, advisory in enumerate(advisories)]


async def _fetch_osv_rating(url: str, patience: RetryPolicy, name: str) -> Rating | None:
    """Fetches an advisory's rating directly from OSV, because pip-audit reports no scores."""
    body = await fetch(f"{url.rstrip('/')}/vulns/{quote(name, safe='')}", {}, patience)
    return parse_document(OsvRecord, body, "the response").rating() if body else None
