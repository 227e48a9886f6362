"""What the documents of answers say."""

from lxml import etree

from tests.support.fakes.gateway import Answer


def texts(answer: Answer, name: str) -> list[str]:
    """The texts of all elements called `name`, in any namespace."""
    tree = etree.fromstring(answer.body)
    return [one.text or "" for one in tree.iter() if etree.QName(one).localname == name]


def text(answer: Answer, name: str) -> str:
    return texts(answer, name)[0]
