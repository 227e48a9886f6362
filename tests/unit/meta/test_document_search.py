"""A search of bucket documents finds what a scan finds, and reads only the pages that can hold a match."""

import random  # noqa: TID251 - seeded, in a test
import re

import pytest

from dwd.meta.change_journal import ChangeJournal, Subject, Touched
from dwd.meta.core.control.state import Part
from dwd.meta.document_search import DocumentSearch


class Buckets:
    def __init__(self, count):
        self.documents = {f"b{number:04}": b'{"AWS": "user/Customer-%d"}' % number for number in range(count)}
        self.journal, self.reads = ChangeJournal(), 0
        self.search = DocumentSearch(self.journal.list_since, self.read_page)

    def read_page(self, after):
        self.reads += 1
        rows = [(name, "policy", text) for name, text in sorted(self.documents.items()) if name > after]
        return rows[:10], len(rows) > 10

    def change(self, name, text):
        self.documents[name] = text
        if not text:
            del self.documents[name]
        touched = Touched({Part.BUCKETS})
        touched.names = frozenset({(Subject.BUCKET, name)})
        self.journal.record(touched)

    def find(self, *texts, after="", kinds=("policy",)):
        return [name for page in self.search.iter_pages(kinds, texts, after) for name in page]


def test_only_changed_pages_and_those_with_the_name_are_read():
    buckets = Buckets(500)
    assert buckets.find("customer-7") == ["b0007"]
    buckets.change("b0300", b'["customer-7", "READ"]')
    buckets.reads = 0
    assert buckets.find("CUSTOMER-7", "${") == ["b0007", "b0300"]
    assert buckets.find("newcomer") == []
    assert 2 <= buckets.reads <= 3


@pytest.mark.parametrize(
    ("text", "document", "is_found"),
    [
        ("ann", b"arn:aws:iam::ann:root", True),
        ("ann", rb'"user\/ann"', True),
        ("ann", b'"joann", "anna", "ann2"', False),
        ("ann", b'"joann", "ann"', True),
        ("a.b@c", b'"a.b@c"', True),
        ("_", b'"_"', True),
        ("j\N{LATIN SMALL LETTER O WITH DIAERESIS}rg", '"j\N{LATIN SMALL LETTER O WITH DIAERESIS}rg"'.encode(), True),
        ("\\u", rb'"a\u006en"', True),
        ("${", b"home${aws:username}", True),
    ],
)
def test_names_are_whole_words_and_symbols_are_found_anywhere(text, document, is_found):
    buckets = Buckets(0)
    buckets.change("bucket", document)
    assert buckets.find(text) == buckets.find(text) == ["bucket"] * is_found
    assert buckets.find(text, kinds=("acl",)) == []


@pytest.mark.parametrize("seed", range(10))
def test_search_agrees_with_a_scan_while_buckets_change(seed):
    rng, buckets = random.Random(seed), Buckets(40)

    def change():
        user = rng.choice([None, *range(5)])
        buckets.change(name := f"b{rng.randrange(90):04}", b"" if user is None else b'"customer-%d"' % user)
        return name

    for _ in range(150):
        for _ in range(rng.choice([0, 1, 1, 30])):
            change()
        if rng.random() < 0.05:  # as after a snapshot
            buckets.documents["b0091"] = b'"customer-%d"' % rng.randrange(5)
            buckets.journal.record(frozenset(Part))
        user, after, found, changed = rng.randrange(5), rng.choice(["", f"b{rng.randrange(90):04}"]), [], set()
        for page in buckets.search.iter_pages(("policy",), [f"customer-{user}"], after):
            found += page
            if rng.random() < 0.3:
                changed.add(change())
                buckets.find("other")
        scanned = {name for name, text in buckets.documents.items() if re.search(b'-%d"' % user, text) and name > after}
        assert found == sorted(set(found))
        assert set(found) - changed == scanned - changed
