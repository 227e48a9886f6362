"""Queries the National Vulnerability Database (NVD) for the vulnerabilities of native libraries.

It also fetches the severity scores of advisories that the OSV database has not rated.
"""

import asyncio
from collections.abc import AsyncIterator, Iterable

from dwd.base.errors import Corrupt, Unavailable
from dwd.features.vulnerabilities.core.external import parse_document
from dwd.features.vulnerabilities.core.nvd import Cve, NvdPage
from dwd.features.vulnerabilities.core.products import product_of
from dwd.features.vulnerabilities.core.values import Advisory, Rating
from dwd.features.vulnerabilities.online.web import RetryPolicy, fetch

PAGE_CVES = 50
"""The number of CVEs requested per page. It is small because one CVE may list hundreds of products."""
CVES_MAX = 5_000
"""The maximum number of CVEs that one query may return."""


class Nvd:
    """A client of NVD. Every call raises Unavailable or Corrupt if the response is incomplete."""

    def __init__(self, url: str, patience: RetryPolicy) -> None:
        self._url, self._patience = url, patience

    async def fetch_product_advisories(self, products: Iterable[str]) -> list[Advisory]:
        """Returns the advisories for all versions of the products.

        This includes CVEs that NVD has not tagged with a product identifier (CPE).
        """
        advisories: list[Advisory] = []
        for product in sorted(products):
            reported = await self._fetch_advisories(product, {"virtualMatchString": f"cpe:2.3:a:{product}"})
            if not reported:  # each of them has had a CVE, so NVD has renamed it or has lost its data
                raise Corrupt("advisories.malformed", f"no entries found for {product}")
            known = product_of(product)
            if known.cna:
                reported |= await self._fetch_advisories(product, {"sourceIdentifier": known.cna})
            for keyword in known.keywords:
                reported |= await self._fetch_advisories(product, {"keywordSearch": keyword})
            advisories += reported.values()
        return advisories

    async def fetch_rating(self, cve: str) -> Rating | None:
        return next(iter([record.rating() async for record in self._fetch_cves({"cveId": cve})]), None)

    async def _fetch_advisories(self, product: str, query: dict[str, str]) -> dict[str, Advisory]:
        return {cve.id: advisory async for cve in self._fetch_cves(query) if (advisory := cve.advisory(product))}

    async def _fetch_cves(self, query: dict[str, str]) -> AsyncIterator[Cve]:
        start, total = 0, 1
        while start < total:
            paging = {"startIndex": str(start), "resultsPerPage": str(PAGE_CVES)}
            if (body := await fetch(self._url, query | paging, self._patience)) is None:
                raise Unavailable("advisories.unreachable", "the server returned 404")
            page = await asyncio.to_thread(parse_document, NvdPage, body, "the response")
            shrank = start > 0 and page.total < total  # later records have moved to pages that were read already
            if page.start != start or page.total > CVES_MAX or shrank or (start < page.total and not page.entries):
                raise Corrupt("advisories.malformed", "the paginated results are inconsistent")
            start, total = start + len(page.entries), page.total
            for entry in page.entries:
                yield entry.cve
