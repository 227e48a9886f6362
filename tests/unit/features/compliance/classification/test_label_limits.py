"""The labels of a bucket leave room for its legal holds."""

from __future__ import annotations

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.formats.classification import UNCLASSIFIED, DataClass, Hold, encode_classification
from dwd.base.remarks import CHARACTERS_MAX
from dwd.base.units import KIB
from dwd.features.compliance.classification.core.changes import HOLDS_MAX, LABELS_MAX, Selector, apply_label, with_hold

WIDE = "\N{MUSICAL SYMBOL G CLEF}"


def test_long_labels_are_refused_while_the_most_holds_still_fit() -> None:
    selectors = (Selector(prefix=f"{n}/".ljust(1024, "k"), tag=(WIDE * 256, WIDE * 256)) for n in range(LABELS_MAX))
    states = [UNCLASSIFIED]
    with pytest.raises(InvalidArgument, match="totaling 128 KiB"):
        states.extend(apply_label(states[-1], at, DataClass.PHI, lower=False) for at in selectors)
    full = states[-1]
    for number in range(HOLDS_MAX):
        texts = {"name": f"{number}".ljust(63, "h"), "placed_by": "o" * 100, "reason": WIDE * CHARACTERS_MAX}
        full = with_hold(full, Hold(data_class=DataClass.PHI, everywhere=False, placed_unix_ms=2**50, **texts))
    assert 200 * KIB < len(encode_classification(full)) <= 256 * KIB
