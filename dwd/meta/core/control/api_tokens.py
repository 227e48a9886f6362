"""Stores the API tokens that authorize calls to the REST API.

Invariants: a reader or writer token acts as an existing user. Tokens are deleted with their user, so a later user with
the same name inherits none.
"""

import json
from typing import assert_never

from dwd.base import gates
from dwd.base.errors import AlreadyExists, Busy, InvalidArgument, NotFound
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.limits import KEY_BYTES_MAX
from dwd.meta.core.control.commands import ApiTokenCommand, CreateApiToken, RevokeApiToken
from dwd.meta.core.control.queries import ApiTokenAnswer, ApiTokensAnswer, ListApiTokens
from dwd.meta.core.control.rows import ApiTokenRow, ScopeAccess, Standing, TokenRole, TokenScope
from dwd.meta.core.control.state import Control, Part, check_name, check_text
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Reader, Row, Tx, has_version, is_control

VERSION = gates.API_TOKENS
"""The first schema version of the control Raft group that has API tokens."""
TOKENS_MAX = 10_000
SINGLE_SIGN_ON = "oidc/"
"""The prefix of `created_by` for tokens issued by single sign-on.

The rest of that field names the identity provider and the subject who signed in.
"""
SIGN_ON_RECORDS = "operator.sign_on"
"""The path prefix, in the `records` table, of the entries that say who may sign in through each identity provider."""
SCOPES_MAX = 32
DIGEST_BYTES = 32
PAGE_MAX = 1_000
ACT_AS_USERS = frozenset({TokenRole.READER, TokenRole.WRITER})
_TABLE = """
CREATE TABLE api_tokens (
    token TEXT PRIMARY KEY,
    name TEXT NOT NULL,
    role INTEGER NOT NULL,             -- dwd.meta.core.control.api_token_rows.TokenRole
    user TEXT NOT NULL,                -- empty: the token is an operator's
    scopes TEXT NOT NULL,              -- JSON: [[bucket, prefix, access], ...]
    digest BLOB NOT NULL,              -- SHA-256 of the secret
    expires_unix_ms INTEGER NOT NULL,
    standing INTEGER NOT NULL,
    created INTEGER NOT NULL,
    changed INTEGER NOT NULL,
    created_by TEXT NOT NULL
) STRICT, WITHOUT ROWID
"""
_COLUMNS = "token, name, role, user, scopes, digest, expires_unix_ms, standing, created, changed, created_by"


def upgrade(tx: Tx) -> None:
    """Creates the token table in the control group. Does nothing in other groups."""
    if is_control(tx):
        tx.run(_TABLE)
        tx.run("CREATE INDEX api_tokens_by_user ON api_tokens (user)")


def is_supported(reader: Reader) -> bool:
    """Returns whether the control group's version supports API tokens."""
    return has_version(reader, VERSION)


def apply(control: Control, command: ApiTokenCommand, at: At) -> Receipt:
    """Applies an API token command, or raises DwError before the first write."""
    match command:
        case CreateApiToken():
            return create_api_token(control, command, at)
        case RevokeApiToken():
            return revoke_api_token(control, command, at)
        case _:
            assert_never(command)


def create_api_token(control: Control, command: CreateApiToken, at: At) -> Receipt:
    _validate_new_token(command, at)
    tx = control.tx
    if command.user and tx.row("SELECT 1 FROM users WHERE name = ?", (command.user,)) is None:
        raise NotFound("meta.no_such_user", f"there is no user {command.user}", hint="`dwctl user list` shows them")
    if tx.row("SELECT 1 FROM api_tokens WHERE token = ?", (command.token,)) is not None:
        raise AlreadyExists("meta.api_token_exists", "the token's id is taken")
    _prune_if_full(tx, at)
    scopes = json.dumps([[s.bucket, s.prefix, int(s.access)] for s in command.scopes], separators=(",", ":"))
    tx.run(
        f"INSERT INTO api_tokens ({_COLUMNS}) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (
            command.token,
            command.name,
            command.role,
            command.user,
            scopes,
            command.digest,
            command.expires_unix_ms,
            Standing.ENABLED,
            at.stamp,
            at.stamp,
            command.created_by,
        ),
    )
    control.touched.add(Part.API_TOKENS)
    return Receipt(index=at.index, stamp=at.stamp)


def revoke_api_token(control: Control, command: RevokeApiToken, at: At) -> Receipt:
    row = control.tx.row("SELECT standing FROM api_tokens WHERE token = ?", (command.token,))
    if row is None:
        raise NotFound("meta.no_such_api_token", "there is no such token", hint="`dwctl token list` shows them")
    if row[0] == Standing.ENABLED:
        control.tx.run(
            "UPDATE api_tokens SET standing = ?, changed = ? WHERE token = ?",
            (Standing.DISABLED, at.stamp, command.token),
        )
        control.touched.add(Part.API_TOKENS)
    return Receipt(index=at.index, stamp=at.stamp, existed=row[0] != Standing.ENABLED)


