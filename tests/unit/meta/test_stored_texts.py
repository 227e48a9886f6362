"""Texts that replicas store keep their bytes, and are reworded only when they are shown."""

import re
from pathlib import Path

from dwd.base.errors import AlreadyExists
from dwd.meta.core import stored_texts
from dwd.meta.core.stored_texts import reword_error, reword_event


def test_refusal_is_reworded_and_keeps_its_class_code_and_fields() -> None:
    error = reword_error(AlreadyExists("user.exists", "there is a user a{1} already", user="a"))
    assert (type(error), error.code, error.fields) == (AlreadyExists, "user.exists", {"user": "a"})
    assert error.message == "user a{1} already exists"


def test_event_is_reworded_only_for_its_own_kind() -> None:
    assert reword_event("node.down", "n2 stopped answering") == "n2 stopped responding"
    assert reword_event("node.up", "n2 stopped answering") == "n2 stopped answering"


def test_stored_templates_are_still_written_by_the_code() -> None:
    """A text that is reworded where it is raised gives replicas of two releases different state hashes."""
    table = Path(stored_texts.__file__)
    files = (path for folder in ("meta", "base") for path in (table.parents[2] / folder).rglob("*.py") if path != table)
    code = re.sub(r'"\s+f?"', "", "".join(path.read_text() for path in files))
    events = (template for templates in stored_texts._EVENTS.values() for template in templates)
    pieces = (
        max(re.split(r"\{\d\}| with ", one), key=len)
        for one in (*stored_texts._MESSAGES, *stored_texts._HINTS, *events)
    )
    assert [piece for piece in pieces if piece.strip() not in code] == []
