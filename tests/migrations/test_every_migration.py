"""The trials that every migration of groups has to pass. A new one in the catalogue gets them by itself."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Conflict, NoSpace
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, GroupId, group_kind
from dwd.base.migrations import Scope
from dwd.base.releases import SERIES, Release
from dwd.meta.core.apply import Checkpoint
from dwd.meta.core.migrations.catalogue import MIGRATIONS
from dwd.meta.core.migrations.commands import IRREVERSIBLE
from dwd.meta.core.migrations.migration import Migration
from dwd.meta.core.migrations.steps import Stepper
from dwd.meta.core.versions import NEWEST, Versions
from dwd.meta.store.databases import get_group_directory
from dwd.testing.full_vfs import FullVfs
from tests.golden.nodes import RELEASES, unpack
from tests.migrations.populations import traffic
from tests.migrations.samples import SAMPLES, binary
from tests.migrations.subject import BATCH_ROWS, Subject
from tests.support.fakes.meta_group import SHARD

RELEASED = {
    1: "d6b0d95505c59fd553d52a8511370a138d0be9cc7f847f66a29c5d209b0f1cc4",
    2: "e0f71747101cd5816c679fb2f14f39041c7e6fced5c09916458076fe327ca8a0",
    3: "a9e9117d31a2f2544c80ee8490f1a8d2f89f523b7d127cfd952dd218fefe8b02",
    4: "1c80f836e9f4f2b6eadf2de6be58b2cafa28f6cbf0ceb445d33d2a0c832e20e7",
    5: "bf88e0df26c1d54896376e953388c1726590f0fa9f2ee90dfb69d24405c6c90c",
    6: "67c8a593acf69cfee65c6a455f9ec6f745d408fb548e4c4a3796bf93d8de8f1a",
}
"""The checksum of every migration in the catalogue. A line never changes once its release is out."""
POPULATION = 40
KNOWN = binary(*SAMPLES)
GROUPS = (CONTROL_GROUP, SHARD, AUDIT_GROUP)


@dataclass(frozen=True)
class Case:
    """All migrations of one version in one kind of group."""

    version: int
    group: GroupId

    def __str__(self) -> str:
        return f"{self.version}-{group_kind(self.group)}"

    @property
    def migrations(self) -> list[Migration]:
        return [one for one in KNOWN.migrations_of(self.version) if group_kind(self.group) in one.scopes]

    @property
    def targets(self) -> tuple[int, ...]:
        """Forward, and back where that can be."""
        return (self.version,) if any(one.irreversible for one in self.migrations) else (self.version, self.version - 1)


CASES = [Case(version, group) for version in sorted({one.version for one in KNOWN.migrations}) for group in GROUPS]


def _param(case: Case) -> Any:
    """Of the samples, only the audit group's is tried in every run: it is online, and its database is small."""
    rarely = case.version > NEWEST and case.group != AUDIT_GROUP
    return pytest.param(case, id=str(case), marks=[pytest.mark.campaign] if rarely else [])


@pytest.fixture(scope="module", params=[_param(case) for case in CASES if case.migrations])
def case(request: pytest.FixtureRequest) -> Case:
    found: Case = request.param
    return found


@pytest.fixture(scope="module")
def before(case: Case, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Subject]:
    """A populated group of the version before. Tests work on copies of it."""
    with Subject(tmp_path_factory.mktemp("before"), case.group, KNOWN) as group:
        group.climb(case.version - 1)
        group.send_all(islice(traffic(case.group), POPULATION))
        group.machine.rest()
        yield group


def test_no_migration_has_changed() -> None:
    assert {one.number: one.description.checksum for one in MIGRATIONS} == RELEASED


def test_group_is_as_it_was_after_forward_and_back(case: Case, before: Subject, tmp_path: Path) -> None:
    with before.killed(tmp_path / "g") as group:
        _forward_back_forward(group, case)


def test_walks_go_over_the_rows_of_the_population(case: Case, before: Subject, tmp_path: Path) -> None:
    with before.killed(tmp_path / "g") as group:
        group.take_to(case.version)
        for migration in case.migrations:
            row = group.ledger().row(migration.number)
            assert row is not None
            assert (row.checksum, row.by, row.started_unix_ms) == (migration.description.checksum, "ann", group.now_ms)
            if migration.walk is not None:
                ((rows,),) = group.sql(f"SELECT count(*) FROM {migration.walk.table}")
                assert row.rows == rows > BATCH_ROWS, "the population has to fill more than one batch"


def test_outcome_is_the_same_when_the_daemon_is_killed_after_any_entry(
    case: Case, before: Subject, tmp_path: Path
) -> None:
    with before.killed(tmp_path / "calm") as calm:
        for target in case.targets:
            outcomes = []
            for step, _ in enumerate(calm.steps_to(target)):
                with calm.killed(tmp_path / f"{target}-{step}") as started:
                    outcomes.append((step + 1 + started.take_to(target), started.content()))
            assert outcomes == [(len(outcomes), calm.content())] * len(outcomes), "no entry is needed twice"


