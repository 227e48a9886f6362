"""Keeps a release's shipped runbooks, and its manual's SQL examples with their answers. Release 0.1.0 has neither."""

from __future__ import annotations

import json
import lzma
from pathlib import Path
from typing import Any

from tests.compat.manual_queries import record_answers
from tests.compat.releases import KEPT

RUNBOOKS, QUERIES = "runbooks.json.xz", "queries.json.xz"


def keep_programs(source: Path, kept: Path) -> None:
    runbooks = {path.stem: path.read_text() for path in sorted(source.glob("dwd/*/runbooks/shipped/*.yaml"))}
    if runbooks and not (kept / RUNBOOKS).exists():
        (kept / RUNBOOKS).write_bytes(lzma.compress(json.dumps(runbooks, indent=1).encode()))
    if (source / "docs/sql.md").exists() and not (kept / QUERIES).exists():
        records = record_answers(source, source / "cluster")
        (kept / QUERIES).write_bytes(lzma.compress(json.dumps(records, indent=1).encode()))


def read_kept(release: str, name: str) -> Any:
    return json.loads(lzma.decompress((KEPT / release / name).read_bytes()))
