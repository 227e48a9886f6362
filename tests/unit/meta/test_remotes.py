"""Other S3 servers in control: the table, who may forget one, whose keys they are."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Busy, Conflict, DwError, InvalidArgument, NotFound
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.control.commands import CreateJob, InitialiseCluster, RemoveRemote, SetRemote
from dwd.meta.core.control.job_rows import JobPlan, arguments_of, plan_hash
from dwd.meta.core.control.queries import ListBoxes, ListRemotes
from dwd.meta.core.control.remotes import REMOTES_MAX, VERSION
from dwd.meta.core.control.rows import BoxKind, KeySource, ShardRange
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.versions import OLDEST
from dwd.net.keys.keyring import Keyring
from dwd.net.keys.remote_keys import encrypt_remote_keys
from tests.support.fakes.meta_group import CLUSTER, SHARD, Group

BOX = encrypt_remote_keys(Keyring({1: bytes(32)}, active=1), "aws", secret_key="s", session_token="")


def remote(name: str = "aws", **changes: Any) -> SetRemote:
    facts: dict[str, Any] = {
        "endpoint": "",
        "region": "eu-west-1",
        "virtual_host": False,
        "authority": b"",
        "source": KeySource.STORED,
        "profile": "",
        "access_key": "AKID",
        "sealed_keys": BOX,
        "changed_by": "operator/ann",
    }
    return SetRemote(name=name, **{**facts, **changes})


@pytest.fixture
def control(tmp_path: Path) -> Iterator[Group]:
    made = Group(tmp_path / "control", CONTROL_GROUP)
    made.send(
        InitialiseCluster(
            cluster=CLUSTER,
            name="lab",
            authority_certificate=b"c",
            sealed_authority_key=b"k",
            keyring_version=1,
            shards=(ShardRange(start=b"", group=SHARD),),
        )
    )
    yield made
    made.close()


@pytest.fixture
def knowing(control: Group) -> Group:
    for version in range(OLDEST + 1, VERSION + 1):
        control.send(SetVersion(version=version))
    return control


def refused(group: Group, command: Any) -> DwError:
    before = group.ask(ListRemotes())
    outcome = group.outcome(command)
    assert isinstance(outcome, DwError)
    assert group.ask(ListRemotes()) == before
    return outcome


def test_control_knows_no_remotes_before_their_version(control: Group) -> None:
    assert control.ask(ListRemotes()).remotes == ()
    assert control.ask(ListBoxes(kind=BoxKind.REMOTE)).boxes == ()
    assert refused(control, remote()).code == "meta.version_needed"


def test_remote_is_known_anew_when_it_is_set_again(knowing: Group) -> None:
    assert not knowing.send(remote()).existed
    assert knowing.send(remote(region="eu-west-2")).existed
    (found,) = knowing.ask(ListRemotes()).remotes
    assert (found.name, found.region, found.access_key, found.sealed_keys) == ("aws", "eu-west-2", "AKID", BOX)
    assert [one.name for one in knowing.ask(ListBoxes(kind=BoxKind.REMOTE)).boxes] == ["aws"]


def test_keys_of_the_nodes_are_in_no_box(knowing: Group) -> None:
    knowing.send(remote(source=KeySource.ENVIRONMENT, access_key="", sealed_keys=b""))
    assert knowing.ask(ListBoxes(kind=BoxKind.REMOTE)).boxes == ()


@pytest.mark.parametrize(
    ("command", "kind"),
    [
        (remote("a/b"), InvalidArgument),
        (remote(sealed_keys=b""), InvalidArgument),
        (remote(source=KeySource.PROFILE), InvalidArgument),
        (remote(authority=bytes(33 * 1024)), InvalidArgument),
        (remote(sealed_keys=BOX.replace(b"\0\0\0\1", b"\0\0\0\2", 1)), Busy),
        (RemoveRemote(name="none"), NotFound),
    ],
)
def test_what_is_no_remote_is_refused(knowing: Group, command: Any, kind: type[DwError]) -> None:
    assert type(refused(knowing, command)) is kind


def test_there_are_no_more_than_can_be_listed(knowing: Group) -> None:
    for number in range(REMOTES_MAX):
        knowing.send(remote(f"r{number}"))
    assert isinstance(refused(knowing, remote("one-more")), Busy)
    assert knowing.send(remote("r0")).existed


def test_remote_stays_while_a_job_uses_it(knowing: Group) -> None:
    knowing.send(remote())
    plan, arguments = JobPlan(steps=("copy",)), arguments_of({"remote": "aws"})
    told = plan_hash("bucket.import", arguments, plan)
    command = CreateJob(kind="bucket.import", arguments=arguments, plan=plan, plan_hash=told, asked_by="ann")
    job = knowing.send(command).count
    assert isinstance(refused(knowing, RemoveRemote(name="aws")), Conflict)
    knowing.sql(f"UPDATE jobs SET state = 5 WHERE job = {job}")
    knowing.send(RemoveRemote(name="aws"))
    assert knowing.ask(ListRemotes()).remotes == ()
