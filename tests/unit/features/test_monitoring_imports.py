"""Metric history, rule evaluation and SLO counting run on every node. They load nothing that is optional."""

import re
import subprocess
import sys

import pytest

from dwd.api.plugins.registry import REGISTERED

OPTIONAL = re.compile(
    r"dwd\.features\.(alerting\.channels\.(sender|core\.vendors)|slo\.rendering|metrics\.(promql|catalogue)"
    r"|diagnosis\.(api|installation)|sql\.(wiring|engine|guard|postgres|tables)|\w+\.(doctor|sql_table))"
)


@pytest.mark.slow
def test_optional_code_is_not_loaded_when_the_features_start():
    modules = [REGISTERED[name].start.partition(":")[0] for name in ("metrics", "alerting", "slo", "sql")]
    modules += ["dwd.node.features", "dwd.features.slo.months", "dwd.features.alerting.api.queries"]
    code = f"import sys, {', '.join(modules)}; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert list(filter(OPTIONAL.match, loaded)) == []
