"""XML documents share a parser, and none of them affects another."""

from collections import deque
from unittest.mock import Mock

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.work import run_to_completion
from dwd.objects.s3protocol import xml_read
from dwd.objects.s3protocol.xml_read import PARSER_BYTES_MAX, SLICE_BYTES, Element, parse_document

SMALL = b"<a><b>1</b></a>"
PARSED = Element("a", children=[Element("b", "1", [])])


@pytest.fixture
def create_parser(monkeypatch):
    monkeypatch.setattr(xml_read, "_idle_parser", deque(maxlen=1))
    monkeypatch.setattr(xml_read, "_create_parser", counted := Mock(wraps=xml_read._create_parser))
    return counted


def test_small_documents_share_one_parser(create_parser):
    assert [run_to_completion(parse_document(SMALL, root)) for root in ("a", "", "a")] == [PARSED] * 3
    assert create_parser.call_count == 1


def test_parser_is_replaced_after_its_byte_limit(create_parser):
    document = b"<a>%b</a>" % (b"x" * 1_017)
    for _ in range(PARSER_BYTES_MAX // len(document) + 1):
        run_to_completion(parse_document(document))
    assert create_parser.call_count == 2


@pytest.mark.parametrize("bad", [b"<a><b>", b"<a/><b/>", b"<a>&x;</a>", b"<other/>", b"<a>" * 9, b"<!DOCTYPE a><a/>"])
def test_malformed_document_is_refused_and_does_not_affect_the_next(bad):
    assert run_to_completion(parse_document(SMALL)) == PARSED
    with pytest.raises(InvalidArgument):
        run_to_completion(parse_document(bad, "a"))
    assert run_to_completion(parse_document(SMALL)) == PARSED


def test_document_between_two_slices_of_another_gets_its_own_parser():
    run_to_completion(parse_document(SMALL))
    paused = parse_document(b"<long>%b</long>" % (b"<b/>" * SLICE_BYTES))
    next(paused)
    assert run_to_completion(parse_document(SMALL)) == PARSED
    assert len(run_to_completion(paused).children) == SLICE_BYTES
