"""Prints long lists of keys as their pages arrive, so that memory does not grow with the list."""

from collections.abc import Callable, Iterable

lazy from google.protobuf.message import Message

from dwctl.output import Output
from dwctl.session import as_document
from dwd.base.escaping import escape_invisible


def print_key_list[Entry: "Message"](
    sink: Output, read_page: Callable[[str], tuple[Iterable[Entry], str]], describe: Callable[[Entry], str]
) -> int:
    """Prints each entry as a line or document of its own, and returns how many there were.

    `read_page` is passed the previous page's token, at first an empty one. It returns the entries and the next token,
    which is empty after the last page. Its errors are not caught, so an incomplete list ends in an error exit.
    """
    count, token = 0, ""
    while True:
        entries, following = read_page(token)
        for entry in entries:
            sink.print_result(as_document(entry), escape_invisible(describe(entry)))
            count += 1
        if following in {"", token}:
            return count
        token = following
