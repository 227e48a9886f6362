"""The console's templates and static files."""

import hashlib
import re
import tomllib
from pathlib import Path

from dwd.api.console.frame import Frame
from dwd.api.console.pages.table import all_pages
from dwd.api.console.rendering import HERE, list_asset_directories

VENDOR = HERE / "static" / "vendor"


def files_in(name: str) -> dict[str, Path]:
    paths = [path for folder in list_asset_directories(name) for path in folder.glob("*")]
    assert len({path.name for path in paths}) == len(paths), "one file hides another"
    return {path.name: path for path in paths}


def test_vendored_files_are_those_that_were_recorded() -> None:
    packages = tomllib.loads((VENDOR / "vendor.toml").read_text())
    recorded = {file["name"]: file["sha256"] for package in packages.values() for file in package["files"]}
    found = {path.name: hashlib.sha256(path.read_bytes()).hexdigest() for path in VENDOR.iterdir()}
    del found["vendor.toml"]
    assert found == recorded
    for package in packages.values():
        assert package["version"]
        assert package["licence"] == "MIT"
        assert any(file["from"] == "LICENSE" for file in package["files"])


def test_templates_hold_no_inline_code_and_name_no_other_host() -> None:
    forbidden = re.compile(
        r"\sstyle=|<style|\son[a-z]+=|<script(?! src=)|\|\s*safe\b|autoescape|(src|href)=\"(\w+:|//)"
    )
    assert {
        path.name: found[0] for path in files_in("templates").values() if (found := forbidden.search(path.read_text()))
    } == {}


def test_every_page_has_its_files_and_a_macro_for_each_part() -> None:
    for page in all_pages():
        macros = set(re.findall(r"{%-? macro (\w+)\(", files_in("templates")[page.template].read_text()))
        assert {"page", *(part.name for part in page.parts)} <= macros, page.path
        assert set(page.files) <= files_in("static").keys()
    assert len({page.path for page in all_pages()}) == len(all_pages())


def test_menu_places_the_pages_of_features_between_the_others() -> None:
    menu = {name: [page.template[:-5] for page in pages] for name, pages in Frame(None, all_pages())._menu.items()}
    assert menu["Watch"] == ["overview", "topology", "alerts", "slos", "events"]
    assert menu["Operate"] == ["jobs", "backups", "runbooks", "audit", "compliance", "settings"]
