"""Implements the state machine of a signed-in PostgreSQL client.

It handles simple and extended queries, pipelines and transactions.

Invariants:
* After an error in the extended protocol, all messages up to the next Sync are skipped.
* Each Query and Sync message gets exactly one ReadyForQuery, unless the message is skipped.
* Only a cursor WITH HOLD outlives its transaction.

A cursor can only move forward. It is implemented as a named portal, which is the protocol's term for a statement with
bound parameters.

Source: PostgreSQL manual, "Frontend/Backend Protocol", "Message Flow"; "DECLARE", "FETCH" and "MOVE".
"""

import sys
from collections.abc import Mapping
from dataclasses import replace
from typing import assert_never

from dwd.base.errors import DwError, Unauthenticated
from dwd.base.units import MIB, format_bytes
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.postgres.core import backend, frontend
from dwd.features.sql.postgres.core.commands import Command, Verb
from dwd.features.sql.postgres.core.frontend import Bind, Close, Describe, Execute, Frame, Message, Parse, Query
from dwd.features.sql.postgres.core.parameters import decode_parameters
from dwd.features.sql.postgres.core.portals import COMMITTED, INNERMOST, Portal, Prepared, Steps
from dwd.features.sql.postgres.core.settings import PURPOSE, SETTINGS
from dwd.features.sql.postgres.core.splitter import parse_statement
from dwd.features.sql.postgres.core.transaction import Status, Transaction

STATEMENTS_MAX = 512
PORTALS_MAX = 16
QUERIES_A_TEXT_MAX = 256
KEPT_BYTES_MAX = 4 * MIB
"""The maximum total size of the messages that created a session's statements and portals."""


