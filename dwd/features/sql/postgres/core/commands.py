"""Parses PostgreSQL session commands that read no data, such as BEGIN, SET and SHOW.

Only the start of a text is read. Anything unrecognized is treated as a query. Queries are validated later, by
`dwd.features.sql.guard`.
"""

import re
from collections.abc import Callable
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.features.sql.postgres.core.settings import SETTINGS

TOKENS_MAX = 64
CHARACTERS_MAX = 4_096
"""The maximum length of a command, including comments. Longer text is treated as a query."""

_BLANK = r"(?>\s++|--[^\r\n]*+|/\*(?>(?!/\*|\*/).)*+\*/)*+"
_NOTHING = re.compile(rf"(?>{_BLANK};)*+{_BLANK}", re.DOTALL)
_TOKEN = re.compile(rf"""{_BLANK}('(?>[^']|'')*+'|"(?>[^"]|"")++"|[-+]?[\w.$]++|[=,;*()]|\Z)""", re.DOTALL)
_MODES = (
    r"(?: ,| read only| read write| (?:not )?deferrable"
    r"| isolation level (?P<value>serializable|repeatable read|read committed|read uncommitted))*"
)
_WORK = "(?: work| transaction)?"
_NAME = r"(?P<name>[\w.$]+)"
_COUNT = r"[-+]?[0-9]{1,18}"
_DIRECTION = (
    rf"(?: (?P<value>next|prior|first|last|(?:absolute|relative) {_COUNT}"
    rf"|(?:forward |backward )?(?:all|{_COUNT})|forward|backward))?(?: from| in)?"
)
UNLOCK_FUNCTION = "pg_advisory_unlock_all"
_ALIASES = {"time zone": "timezone", "names": "client_encoding", "schema": "search_path"}


class Verb(StrEnum):
    """The session commands. Each value is the command's CommandComplete tag."""

    EMPTY = ""
    BEGIN = "BEGIN"
    COMMIT = "COMMIT"
    ROLLBACK = "ROLLBACK"
    SAVEPOINT = "SAVEPOINT"
    RELEASE = "RELEASE"
    SET = "SET"
    RESET = "RESET"
    SHOW = "SHOW"
    DEALLOCATE = "DEALLOCATE"
    CLOSE = "CLOSE CURSOR"
    DISCARD = "DISCARD"
    DECLARE = "DECLARE CURSOR"
    FETCH = "FETCH"
    MOVE = "MOVE"
    UNLISTEN = "UNLISTEN"
    UNLOCK = "SELECT 1"
    """A call of pg_advisory_unlock_all(), which connection pools send when they reclaim a connection.

    It does nothing, because a dwd session holds no advisory locks.
    """


@frozen
class Command:
    verb: Verb
    name: str = ""
    """The name of the setting, savepoint, statement or portal. It is empty for ALL, or if the command has none."""
    value: str | None = None
    """The command's argument, which depends on the verb.

    For SET it is the new value, or None for DEFAULT. For BEGIN it is the isolation level. For DISCARD it is what to
    discard. For FETCH and MOVE it is the direction.
    """
    local: bool = False
    chain: bool = False
    binary: bool = False
    hold: bool = False


