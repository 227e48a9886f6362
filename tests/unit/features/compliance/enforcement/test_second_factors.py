"""One-time codes. `Clinic.restart` stands for a restarted node, and for another node."""

import asyncio
from functools import partial
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import AlreadyExists, Busy, DwError, InvalidArgument, NotFound, Unavailable
from dwd.features.compliance.enforcement.core.grants import Holder
from dwd.features.compliance.enforcement.core.totp import Enrollment, build_generator, try_code
from dwd.meta.core.control.commands import CreateApiToken
from dwd.meta.core.control.rows import TokenRole
from dwd.net.middleware.request import Effect, Interface
from tests.support.fakes.meta_nodes import soon
from tests.unit.features.compliance.enforcement.conftest import Clinic, by_operator

OPERATOR, LOGGED_OFF = "operator/op", "compliance.refused.access.logoff"
RFC_SECRET = b"12345678901234567890"


def read_code(clinic: Clinic, secret: bytes, offset_seconds: int = 0) -> str:
    return build_generator(secret).generate(clinic.clock.unix_ms() // 1_000 + offset_seconds).decode()


async def enroll(clinic: Clinic, subject: str = OPERATOR):
    """Enrolls the subject, lets it idle, and returns its authenticator."""
    phone = partial(read_code, clinic, await clinic.factors.begin(subject))
    await clinic.factors.confirm(subject, phone())
    clinic.clock.advance(1_000)
    return phone


async def find_error(call) -> str:
    try:
        await call
    except DwError as error:
        return error.code
    return ""


async def admit(clinic: Clinic, *action: str, **fields) -> str:
    return await find_error(clinic.middleware.admit(by_operator(*action, **fields)))


async def create_token(clinic: Clinic, token: str, created_by: str) -> dict[str, str]:
    fields = {"name": "ann", "role": TokenRole.ADMIN, "user": "", "scopes": (), "digest": bytes(32)}
    command = CreateApiToken(token=token, expires_unix_ms=2**50, created_by=created_by, **fields)
    await clinic.meta.control(command, deadline=soon())
    return {"who": f"token/{token}", "credential": token}


def test_code_of_the_rfc_is_accepted_within_one_step() -> None:
    attempt = partial(try_code, Enrollment(created_ms=0), RFC_SECRET)
    times = [(1_111_111_109 + offset) * 1_000 for offset in (-60, -30, 0, 30, 60)]
    assert [attempt("081 804", now_ms).failures for now_ms in times] == [1, 0, 0, 0, 1]
    for malformed in ("", "81804", "\u0661" * 6, "08180x"):
        with pytest.raises(InvalidArgument):
            attempt(malformed, 0)


async def test_enrollment_counts_only_once_confirmed(clinic: Clinic) -> None:
    secret = await clinic.factors.begin(OPERATOR)
    assert await find_error(clinic.factors.confirm(OPERATOR, read_code(clinic, secret, 300))) == "totp.wrong"
    assert not clinic.sessions.is_enrolled(OPERATOR)
    assert all(secret not in row.body + row.sealed for row in clinic.meta.view.records("compliance.totp"))
    clinic.clock.advance(900)
    with pytest.raises(NotFound):
        await clinic.factors.confirm(OPERATOR, read_code(clinic, secret))
    await enroll(clinic)
    with pytest.raises(AlreadyExists):
        await clinic.factors.begin(OPERATOR)
    await clinic.factors.remove(OPERATOR)
    assert not await admit(clinic)


@pytest.mark.parametrize("has_framework", [False, True])
async def test_only_a_code_lifts_the_logoff(clinic: Clinic, has_framework) -> None:
    if has_framework:
        await clinic.enable()
    phone = await enroll(clinic)
    assert not await admit(clinic, "Operators/RenewOperator")
    assert not await admit(clinic, who="operator/o")
    for action in ("Console/CreateLink", "Tokens/CreateToken", "Compliance/EnrollTotp", "Compliance/RemoveTotp"):
        assert await admit(clinic, action, headers={"x-dwd-sign-in": "yes"}) == LOGGED_OFF
    assert await admit(clinic, "Admin/GetObject", effect=Effect.READ, bucket="lobby") == LOGGED_OFF
    assert await find_error(clinic.sessions.sign_in(OPERATOR)) == "totp.required"
    await clinic.sessions.sign_in_with_code(OPERATOR, None, phone())
    clinic.restart()
    await clinic.sessions.sign_in(OPERATOR)
    assert not await admit(clinic)


async def test_nodes_share_used_codes_and_wrong_guesses(clinic: Clinic) -> None:
    async def try_on_nodes(code: str, count: int) -> list[str]:
        calls = []
        for _ in range(count):
            clinic.restart()
            calls.append(find_error(clinic.factors.verify(OPERATOR, code)))
        return sorted(await asyncio.gather(*calls))

    phone = await enroll(clinic)
    assert await try_on_nodes(phone(), 3) == ["", "totp.wrong", "totp.wrong"]
    assert await try_on_nodes(phone(300), 6) == ["totp.attempts"] * 3 + ["totp.wrong"] * 3
    assert await try_on_nodes(phone(30), 1) == ["totp.attempts"]
    clinic.clock.advance(30)
    assert await try_on_nodes(phone(300), 1) == ["totp.wrong"]
    clinic.clock.advance(59)
    assert await try_on_nodes(phone(), 1) == ["totp.attempts"]
    clinic.clock.advance(1)
    assert await try_on_nodes(phone(), 1) == [""]


async def test_node_without_a_quorum_counts_attempts_itself(clinic: Clinic, monkeypatch) -> None:
    phone = await enroll(clinic)
    with monkeypatch.context() as patch:
        patch.setattr(clinic.meta.freshness, "ensure", AsyncMock(side_effect=Unavailable("meta.control_stale", "")))
        errors = [await find_error(clinic.factors.verify(OPERATOR, phone())) for _ in range(7)]
    assert errors == ["", *["totp.wrong"] * 5, "totp.attempts"]
    with pytest.raises(Busy):
        await clinic.factors.verify(OPERATOR, phone(30))


async def test_token_needs_the_code_once_it_is_assigned_to_the_person(clinic: Clinic) -> None:
    token, phone = await create_token(clinic, "t", OPERATOR), await enroll(clinic)
    sign_in = partial(admit, clinic, "SignIn", effect=Effect.SIGN_IN, **token)
    assert not await admit(clinic, **token)
    await clinic.access.holders.put("t", Holder(person="op"))
    assert await admit(clinic, door=Interface.REST, **token) == LOGGED_OFF
    assert await sign_in(door=Interface.CONSOLE) == await sign_in(door=Interface.POSTGRES) == "totp.required"
    assert not await sign_in(door=Interface.CONSOLE, totp=phone())
    clinic.clock.advance(899)
    assert not await sign_in(door=Interface.POSTGRES)
    clinic.clock.advance(1)
    assert await sign_in(door=Interface.POSTGRES) == "totp.required"
    assert await admit(clinic, "sql:Query", effect=Effect.QUERY, door=Interface.POSTGRES, **token) == LOGGED_OFF


async def test_each_sign_in_through_the_directory_needs_a_code(clinic: Clinic) -> None:
    phone = await enroll(clinic, (await create_token(clinic, "first", "oidc/_ldap/ann"))["who"])
    clinic.clock.set_unix_ms(clinic.dr.clock.unix_ms() + 60_000)
    token = await create_token(clinic, "second", "oidc/_ldap/ann")
    sign_in = partial(admit, clinic, "SignIn", effect=Effect.SIGN_IN, door=Interface.CONSOLE, **token)
    assert await sign_in() == "totp.required"
    assert not await sign_in(totp=phone())
    assert not await admit(clinic, **token)
