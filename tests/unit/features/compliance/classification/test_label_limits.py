"""The size limit of a bucket's labels and legal holds."""

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.formats.classification import DataClass
from dwd.features.compliance.classification.classifier import Classifier
from dwd.features.compliance.classification.core.changes import Selector


async def test_label_is_refused_with_the_limit_when_the_document_is_full(node, monkeypatch):
    monkeypatch.setattr("dwd.features.compliance.classification.classifier.DOCUMENT_BYTES_MAX", 2048)
    classifier = Classifier(node.context)
    await classifier.set_label("bkt", Selector(prefix="a" * 1024), DataClass.PHI, lower=False)
    with pytest.raises(InvalidArgument, match="labels and legal holds of bkt can total at most 2 KiB"):
        await classifier.set_label("bkt", Selector(prefix="b" * 1024), DataClass.PHI, lower=False)
    assert len(node.meta.view.classification("bkt").labels) == 1
