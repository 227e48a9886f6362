"""The console's templates and static files."""

from __future__ import annotations

import hashlib
import re
import tomllib

from dwd.api.console.pages.table import all_pages
from dwd.api.console.rendering import HERE

VENDOR = HERE / "static" / "vendor"


def test_vendored_files_are_those_that_were_recorded() -> None:
    packages = tomllib.loads((VENDOR / "vendor.toml").read_text())
    recorded = {file["name"]: file["sha256"] for package in packages.values() for file in package["files"]}
    found = {path.name: hashlib.sha256(path.read_bytes()).hexdigest() for path in VENDOR.iterdir()}
    del found["vendor.toml"]
    assert found == recorded
    for package in packages.values():
        assert package["version"]
        assert package["licence"] in {"0BSD", "MIT"}
        assert any(file["from"] == "LICENSE" for file in package["files"])


def test_templates_hold_no_inline_code_and_name_no_other_host() -> None:
    forbidden = re.compile(
        r"\sstyle=|<style|\son[a-z]+=|hx-on|<script(?! src=)|\|\s*safe\b|autoescape|(src|href)=\"(\w+:|//)"
    )
    assert {
        path.name: found[0] for path in (HERE / "templates").iterdir() if (found := forbidden.search(path.read_text()))
    } == {}


def test_every_page_has_its_files_and_a_macro_for_each_part() -> None:
    for page in all_pages():
        macros = set(re.findall(r"{%-? macro (\w+)\(", (HERE / "templates" / page.template).read_text()))
        assert {"page", *(part.name for part in page.parts)} <= macros, page.path
        assert all((HERE / "static" / name).is_file() for name in page.files)
    assert len({page.path for page in all_pages()}) == len(all_pages())