class Session:
    """One client's protocol state.

    `receive` returns a generator of actions. The caller must run it to the end before passing the next message.
    """

    def __init__(self, settings: Mapping[str, str], time_zones: Mapping[str, str]) -> None:
        """Starts a session with the initial `settings`.

        `time_zones` holds the zones that SET TIME ZONE accepts in addition to UTC, keyed by lowercase name.
        """
        self._transaction = Transaction(settings, time_zones)
        self._statements: dict[str, Prepared] = {}
        self._portals: dict[str, Portal] = {}
        self._reported: dict[str, str] = {}
        self._skipping = False

    def encode_ready(self) -> bytes:
        """Returns ParameterStatus for each changed setting, followed by ReadyForQuery."""
        current = {entry.name: self._transaction.settings[name] for name, entry in SETTINGS.items() if entry.reported}
        updates = [
            backend.encode_parameter_status(name, value)
            for name, value in current.items()
            if self._reported.get(name) != value
        ]
        self._reported = current
        return b"".join(updates) + backend.encode_ready_for_query(self._transaction.status.value)

    def receive(self, frame: Frame) -> Steps[None]:
        """Answers one message.

        Ordinary errors are sent to the client. A DwError is raised only if the connection must end.
        """
        if not frontend.is_known(frame):
            raise frontend.protocol_error(f"unexpected message type {frame.kind.hex()}")
        if frame.kind == frontend.SYNC:
            self._skipping = False
            yield from self._sync()
        elif frame.kind != frontend.FLUSH and not self._skipping:
            simple = frame.kind in {frontend.QUERY, frontend.FUNCTION_CALL}
            try:
                yield from self._handle_message(frontend.decode(frame), len(frame.body))
            except Unauthenticated:
                raise
            except DwError as error:
                self._skipping = not simple
                self._transaction.fail()
                yield from self._end_portals(commit=False)
                yield backend.encode_error_response(error)
            if simple:
                yield from self._sync()

    def _sync(self) -> Steps[None]:
        self._transaction.commit_implicit()
        if self._transaction.status is Status.IDLE:
            yield from self._end_portals(commit=True)
        yield self.encode_ready()

    def _handle_message(self, message: Message, size: int) -> Steps[None]:
        match message:
            case Query():
                yield from self._run_simple_query(message.text, size)
            case Parse():
                yield from self._parse(message, size)
            case Bind():
                yield from self._bind(message, size)
            case Describe() if message.is_portal:
                yield (yield from self._describe_portal(self._get_portal(message.name)))
            case Describe():
                yield from self._describe_statement(self._get_statement(message.name))
            case Execute():
                yield from self._execute(self._get_portal(message.portal), message.rows_max)
            case Close():
                if message.is_portal:
                    yield from self._close_portal(message.name)
                else:
                    self._statements.pop(message.name, None)
                yield backend.CLOSED
            case _:
                assert_never(message)

    def _run_simple_query(self, text: str, size: int) -> Steps[None]:
        """Answers the statements of a text in turn, up to the first that fails."""
        self._statements.pop("", None)
        start, queries, purpose = 0, 0, ""
        while True:
            prepared, end = yield from parse_statement(text, start)
            if start and prepared.command == Command(verb=Verb.EMPTY):
                break
            self._require_usable_transaction(prepared.command)
            if queries:
                self._require_same_purpose(prepared, purpose, start + 1)
            else:
                purpose = self._transaction.settings[PURPOSE]
            queries += bool(prepared.text)
            if queries > QUERIES_A_TEXT_MAX:
                message = f"a query string can contain at most {QUERIES_A_TEXT_MAX} queries"
                raise Failure.TOO_LONG.error(message, hint="send the remaining queries separately", position=start + 1)
            prepared.size = size
            yield from self._close_portal("")
            cursor = self._find_fetch_cursor(prepared)
            portal = Portal(prepared=prepared, binary=cursor.binary if cursor else (), cursors=self._list_cursors())
            self._portals[""] = portal
            if (description := (yield from self._describe_portal(portal))) != backend.NO_DATA:
                yield description
            yield from self._execute(portal, 0, in_script=start > 0 or end < len(text))
            if (start := end) == len(text):
                break
        yield from self._close_portal("")

    def _parse(self, message: Parse, size: int) -> Steps[None]:
        if not message.name:
            self._statements.pop("", None)
        prepared, end = yield from parse_statement(message.text, 0)
        if end < len(message.text) and prepared.text:
            # The guard refuses and records it.
            prepared, end = Prepared(text=message.text, command=None), len(message.text)
        if end < len(message.text):
            raise Failure.SEVERAL_STATEMENTS.error(
                "a prepared statement cannot contain multiple statements", position=end + 1
            )
        self._require_usable_transaction(prepared.command)
        if message.name in self._statements:
            raise Failure.DUPLICATE_STATEMENT.error(f"prepared statement {message.name[:64]!r} already exists")
        self._require_room(len(self._statements), STATEMENTS_MAX, "prepared statements", size)
        self._statements[message.name] = replace(prepared, oids=message.oids, size=size)
        yield backend.PARSED

    def _bind(self, message: Bind, size: int) -> Steps[None]:
        prepared = self._get_statement(message.statement)
        if not message.portal:
            yield from self._close_portal("")
        elif message.portal in self._portals:
            raise Failure.DUPLICATE_PORTAL.error(f"portal {message.portal[:64]!r} already exists")
        self._require_room(len(self._portals), PORTALS_MAX, "portals", size)
        values = decode_parameters(message, prepared.oids)
        self._portals[message.portal] = Portal(
            prepared=prepared, values=values, binary=message.binary_columns, size=size, cursors=self._list_cursors()
        )
        yield backend.BOUND

    def _describe_statement(self, prepared: Prepared) -> Steps[None]:
        if cursor := self._find_fetch_cursor(prepared):
            columns = yield from cursor.start(self._transaction.settings)
            yield backend.parameter_description(prepared.oids) + prepared.describe_columns(columns, ())
        else:
            yield from prepared.describe(self._transaction.settings)

    def _describe_portal(self, portal: Portal) -> Steps[bytes]:
        if cursor := self._find_fetch_cursor(portal.prepared):
            return portal.prepared.describe_columns(
                (yield from cursor.start(self._transaction.settings)), portal.binary
            )
        return (yield from portal.describe(self._transaction.settings))

    def _execute(self, portal: Portal, rows_max: int, *, in_script: bool = False) -> Steps[None]:
        command, settings = portal.prepared.command, self._transaction.settings
        if command is None or command.verb in {Verb.SHOW, Verb.UNLOCK}:
            yield from portal.send_rows(settings, rows_max)
        elif command.verb in {Verb.FETCH, Verb.MOVE}:
            yield from fetch(command, portal, self._get_cursor(command.name), settings, rows_max)
        elif command.verb is Verb.DECLARE:
            if self._transaction.status is Status.IDLE and not (command.hold or in_script):
                hint = "send BEGIN first, or declare it WITH HOLD"
                raise Failure.NO_TRANSACTION.error("a cursor can only be declared in a transaction", hint=hint)
            yield from self._declare_cursor(command, portal)
        elif command.verb is Verb.EMPTY:
            yield backend.EMPTY_QUERY
        else:
            yield backend.encode_command_complete((yield from self._run_command(command)))

    def _declare_cursor(self, command: Command, portal: Portal) -> Steps[None]:
        if command.name in self._portals:
            raise Failure.DUPLICATE_PORTAL.error(f"cursor {command.name[:64]!r} already exists")
        self._require_room(len(self._portals), PORTALS_MAX, "portals", portal.size + portal.prepared.size)
        cursor = self._portals[command.name] = Portal(
            prepared=replace(portal.prepared, command=None, promised=None),
            values=portal.values,
            binary=(command.binary,),
            size=portal.size,
            cursors=portal.cursors,
            hold=command.hold,
        )
        yield from cursor.read_ahead(self._transaction.settings)
        cursor.depth = self._transaction.depth
        yield backend.encode_command_complete(command.verb)

    def _run_command(self, command: Command) -> Steps[str]:
        """Runs a session command and returns its CommandComplete tag."""
        transaction, verb, name = self._transaction, command.verb, command.name
        match verb:
            case Verb.BEGIN:
                transaction.set("transaction_isolation", command.value)
                if transaction.status is Status.OPEN:
                    yield backend.encode_warning(Failure.IN_TRANSACTION.error("a transaction is already in progress"))
                transaction.status = Status.OPEN
            case Verb.ROLLBACK if name:
                yield from self._roll_back_to(name)
            case Verb.COMMIT | Verb.ROLLBACK:
                return (yield from self._end_transaction(command))
            case Verb.SAVEPOINT:
                transaction.add_savepoint(name)
            case Verb.RELEASE:
                self._release(name)
            case _ if verb is Verb.UNLISTEN or (verb in {Verb.SET, Verb.RESET} and name == "session authorization"):
                pass  # a session listens to nothing, and never changes its user
            case Verb.SET | Verb.RESET if name:
                transaction.set(name, command.value, local=command.local)
            case Verb.SET | Verb.RESET:
                transaction.reset_all()
            case _:
                return (yield from self._run_cleanup_command(command))
        return verb

    def _roll_back_to(self, savepoint: str) -> Steps[None]:
        self._transaction.roll_back_to(savepoint)
        for name, portal in list(self._portals.items()):
            if self._transaction.depth <= portal.depth < INNERMOST:
                yield from self._close_portal(name)

    def _release(self, savepoint: str) -> None:
        self._transaction.release(savepoint)
        for portal in self._portals.values():
            if self._transaction.depth < portal.depth < INNERMOST:
                portal.depth = self._transaction.depth

    def _end_transaction(self, command: Command) -> Steps[str]:
        transaction = self._transaction
        before = transaction.status
        if before is Status.IDLE:
            yield backend.encode_warning(Failure.NO_TRANSACTION.error("no transaction is in progress"))
        verb = Verb.ROLLBACK if before is Status.FAILED else command.verb
        transaction.end(commit=verb is Verb.COMMIT)
        yield from self._end_portals(commit=verb is Verb.COMMIT)
        if command.chain and before is not Status.IDLE:
            transaction.status = Status.OPEN
        return verb

    def _run_cleanup_command(self, command: Command) -> Steps[str]:
        """Answers DEALLOCATE, CLOSE and DISCARD. A session has no plans, sequences or temporary tables to discard."""
        verb, name = command.verb, command.name
        if verb is Verb.DEALLOCATE and name:
            self._get_statement(name)
            del self._statements[name]
        elif verb is Verb.DEALLOCATE:
            self._statements.clear()
        elif verb is Verb.CLOSE and name:
            self._get_portal(name)
            yield from self._close_portal(name)
        elif verb is Verb.CLOSE:
            yield from self._close_portals()
        elif command.value == "all":
            if self._transaction.status is not Status.IDLE:
                raise Failure.IN_TRANSACTION.error("DISCARD ALL cannot run inside a transaction")
            self._statements.clear()
            self._transaction.reset_all()
            yield from self._close_portals()
        return verb if name else f"{verb} {(command.value or 'all').upper()}"

    def _get_statement(self, name: str) -> Prepared:
        if name not in self._statements:
            raise Failure.NO_SUCH_STATEMENT.error(f"prepared statement {name[:64]!r} does not exist")
        self._require_usable_transaction(self._statements[name].command)
        return self._statements[name]

    def _get_portal(self, name: str) -> Portal:
        if name not in self._portals:
            raise Failure.NO_SUCH_PORTAL.error(f"portal {name[:64]!r} does not exist")
        self._require_usable_transaction(self._portals[name].prepared.command)
        return self._portals[name]

    def _get_cursor(self, name: str) -> Portal:
        portal = self._get_portal(name)
        if portal.prepared.command or portal.prepared.copy:
            raise Failure.NO_SUCH_PORTAL.error(
                f"portal {name[:64]!r} is not a cursor", hint="use DECLARE to create a cursor"
            )
        return portal

    def _list_cursors(self) -> tuple[str, ...]:
        return tuple(filter(None, self._portals))

    def _find_fetch_cursor(self, prepared: Prepared) -> Portal | None:
        command = prepared.command
        return self._get_cursor(command.name) if command is not None and command.verb is Verb.FETCH else None

    def _require_usable_transaction(self, command: Command | None) -> None:
        allowed = command is not None and command.verb in {Verb.COMMIT, Verb.ROLLBACK, Verb.EMPTY}
        if self._transaction.status is Status.FAILED and not allowed:
            raise Failure.TRANSACTION_FAILED.error("the current transaction is aborted because a statement failed")

    def _require_same_purpose(self, prepared: Prepared, purpose: str, position: int) -> None:
        """Checks that a statement does not change `dwd.purpose` after a query in the same query string.

        That setting declares why the client reads protected data. A statement that changes it after a query may be a
        SQL injection. Clearing the setting is allowed.
        """
        match prepared.command:
            case None | Command(verb=Verb.DECLARE):
                wanted = self._transaction.settings[PURPOSE]
            case Command(verb=Verb.SET | Verb.RESET, name=name, value=value) if name in {"", PURPOSE}:
                wanted = value if name and value is not None else self._transaction.initial[PURPOSE]
            case Command(verb=Verb.DISCARD, value="all"):
                wanted = self._transaction.initial[PURPOSE]
            case _:
                return
        if wanted not in {"", purpose}:
            message = f"{PURPOSE} cannot change after a query in the same query string"
            raise Failure.FIXED_SETTING.error(
                message, hint="set it at the start of a new query string", position=position
            )

    def _require_room(self, count: int, most: int, what: str, size: int) -> None:
        # A portal keeps its statement, also after that was closed.
        statements = {
            id(item): item for item in (*self._statements.values(), *(p.prepared for p in self._portals.values()))
        }
        used_bytes = sum(item.size for item in statements.values()) + sum(item.size for item in self._portals.values())
        if count >= most or used_bytes + size > KEPT_BYTES_MAX:
            message = (
                f"a session can have at most {most} {what}, and {format_bytes(KEPT_BYTES_MAX)} of query text and values"
            )
            raise Failure.TOO_LONG.error(message, hint="close the ones that you no longer need")

    def _close_portal(self, name: str) -> Steps[None]:
        if name in self._portals:
            yield from self._portals.pop(name).close()

    def _end_portals(self, *, commit: bool) -> Steps[None]:
        for name, portal in list(self._portals.items()):
            if commit and portal.hold:
                portal.depth = COMMITTED
            if portal.depth >= self._transaction.depth:
                yield from self._close_portal(name)

    def _close_portals(self) -> Steps[None]:
        for name in list(self._portals):
            yield from self._close_portal(name)