def test_entry_changes_nothing_and_passes_later_when_the_disk_is_full(
    case: Case, before: Subject, tmp_path: Path
) -> None:
    full = False
    vfs = FullVfs(lambda: full, name := f"full-{case}")
    with before.killed(tmp_path / "calm") as calm, before.killed(tmp_path / "g", vfs=name) as group:
        for target in case.targets:
            stepper = Stepper(KNOWN, target, batch_rows=BATCH_ROWS, by="ann")
            while command := stepper.next(ledger := group.ledger()):
                with group.machine.borrow_connection("emptying the WAL") as (_, checkpointer):
                    assert checkpointer.run(truncate=True)  # the entry could otherwise reuse its space
                full = True
                with pytest.raises(NoSpace):
                    group.send(command)
                full = False
                assert group.ledger() == ledger
                group.send(command)
            calm.take_to(target)
            assert group.content() == calm.content()
        assert group.is_sound()
    vfs.unregister()


def test_clients_lose_nothing_when_they_write_between_all_entries(case: Case, before: Subject, tmp_path: Path) -> None:
    """A twin gets the same commands at the same indexes, and is never migrated."""
    clients = islice(traffic(case.group), POPULATION, None)
    with before.killed(tmp_path / "g") as group, before.killed(tmp_path / "twin") as twin:
        for target in case.targets:
            for _ in group.steps_to(target):
                twin.send(Checkpoint(definition=0))
                commands = list(islice(clients, 3))
                group.send_all(commands)
                twin.send_all(commands)
            for migration in case.migrations if target == case.version else ():
                if (walk := migration.walk) is not None:
                    assert group.sql(f"SELECT * FROM {walk.table} WHERE ({walk.done}) IS NOT TRUE") == []
        assert group.is_sound()
        assert len(case.targets) == 1 or group.content() == twin.content()


def test_replicas_agree_however_they_batch_the_entries(case: Case, before: Subject, tmp_path: Path) -> None:
    clients = islice(traffic(case.group), POPULATION, None)
    with before.killed(tmp_path / "one") as one, before.killed(tmp_path / "other") as other:
        log = []
        for target in case.targets:
            stepper = Stepper(KNOWN, target, batch_rows=BATCH_ROWS)
            while command := stepper.next(one.ledger()):
                for each in (command, next(clients), Checkpoint(definition=1)):
                    one.sequence += 1
                    log.append(one.entry(each))
                    one.machine.apply(log[-1:])
        other.machine.apply(log)
        assert one.machine.state_hash() == other.machine.state_hash() is not None


@pytest.mark.parametrize("release", RELEASES)
def test_databases_of_every_release_are_migrated(release: str, tmp_path: Path) -> None:
    unpack(release, tmp_path)
    released = next(one.version for one in SERIES if one.name == Release.parse(release).series)
    for number in GROUPS:
        with Subject.of_release(get_group_directory(tmp_path / "data" / "groups", number), number, KNOWN) as group:
            assert group.machine.version() == released
            for version in range(released + 1, NEWEST + 1):
                _forward_back_forward(group, Case(version, number))


def _forward_back_forward(group: Subject, case: Case) -> None:
    old = group.content()
    group.take_to(case.version)
    new = group.content()
    assert group.is_sound()
    if len(case.targets) == 1:
        with pytest.raises(Conflict) as caught:
            group.take_to(case.version - 1)
        assert caught.value.code == IRREVERSIBLE
        return
    group.take_to(case.version - 1)
    assert group.content() == old
    assert group.is_sound()
    earlier = Versions(
        newest=case.version - 1, migrations=tuple(one for one in KNOWN.migrations if one.version < case.version)
    )
    group.killed(group.directory.with_name(f"{group.directory.name}-{case}"), earlier).close()
    group.take_to(case.version)
    assert group.content() == new


def test_forward_of_shards_cannot_fail_on_their_rows() -> None:
    """A merge runs it on a parent that is closed for good, where nobody can correct a row. Leave rows to a walk."""
    for migration in (one for one in MIGRATIONS if Scope.SHARD in one.scopes):
        created = re.findall(r"CREATE TABLE (\w+)", " ".join(migration.forward))
        allowed = rf"\s*CREATE (TABLE \w+ \(|TRIGGER |INDEX \w+ ON ({'|'.join(created)}) )"
        allowed += r"|ALTER TABLE \w+ ADD COLUMN \w+ INTEGER$"  # every row gets NULL, and nothing constrains it
        assert all(re.match(allowed, one) for one in migration.forward)
        assert set(re.findall(r"(?:FROM|JOIN) (\w+)", migration.holds)) <= {*created, "sqlite_schema"}
