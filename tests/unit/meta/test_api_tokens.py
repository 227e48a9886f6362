"""API tokens in control: what makes, keeps and revokes them."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import AlreadyExists, Busy, DwError, InvalidArgument, NotFound
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.control import api_tokens
from dwd.meta.core.control.commands import CreateApiToken, CreateUser, DeleteUser, RevokeApiToken
from dwd.meta.core.control.queries import GetApiToken, ListApiTokens
from dwd.meta.core.control.rows import ApiTokenRow, ScopeAccess, Standing, TokenRole, TokenScope
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.versions import OLDEST
from tests.support.fakes.meta_group import EPOCH_MS, Group

LATER_MS = EPOCH_MS + 1_000_000
SCOPES = (
    TokenScope(bucket="photos", prefix="in/ü", access=ScopeAccess.WRITE),
    TokenScope(bucket="notes"),
)


@pytest.fixture
def control(tmp_path: Path) -> Iterator[Group]:
    """With the user ann."""
    made = Group(tmp_path / "control", CONTROL_GROUP)
    for version in range(OLDEST + 1, api_tokens.VERSION + 1):
        made.send(SetVersion(version=version))
    made.send(CreateUser(name="ann"))
    yield made
    made.close()


def create(token: str = "t1", **changes: Any) -> CreateApiToken:
    facts: dict[str, Any] = {
        "name": "camera",
        "role": TokenRole.WRITER,
        "user": "ann",
        "scopes": (),
        "digest": b"d" * 32,
        "expires_unix_ms": LATER_MS,
        "created_by": "operator/op",
    }
    return CreateApiToken(token=token, **{**facts, **changes})


def listed(group: Group) -> tuple[ApiTokenRow, ...]:
    return group.ask(ListApiTokens()).tokens


def refused(group: Group, command: Any) -> DwError:
    before = listed(group)
    outcome = group.outcome(command)
    assert isinstance(outcome, DwError)
    assert listed(group) == before
    return outcome


def test_token_is_as_it_was_made_until_it_is_revoked(control: Group) -> None:
    control.send(create(scopes=SCOPES))
    row = control.ask(GetApiToken(token="t1")).token
    assert row is not None
    assert (row.name, row.role, row.user, row.scopes) == ("camera", TokenRole.WRITER, "ann", SCOPES)
    assert (row.digest, row.expires_unix_ms, row.standing) == (b"d" * 32, LATER_MS, Standing.ENABLED)
    assert not control.send(RevokeApiToken(token="t1")).existed
    assert control.send(RevokeApiToken(token="t1")).existed, "again changes nothing"
    assert [row.standing for row in listed(control)] == [Standing.DISABLED]


@pytest.mark.parametrize(
    ("changes", "kind"),
    [
        ({"digest": b"short"}, InvalidArgument),
        ({"expires_unix_ms": EPOCH_MS}, InvalidArgument),
        ({"user": ""}, InvalidArgument),
        ({"role": TokenRole.ADMIN}, InvalidArgument),
        ({"role": TokenRole.ADMIN, "user": "", "scopes": SCOPES}, InvalidArgument),
        ({"user": "bob"}, NotFound),
        ({"scopes": SCOPES * 17}, InvalidArgument),
        ({"scopes": (TokenScope(bucket=""),)}, InvalidArgument),
        ({"scopes": (TokenScope(bucket="b", prefix="ü" * 600),)}, InvalidArgument),
        ({"name": ""}, InvalidArgument),
    ],
)
def test_token_is_refused_when_it_could_not_hold(control: Group, changes: dict[str, Any], kind: type[DwError]) -> None:
    assert type(refused(control, create(**changes))) is kind


def test_token_id_is_taken_once(control: Group) -> None:
    control.send(create())
    assert isinstance(refused(control, create(name="other")), AlreadyExists)
    assert isinstance(refused(control, RevokeApiToken(token="t2")), NotFound)


def test_tokens_of_a_user_go_with_the_user(control: Group) -> None:
    control.send(create())
    control.send(create("t2", role=TokenRole.AUDITOR, user=""))
    control.send(DeleteUser(name="ann"))
    assert [row.token for row in listed(control)] == ["t2"]


def test_useless_tokens_make_room_when_there_are_too_many(control: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api_tokens, "TOKENS_MAX", 3)
    for number in range(3):
        control.send(create(f"t{number}"))
    assert isinstance(refused(control, create("t3")), Busy)
    control.send(RevokeApiToken(token="t1"))
    control.send(create("t3"))
    assert [row.token for row in listed(control)] == ["t0", "t2", "t3"]


def test_pages_hold_every_token_once(control: Group) -> None:
    for number in range(5):
        control.send(create(f"t{number}"))
    found: list[str] = []
    more = True
    while more:
        page = control.ask(ListApiTokens(after=found[-1] if found else "", limit=2))
        found += [row.token for row in page.tokens]
        more = page.more
    assert found == [f"t{number}" for number in range(5)]


def test_control_knows_no_tokens_before_their_version(tmp_path: Path) -> None:
    group = Group(tmp_path / "old", CONTROL_GROUP)
    assert group.ask(GetApiToken(token="t")).token is None
    assert group.ask(ListApiTokens()).tokens == ()
    group.send(CreateUser(name="ann"))
    group.send(DeleteUser(name="ann"))
    group.close()
