"""A feature imports those that it needs. Of the others it knows only `points` and `core`, which do no I/O."""

import re
from pathlib import Path

import pytest

from dwd import features
from dwd.node.features import FEATURES

NAMES = "|".join(one.name for one in FEATURES)
IMPORT_OR_REFERENCE = re.compile(rf'(?:from |import |")dwd\.features(?:\.| import )({NAMES})\b(?:\.| import )?(\w*)')


@pytest.mark.parametrize("feature", FEATURES, ids=lambda one: one.name)
def test_feature_needs_exactly_the_features_that_it_imports(feature):
    paths = list((Path(features.__file__).parent / feature.name).rglob("*.py"))
    assert paths
    imports = {found for path in paths for found in IMPORT_OR_REFERENCE.findall(path.read_text())}
    used = {name for name, module in imports if module not in {"points", "core"}}
    assert used - {feature.name} == set(feature.needs)
