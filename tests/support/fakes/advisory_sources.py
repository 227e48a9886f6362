"""Stands in for OSV, NVD and a package index, and makes records and databases as they would.

Sources:
* github.com/google/osv.dev, docs/api/post-v1-query.md: the query, and the records in its answer;
* nvd.nist.gov/developers/vulnerabilities: pages, `cveId`, `virtualMatchString`, `keywordSearch`, `sourceIdentifier`;
* NVD's records CVE-2026-6100 and CVE-2026-6732: `affected` from a project and from a distribution;
* the PyPA's "Simple repository API": `data-yanked`.
Assumed: OSV answers `{}` where it knows nothing, and 404 for an unknown id.
"""

import io
import json
import re
import threading
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from dwd.base.units import format_instant
from dwd.features.vulnerabilities.core import database
from dwd.features.vulnerabilities.core.external import parse_document
from dwd.features.vulnerabilities.core.nvd import cpe_name
from dwd.features.vulnerabilities.core.osv import OsvRecord
from dwd.features.vulnerabilities.core.values import Advisory
from dwd.features.vulnerabilities.inventory import PRODUCTS
from dwd.runtime.clock import SystemClock

CRITICAL = "CVSS:3.1/AV:N/AC:L/PR:N/UI:N/S:U/C:H/I:H/A:H"
HIGH = "CVSS:3.1/AV:N/AC:L/PR:N/UI:N/S:U/C:H/I:N/A:N"
LOW = "CVSS:3.1/AV:L/AC:L/PR:L/UI:N/S:U/C:N/I:L/A:N"
KEY = Ed25519PrivateKey.from_private_bytes(bytes(range(32)))
PUBLIC_KEY = KEY.public_key().public_bytes_raw().hex()


def osv(name: str, package: str, *events: dict[str, str], vector: str = "", **more: Any) -> dict[str, Any]:
    """Returns a record of OSV. Without events it is about every version."""
    ranges = [{"type": "ECOSYSTEM", "events": list(events) or [{"introduced": "0"}]}]
    return {
        "id": name,
        "modified": format_instant(SystemClock().unix_ms() - 1000),
        "summary": f"A flaw in {package}",
        "affected": [{"package": {"ecosystem": "PyPI", "name": package}, "ranges": ranges}],
        "severity": [{"type": "CVSS_V3", "score": vector}] if vector else [],
        **more,
    }


def cve(name: str, product: str, version: str = "*", *, vector: str = HIGH, **match: Any) -> dict[str, Any]:
    """Returns a record of NVD."""
    matches = [{"vulnerable": True, "criteria": cpe_name(product, version), **match}]
    return {
        "id": name,
        "descriptions": [{"lang": "en", "value": f"A flaw in {product}"}],
        "metrics": {"cvssMetricV31": [{"cvssData": {"vectorString": vector}}]},
        "configurations": [{"nodes": [{"cpeMatch": matches}]}],
    }


def cve_without_cpe(name: str, *affected: dict[str, Any], text: str = "A flaw", cna: str = "") -> dict[str, Any]:
    """Returns a record that NVD has not analysed."""
    return {
        "id": name,
        "sourceIdentifier": cna or "cve@mitre.org",
        "descriptions": [{"lang": "en", "value": text}],
        "affected": [{"affectedData": affected}],
    }


def advisories(*records: dict[str, Any]) -> tuple[Advisory, ...]:
    return tuple(one for record in records for one in parse_document(OsvRecord, record, "it").advisories())


def write_database(path: Path, *records: dict[str, Any], as_of_unix_ms: int) -> Path:
    """Replaces the file with a database that covers every native library."""
    content = database.encode(
        advisories(*records), as_of_unix_ms=as_of_unix_ms, products=PRODUCTS.values(), sign=KEY.sign
    )
    (fresh := path.with_suffix(".new")).write_bytes(content)
    return fresh.replace(path)


class Sources(ThreadingHTTPServer):
    """`faults` holds, for "osv", "nvd" or "index", what the next requests get: a status, a body, "cut" or "silence"."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.records: list[dict[str, Any]] = []
        self.cves = [cve(f"CVE-1999-{n:04}", product, "0.0.1") for n, product in enumerate(PRODUCTS.values())]
        self.releases: dict[tuple[str, str], bool] = {}
        """Whether each release is yanked."""
        self.faults: dict[str, list[int | bytes | str]] = {"osv": [], "nvd": [], "index": []}
        self.closing = threading.Event()

    def answer(self, path: list[str], query: dict[str, str], body: bytes) -> tuple[str, bytes] | None:
        match path:
            case ["osv", "query"]:
                name = json.loads(body)["package"]["name"]
                about = [one for one in self.records if one["affected"][0]["package"]["name"] == name]
                return _json({"vulns": about} if about else {})
            case ["osv", "vulns", name]:
                return next((_json(one) for one in self.records if one["id"] == name), None)
            case ["nvd"]:
                start = int(query["startIndex"])
                about = [one for one in self.cves if _fits(one, query)]
                page = [{"cve": one} for one in about[start : start + 2]]
                return _json({"startIndex": start, "totalResults": len(about), "vulnerabilities": page})
            case ["index", name, ""]:
                files = {f"{name}-{v}-py3-none-any.whl": gone for (n, v), gone in self.releases.items() if n == name}
                links = (f'<a href="{file}"{" data-yanked=no" * gone}>{file}</a>' for file, gone in files.items())
                return "text/html", "".join(links).encode()
            case ["index", name, file]:
                return "application/zip", _wheel(name, file.split("-")[1])
        return None


class _Handler(BaseHTTPRequestHandler):
    server: Sources

    def do_GET(self) -> None:
        url, body = urlsplit(self.path), self.rfile.read(int(self.headers.get("Content-Length", 0)))
        path = url.path.split("/")[1:]
        faults = self.server.faults[path[0]]
        fault = faults.pop(0) if faults else None
        if fault == "silence":
            self.server.closing.wait()
            return
        found = ("application/json", fault) if isinstance(fault, bytes) else None
        found = found or self.server.answer(path, dict(parse_qsl(url.query)), body)
        kind, content = found or ("text/plain", b"")
        self.send_response(fault if isinstance(fault, int) else 200 if found else 404)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        with suppress(OSError):
            self.wfile.write(content[: len(content) // 2] if fault == "cut" else content)

    do_POST = do_GET  # noqa: N815

    def log_message(self, *_: Any) -> None:
        pass


@contextmanager
def serving() -> Iterator[Sources]:
    with Sources() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.closing.set()
            server.shutdown()
            thread.join()


def _fits(record: dict[str, Any], query: dict[str, str]) -> bool:
    if product := query.get("virtualMatchString"):
        return product in json.dumps(record.get("configurations"))
    if keyword := query.get("keywordSearch"):
        return bool(re.search(rf"\b{keyword}", record["descriptions"][0]["value"], re.IGNORECASE))
    if source := query.get("sourceIdentifier"):
        return record.get("sourceIdentifier") == source
    return record["id"] == query.get("cveId")


def _json(document: Any) -> tuple[str, bytes]:
    return "application/json", json.dumps(document).encode()


def _wheel(name: str, version: str) -> bytes:
    with zipfile.ZipFile(content := io.BytesIO(), "w") as wheel:
        folder = f"{name}-{version}.dist-info"
        wheel.writestr(f"{folder}/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n")
        wheel.writestr(f"{folder}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
    return content.getvalue()
