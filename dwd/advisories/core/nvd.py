"""Reads the answers of NVD, which knows native libraries and has scores for most CVEs.

Source: NIST, "CVE API" 2.0; NIST IR 7695 for the names of products (CPE).
Hazard: conditions such as "only on Windows" are not weighed, so such a CVE is reported on every system.
"""

from __future__ import annotations

from collections.abc import Iterator

from pydantic import Field

from dwd.advisories.core.foreign import Foreign, Word
from dwd.advisories.core.ratings import rating_of
from dwd.advisories.core.values import CPE, Advisory, Rating, Span, tamed

_ANY = frozenset({"*", "-"})


def cpe_name(product: str, version: str = "*") -> str:
    """Returns the whole name of a product such as "sqlite:sqlite"."""
    return f"cpe:2.3:a:{product}:{version}:*:*:*:*:*:*:*"


class _Match(Foreign):
    vulnerable: bool
    criteria: str
    first: str = Field("", alias="versionStartIncluding")
    after: str = Field("", alias="versionStartExcluding")
    last: str = Field("", alias="versionEndIncluding")
    fixed: str = Field("", alias="versionEndExcluding")


class _Node(Foreign):
    matches: tuple[_Match, ...] = Field((), alias="cpeMatch")


class _Configuration(Foreign):
    nodes: tuple[_Node, ...] = ()


class _Vector(Foreign):
    text: str = Field(alias="vectorString")


class _Metric(Foreign):
    vector: _Vector | None = Field(None, alias="cvssData")


class _Description(Foreign):
    lang: str
    value: str


class Cve(Foreign):
    id: Word
    status: str = Field("", alias="vulnStatus")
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
                bounds = {name: tamed(getattr(match, name)) for name in ("first", "after", "last", "fixed")}
                spans.append(Span(**bounds))
            elif version != "-":
                versions.append(tamed(version))
        if self.status == "Rejected" or not (spans or versions):
            return None
        return Advisory(
            id=self.id,
            subject=f"{CPE}/{product}",
            summary=tamed(next((one.value for one in self.descriptions if one.lang == "en"), "")),
            rating=self.rating(),
            spans=tuple(spans),
            versions=tuple(dict.fromkeys(versions)),
        )

    def _matches(self, product: str) -> Iterator[tuple[_Match, str]]:
        """Leaves out alphas and betas, and namesakes that are made for other software, such as an editor's plug-in."""
        prefix = f"cpe:2.3:a:{product}:"
        for match in (match for one in self.configurations for node in one.nodes for match in node.matches):
            version, update, _, _, _, target, *_ = [*match.criteria.removeprefix(prefix).split(":"), *"*" * 5]
            if match.vulnerable and match.criteria.startswith(prefix) and {update, target} <= _ANY:
                yield match, version


class _Entry(Foreign):
    cve: Cve


class NvdPage(Foreign):
    start: int = Field(alias="startIndex")
    total: int = Field(alias="totalResults")
    entries: tuple[_Entry, ...] = Field(alias="vulnerabilities")
