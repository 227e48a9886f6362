"""Sets the faults to inject into the links between the regions of a development federation.

A relay process forwards the traffic between the regions and applies these fault rules. The rules are in a file, so only
the directory's owner can change them. On each connection to its control port, the relay reloads that file and then
replies with byte counts. A reply therefore means that the rules are in effect.
"""

import fcntl
import json
import socket
from collections.abc import Callable, Mapping
from dataclasses import asdict
from enum import StrEnum

from dwctl.dev.federation_plan import RELAY, load_federation
from dwctl.dev.layout import DevFolder
from dwctl.files import write_atomically
from dwd.base.errors import InvalidArgument, Unavailable
from dwd.base.escaping import quote_for_shell
from dwd.base.frozen import frozen

ANSWER_SECONDS = 30.0
ANSWER_BYTES_MAX = 65_536
RULES = "links.json"
Pair = tuple[str, str]
"""A link in one direction: from the first region to the second."""


class LinkState(StrEnum):
    """How the relay treats connections from one region to another."""

    OPEN = "open"
    CUT = "cut"
    """Connections hang, as if packets were dropped."""
    RESET = "reset"
    """Connections are closed immediately."""


@frozen
class Rule:
    """The faults applied to one direction of a link. A rate of 0 means no limit."""

    state: LinkState = LinkState.OPEN
    delay_ms: float = 0.0
    bytes_per_second: int = 0


def read_rules(folder: DevFolder) -> dict[Pair, Rule]:
    """Returns the saved fault rules by link direction. Raises InvalidArgument if the rules file is damaged."""
    path = folder.node(RELAY) / RULES
    try:
        return {
            (source, target): Rule(**{**rule, "state": LinkState(rule["state"])})
            for source, target, rule in json.loads(path.read_text())
        }
    except FileNotFoundError:
        return {}
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise InvalidArgument("dev.links_damaged", f"cannot read {path}", hint="delete the file") from error


def edit_rules(folder: DevFolder, edits: Mapping[Pair, Callable[[Rule], Rule]]) -> None:
    """Edits the rules and waits until the relay applies them. Raises Unavailable if it does not respond."""
    fetch_byte_counts(folder)
    with folder.config(RELAY).open("rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        rules = read_rules(folder)
        rules.update({pair: edit(rules.get(pair, Rule())) for pair, edit in edits.items()})
        write_atomically(
            folder.node(RELAY) / RULES, json.dumps([[*pair, asdict(rule)] for pair, rule in rules.items()])
        )
    fetch_byte_counts(folder)


def fetch_byte_counts(folder: DevFolder) -> dict[Pair, int]:
    """Returns the bytes relayed in each direction since the relay started, and makes it reload its rules.

    Raises Unavailable if the relay does not respond.
    """
    address = ("127.0.0.1", load_federation(folder).relay_port)
    try:
        with socket.create_connection(address, ANSWER_SECONDS) as connection, connection.makefile("rb") as stream:
            return {(source, target): count for source, target, count in json.loads(stream.read(ANSWER_BYTES_MAX))}
    except (OSError, ValueError) as error:
        raise Unavailable(
            "dev.no_relay",
            "the relay between the regions is not responding",
            hint=(
                f"start it with `dwctl dev up --dir {quote_for_shell(folder.root)}`; see its log in {folder.log(RELAY)}"
            ),
        ) from error