def fetch(command: Command, portal: Portal, cursor: Portal, settings: Mapping[str, str], rows_max: int) -> Steps[None]:
    """Runs FETCH or MOVE on `cursor`.

    `portal` is the portal that executes the FETCH or MOVE command itself. It is suspended after `rows_max` rows. A
    `rows_max` of 0 means no limit.
    """
    sends = command.verb is Verb.FETCH
    skipped, count = _parse_direction(command, cursor.position - portal.position)
    if sends:
        yield from cursor.use_formats(portal.binary, settings)
        portal.prepared.require_described_types((yield from cursor.start(settings)))
    else:
        yield from cursor.start(settings)
    if not portal.position:
        yield from cursor.consume_rows(skipped, send=False)
    count -= portal.position
    suspends = sends and 0 < rows_max < count
    taken = yield from cursor.consume_rows(rows_max if suspends else count, send=sends)
    portal.position += taken
    if not (sends or count):
        taken = int(cursor.position > 0 and not cursor.past_end)  # MOVE 0 tells whether the cursor is on a row
    yield backend.SUSPENDED if suspends and taken == rows_max else backend.encode_command_complete(command.verb, taken)


def _parse_direction(command: Command, position: int) -> tuple[int, int]:
    """Returns how many rows to skip, and how many to take after them."""
    skipped = 0
    match (command.value or "next").replace("first", "absolute 1").split():
        case ["next" | "forward"]:
            count = 1
        case ["all"] | ["forward", "all"]:
            count = sys.maxsize
        case ["absolute" | "relative" as origin, number]:
            ahead = int(number) - (position if origin == "absolute" else 0)
            skipped, count = max(ahead - 1, 0), min(ahead, 1)
        case [number] | ["forward", number] if number[-1].isdigit():
            count = int(number)
        case _:
            count = -1
    # To fetch no rows means to fetch the current one again.
    if count < 0 or (count == 0 and position and command.verb is Verb.FETCH):
        raise Failure.NOT_SUPPORTED.error(
            "a cursor can only move forward", hint="declare it again to read earlier rows"
        )
    return skipped, count