_FORMS = tuple(
    (verb, re.compile(form))
    for verb, form in (
        (Verb.BEGIN, f"(?:begin{_WORK}|start transaction){_MODES}"),
        (Verb.COMMIT, f"(?:commit|end){_WORK}(?: and no chain|(?P<chain> and chain))?"),
        (Verb.ROLLBACK, f"(?:rollback|abort){_WORK}(?: and no chain|(?P<chain> and chain))?"),
        (Verb.ROLLBACK, f"rollback{_WORK} to(?: savepoint)? {_NAME}"),
        (Verb.SAVEPOINT, f"savepoint {_NAME}"),
        (Verb.RELEASE, f"release(?: savepoint)? {_NAME}"),
        (Verb.SET, f"set(?: session characteristics as)? (?P<name>transaction){_MODES}"),
        (Verb.SET, f"set(?: session|(?P<local> local))? {_NAME} (?:to|=) (?:default|(?P<value>[^ ,]+(?: , [^ ,]+)*))"),
        (Verb.SET, r"set(?: session|(?P<local> local))? (?P<name>time zone|names|schema) (?:default|(?P<value>\S+))"),
        (Verb.RESET, r"reset (?:all|(?P<name>time zone|[\w.$]+))"),
        (Verb.SHOW, r"show (?:all|(?P<name>time zone|transaction isolation level|[\w.$]+))"),
        (Verb.DEALLOCATE, f"deallocate(?: prepare)? (?:all|{_NAME})"),
        (Verb.CLOSE, f"close (?:all|{_NAME})"),
        (Verb.DISCARD, "discard (?P<value>all|plans|sequences|temp|temporary)"),
        (Verb.SET, "set (?P<name>session authorization) default"),
        (Verb.RESET, "reset (?P<name>session authorization)"),
        (Verb.FETCH, f"fetch{_DIRECTION} {_NAME}"),
        (Verb.MOVE, f"move{_DIRECTION} {_NAME}"),
        (Verb.UNLISTEN, rf"unlisten (?:\*|{_NAME})"),
        (Verb.UNLOCK, rf"select (?:pg_catalog\.)?{UNLOCK_FUNCTION} \( \)"),
    )
)
_FIRST_WORDS = frozenset(
    {"begin", "start", "commit", "end", "rollback", "abort", "savepoint", "release"}
    | {"set", "reset", "show", "deallocate", "close", "discard", "fetch", "move", "unlisten", "select"}
)


def parse_command(text: str, start: int) -> tuple[Command, int] | None:
    """Parses the command at `start`, and returns it with the next statement's offset. Returns None for a query."""
    offset = next_statement(text, start)
    if offset == len(text):
        return Command(verb=Verb.EMPTY), offset
    end, words, quoted = start + CHARACTERS_MAX, list[str](), dict[str, str]()
    while (token := _TOKEN.match(text, offset, end)) and token[1] not in {";", ""} and len(words) < TOKENS_MAX:
        word, offset = token[1], token.end()
        if word[0] in "'\"":
            # The patterns see a placeholder, so that nothing between quotes can look like a keyword.
            quoted[f"${len(words)}"] = word[1:-1].replace(word[0] * 2, word[0])
            word = f"${len(words)}"
        words.append(word.lower())
        if words[0] not in _FIRST_WORDS or (words[0] == "select" and words[1:] and UNLOCK_FUNCTION not in words[1]):
            return None
    if token is None or not (token[1] == ";" or (not token[1] and token.end() == len(text))):
        return None
    command = _match_command(" ".join(words), lambda word: quoted.get(word, word))
    return None if command is None else (command, next_statement(text, token.end()))


def next_statement(text: str, start: int) -> int:
    """Returns the offset of the next statement, skipping semicolons, spaces and comments."""
    match = _NOTHING.match(text, start, start + CHARACTERS_MAX)
    # A comment that the limit has cut short must not be taken to end there.
    return start if match is None or match.end() == start + CHARACTERS_MAX else match.end()


def _match_command(shape: str, unquoted: Callable[[str], str]) -> Command | None:
    for verb, form in _FORMS:
        if match := form.fullmatch(shape):
            parts = match.groupdict()
            name, value = unquoted(parts.get("name") or ""), parts.get("value")
            if verb in {Verb.SET, Verb.RESET, Verb.SHOW}:
                name = (
                    "transaction_isolation" if name.split()[:1] == ["transaction"] else _ALIASES.get(name, name).lower()
                )
            if verb is Verb.SHOW and name and name not in SETTINGS:
                return None  # SHOW TABLES is a query
            return Command(
                verb=verb,
                name=name,
                value=value and ", ".join(map(unquoted, value.split(" , "))),
                local=bool(parts.get("local")),
                chain=bool(parts.get("chain")),
            )
    return None