def delete_tokens_of(control: Control, user: str) -> None:
    """Deletes the tokens of a user who is being deleted."""
    if is_supported(control.tx):
        control.tx.run("DELETE FROM api_tokens WHERE user = ?", (user,))
        control.touched.add(Part.API_TOKENS)


def disable_sso_provider(control: Control, provider: str) -> None:
    """Disables single sign-on through a provider, and revokes all tokens that were issued through it."""
    prefix = f"{SINGLE_SIGN_ON}{provider}/"
    control.tx.run("UPDATE api_tokens SET standing = ? WHERE instr(created_by, ?) = 1", (Standing.DISABLED, prefix))
    control.tx.run("DELETE FROM records WHERE path = ?", (f"{SIGN_ON_RECORDS}/{provider}",))
    control.touched |= {Part.API_TOKENS, Part.RECORDS}


def find_api_token(reader: Reader, token: str) -> ApiTokenAnswer:
    """Looks up a token. The answer holds None if the token or the token table does not exist."""
    if not is_supported(reader):
        return ApiTokenAnswer(token=None)
    row = reader.row(f"SELECT {_COLUMNS} FROM api_tokens WHERE token = ?", (token,))
    return ApiTokenAnswer(token=None if row is None else _decode_token(row))


def list_api_tokens(reader: Reader, query: ListApiTokens) -> ApiTokensAnswer:
    """Returns a page of tokens, ordered by ID."""
    if not is_supported(reader):
        return ApiTokensAnswer(tokens=(), more=False)
    limit = max(1, min(query.limit, PAGE_MAX))
    rows = list(
        reader.rows(
            f"SELECT {_COLUMNS} FROM api_tokens WHERE token > ? ORDER BY token LIMIT ?",
            (query.after, limit + 1),
        )
    )
    return ApiTokensAnswer(tokens=tuple(_decode_token(row) for row in rows[:limit]), more=len(rows) > limit)


def admin_tokens(reader: Reader, limit: int) -> tuple[ApiTokenRow, ...]:
    """Returns the admin tokens that are not revoked, latest expiry first."""
    statement = (
        f"SELECT {_COLUMNS} FROM api_tokens WHERE role = ? AND standing = ? ORDER BY expires_unix_ms DESC LIMIT ?"
    )
    parameters = (TokenRole.ADMIN, Standing.ENABLED, limit)
    return tuple(map(_decode_token, reader.rows(statement, parameters))) if is_supported(reader) else ()


def _validate_new_token(command: CreateApiToken, at: At) -> None:
    check_name(command.token, "a token's id")
    check_name(command.name, "a token's name")
    check_text(command.created_by)
    if len(command.digest) != DIGEST_BYTES:
        raise InvalidArgument("meta.token_digest", f"a token's digest has {DIGEST_BYTES} bytes")
    if command.expires_unix_ms <= stamp_ms(at.stamp):
        raise InvalidArgument("meta.token_expired", "a token ends in the future")
    if (command.role in ACT_AS_USERS) != bool(command.user):
        raise InvalidArgument("meta.token_user", "readers and writers act as a user, operators as none")
    if command.scopes and not command.user:
        raise InvalidArgument("meta.token_scopes", "only readers and writers are kept to buckets")
    if len(command.scopes) > SCOPES_MAX:
        raise InvalidArgument("meta.token_scopes", f"a token has at most {SCOPES_MAX} scopes")
    for scope in command.scopes:
        check_name(scope.bucket, "a bucket's name")
        if len(scope.prefix.encode()) > KEY_BYTES_MAX:
            raise InvalidArgument("meta.token_scopes", f"a prefix has at most {KEY_BYTES_MAX} bytes")


def _prune_if_full(tx: Tx, at: At) -> None:
    """Deletes revoked and expired tokens if the table is full. Raises Busy if none can be deleted."""
    count = tx.row("SELECT count(*) FROM api_tokens") or (0,)
    if count[0] < TOKENS_MAX:
        return
    parameters = (Standing.DISABLED, stamp_ms(at.stamp))
    where = "WHERE standing = ? OR expires_unix_ms < ?"
    prunable = tx.row(f"SELECT count(*) FROM api_tokens {where}", parameters) or (0,)
    if not prunable[0]:
        raise Busy("meta.api_tokens", f"there may be {TOKENS_MAX} tokens", hint="revoke some: `dwctl token list`")
    tx.run(f"DELETE FROM api_tokens {where}", parameters)


def _decode_token(row: Row) -> ApiTokenRow:
    return ApiTokenRow(
        token=row[0],
        name=row[1],
        role=TokenRole(row[2]),
        user=row[3],
        scopes=tuple(
            TokenScope(bucket=bucket, prefix=prefix, access=ScopeAccess(access))
            for bucket, prefix, access in json.loads(row[4])
        ),
        digest=row[5],
        expires_unix_ms=row[6],
        standing=Standing(row[7]),
        created=Stamp(row[8]),
        changed=Stamp(row[9]),
        created_by=row[10],
    )
