"""Python names can be used as in each release. The listing of 1.1 covers only dwd.base, raft, blocks and runtime."""

import json
import lzma
import sys
from importlib.util import module_from_spec, spec_from_file_location

import pytest

from tests.compat.python_names import find_breaks, find_extended_methods, list_module
from tests.compat.releases import KEPT, PYTHON_NAMES, RELEASES

WORKER = "dwd.features.sql.worker"
TRANSLATION = f"{WORKER}.postgres.translation"
TIE_MODULES = ("digits", "fingerprints", "hidden_columns", "keys", "numerics", "precision", "quotients", "statistics")
TIE_BREAKS = {
    f"{WORKER}.executor:Compiled does not take with_checks",
    f"{WORKER}.executor:Compiled.with_checks is missing",
    f"{WORKER}.syntax.expressions:has_more_nodes is missing",
    f"{TRANSLATION}.casts:significant does not take scale",
    f"{TRANSLATION}.casts:significant does not take scale as argument 3",
    f"{TRANSLATION}.context:Context does not take checks_quotients",
    f"{TRANSLATION}.context:Context.is_ungrouped is missing",
    f"{TRANSLATION}.translator:translated does not take checks_quotients",
}
"""With these and `TIE_MODULES`, 1.2 refused valid queries whose quotients were tied."""
EXTENDED_METHODS = {
    # Only programs call these. dwd never does.
    "AdminMethods.create_iam_group",
    "AdminMethods.list_backup_policies",
    "AdminMethods.list_buckets",
    "AdminMethods.put_oidc_provider",
    "AdminMethods.set_iam_group",
    "AdminMethods.set_ldap",
    "AdminMethods.set_sign_on",
    "AdminMethods.set_user",
    # A model's constructor, whose new field is optional.
    "GroupEntry",
}
"""Methods that have gained a parameter since the last release, with the reason why overrides keep working."""
SAMPLE = """
LIMIT, OTHER = 1, 2
def read(key, offset=0, *, deadline): ...
class Store:
    def __init__(self, path): ...
    async def close(self): ...
"""


def read_listing(release):
    listing = json.loads(lzma.decompress((KEPT / release / PYTHON_NAMES).read_bytes()))
    assert len(listing) > 2000
    removed = tuple(f"{TRANSLATION}.{module}:" for module in TIE_MODULES)
    return {path: call for path, call in listing.items() if not path.startswith(removed)}


@pytest.mark.slow
def test_no_method_gains_a_parameter_that_would_break_an_override():
    assert set(find_extended_methods(read_listing(RELEASES[-1]))) == EXTENDED_METHODS


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES[RELEASES.index("1.1.0") :])
def test_no_released_name_or_parameter_is_lost(release):
    breaks = sorted(set(find_breaks(read_listing(release))) - TIE_BREAKS)
    assert not breaks, "\n".join(["Bring these back (docs/compatibility.md).", *breaks])


@pytest.mark.parametrize(
    ("before", "after", "breaks"),
    [
        ("LIMIT", "MAXIMUM", ["LIMIT is missing"]),
        ("Store", "Shop", ["Store is missing"]),
        ("close", "shut", ["Store.close is missing"]),
        ("async ", "", ["Store.close is no longer async"]),
        ("deadline", "until", ["read does not take deadline", "read requires until"]),
        ("offset=0", "size=0, offset=0", ["read does not take offset as argument 2"]),
        ("offset=0", "offset", ["read requires offset"]),
        ("path", "path, clock", ["Store requires clock"]),
        ("path", "path, clock=None", []),
    ],
)
def test_change_is_reported_when_it_breaks_a_caller(before, after, breaks, tmp_path, monkeypatch):
    def load(folder, source):
        folder.mkdir()
        (folder / "sample.py").write_text(source)
        spec = spec_from_file_location("dwd.sample", folder / "sample.py")
        module = module_from_spec(spec)
        monkeypatch.setitem(sys.modules, spec.name, module)
        spec.loader.exec_module(module)
        return module

    listing = list_module(load(tmp_path / "released", SAMPLE))
    load(tmp_path / "present", SAMPLE.replace(before, after))
    assert list(find_breaks(listing)) == [f"dwd.sample:{line}" for line in breaks]
