"""Reads the answers of NVD, which knows native libraries and has scores for most CVEs.

Many CVEs never get a CPE. Those are judged by what their authors say, and count for every version if that is unclear.

Source: NIST, "CVE API" 2.0; NIST IR 7695 for the names of products (CPE).
Hazard: conditions such as "only on Windows" are not weighed, so such a CVE is reported on every system.
"""

from __future__ import annotations

from collections.abc import Iterator

from pydantic import Field

from dwd.features.vulnerabilities.core.affected import Affected
from dwd.features.vulnerabilities.core.external import ExternalModel, Word
from dwd.features.vulnerabilities.core.products import Product, product_of
from dwd.features.vulnerabilities.core.ratings import rating_of
from dwd.features.vulnerabilities.core.values import CPE, VERSIONS_UNKNOWN, Advisory, Rating, VersionRange, sanitized

_ANY = frozenset({"*", "-"})
_NAMESAKES = frozenset({"ruby"})
"""These vendors name their bindings after the libraries, and number them differently."""


def cpe_name(product: str, version: str = "*") -> str:
    """Returns the whole name of a product such as "sqlite:sqlite"."""
    return f"cpe:2.3:a:{product}:{version}:*:*:*:*:*:*:*"


class _Match(ExternalModel):
    vulnerable: bool
    criteria: str
    first: str = Field("", alias="versionStartIncluding")
    after: str = Field("", alias="versionStartExcluding")
    last: str = Field("", alias="versionEndIncluding")
    fixed: str = Field("", alias="versionEndExcluding")


class _Node(ExternalModel):
    matches: tuple[_Match, ...] = Field((), alias="cpeMatch")


class _Configuration(ExternalModel):
    nodes: tuple[_Node, ...] = ()


class _Vector(ExternalModel):
    text: str = Field(alias="vectorString")


class _Metric(ExternalModel):
    vector: _Vector | None = Field(None, alias="cvssData")


class _Description(ExternalModel):
    lang: str
    value: str


class _Statement(ExternalModel):
    entries: tuple[Affected, ...] = Field(alias="affectedData")


class Cve(ExternalModel):
    id: Word
    status: str = Field("", alias="vulnStatus")
    cna: str = Field("", alias="sourceIdentifier")
    affected: tuple[_Statement, ...] = ()
    descriptions: tuple[_Description, ...] = ()
    metrics: dict[str, tuple[_Metric, ...]] = Field(default_factory=dict)
    configurations: tuple[_Configuration, ...] = ()

    def rating(self) -> Rating | None:
        return rating_of(one.vector.text for kind in self.metrics.values() for one in kind if one.vector)

    def advisory(self, product: str) -> Advisory | None:
        """Returns what it says of the releases of one product. A CVE that was rejected says nothing."""
        spans, versions = [], []
        for match, version in self._matches(product):
            if version == "*":
                bounds = {name: sanitized(getattr(match, name)) for name in ("first", "after", "last", "fixed")}
                spans.append(VersionRange(**bounds))
            elif version != "-":
                versions.append(sanitized(version))
        summary = self._description()
        if not (spans or versions):
            stated = self._stated_spans(product_of(product))
            spans, summary = ([VersionRange()], VERSIONS_UNKNOWN + summary) if stated is None else (stated, summary)
        if self.status == "Rejected" or not (spans or versions):
            return None
        return Advisory(
            id=self.id,
            subject=f"{CPE}/{product}",
            summary=sanitized(summary),
            rating=self.rating(),
            spans=tuple(spans),
            versions=tuple(dict.fromkeys(versions)),
        )

    def _description(self) -> str:
        return next((one.value for one in self.descriptions if one.lang == "en"), "")

    def _stated_spans(self, product: Product) -> list[VersionRange] | None:
        """Goes by the authors of the CVE. Returns None where it may concern the product, in unknown versions."""
        named = [one for statement in self.affected for one in statement.entries if one.name]
        own = [one.spans() for one in named if product.is_called(one.name) and one.vendor.lower() not in _NAMESAKES]
        spans = [span for some in own for span in some or ()]
        if self.configurations:  # NVD has analysed it and names other products, so only definite versions count
            return spans
        if own:
            return None if None in own else spans
        if named:  # the versions of a distribution's package are not those of the library
            has_other_upstream = any(one.versions and not (one.vendor or one.product) for one in named)
            packaged = (one for one in named if product.is_called(one.package) and one.package != one.name)
            concerns = not has_other_upstream and any(one.spans() != () for one in packaged)
        else:
            concerns = bool(self.cna and self.cna == product.cna) or product.is_named_in(self._description())
        return None if concerns else []

    def _matches(self, product: str) -> Iterator[tuple[_Match, str]]:
        """Leaves out alphas and betas, and namesakes that are made for other software, such as an editor's plug-in."""
        prefix = f"cpe:2.3:a:{product}:"
        for match in (match for one in self.configurations for node in one.nodes for match in node.matches):
            version, update, _, _, _, target, *_ = [*match.criteria.removeprefix(prefix).split(":"), *"*" * 5]
            if match.vulnerable and match.criteria.startswith(prefix) and {update, target} <= _ANY:
                yield match, version


class _Entry(ExternalModel):
    cve: Cve


class NvdPage(ExternalModel):
    start: int = Field(alias="startIndex")
    total: int = Field(alias="totalResults")
    entries: tuple[_Entry, ...] = Field(alias="vulnerabilities")
