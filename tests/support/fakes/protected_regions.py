"""The control of regions without a network: accounts travel only when a test says so."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from dwd.base.formats.classification import (
    ALL_BUCKETS,
    CLASSIFICATION,
    Classification,
    decode_classification,
    encode_classification,
)
from dwd.base.ids import CONTROL_GROUP, RegionId, Stamp
from dwd.base.json_form import to_json
from dwd.meta.core.control import commands
from dwd.meta.core.control.commands import SetBucketDocument
from dwd.meta.core.control.events.commands import ListEvents
from dwd.meta.core.control.protections.stored import ENDED
from dwd.meta.core.control.queries import GetBucketDocuments, GetTopology
from dwd.meta.core.control.records.commands import ABSENT, ListRecords, SetRecord
from dwd.meta.core.control.replication.commands import Account, LearnCharter, ListAccounts, MergeAccount
from dwd.meta.core.control.settings.commands import ChangeSettings, SettingEdit
from dwd.meta.core.migrations.commands import SetVersion
from dwd.net.keys.keyring import new_keyring
from tests.support.fakes.meta_group import Group

BOX = new_keyring().seal(b"key", context=b"")


class Control(Group):
    """One region."""

    def raise_to(self, version: int) -> None:
        for one in range(self.machine.version() + 1, version + 1):
            self.send(SetVersion(version=one))

    def create(self, bucket: str) -> None:
        self.send(commands.CreateBucket(name=bucket, owner="u", profile="auto", sealed_key=BOX))

    def delete(self, bucket: str) -> None:
        epoch = self.send(commands.BeginDeleteBucket(name=bucket)).count
        self.send(commands.FinishDeleteBucket(name=bucket, epoch=epoch))

    def documents(self, bucket: str) -> dict[str, bytes]:
        return {one.kind: one.document for one in self.ask(GetBucketDocuments(bucket=bucket)).documents}

    def classes(self, name: str) -> Classification:
        kept = self.ask(ListRecords(prefix=f"classes/{name}")).records
        return decode_classification(kept[0].body if kept else self.documents(name).get(CLASSIFICATION, b""))

    def edit(self, name: str, change: Callable[[Classification], Classification]) -> None:
        new, kept = change(self.classes(name)), self.ask(ListRecords(prefix=f"classes/{name}")).records
        if kept or name == ALL_BUCKETS:
            revision = kept[0].revision if kept else ABSENT
            self.send(SetRecord(path=f"classes/{name}", body=to_json(new), expected=revision))
        else:
            old, text = self.documents(name).get(CLASSIFICATION, b""), encode_classification(new)
            self.send(SetBucketDocument(bucket=name, kind=CLASSIFICATION, document=text, fenced=True, replaces=old))

    def switch(self, key: str, value: str) -> None:
        self.send(ChangeSettings(edits=(SettingEdit(key=key, value=value),), by="op"))

    def setting(self, key: str) -> str:
        return self.ask(GetTopology()).setting(key)

    def ends(self) -> list[str]:
        return [one.text for one in self.ask(ListEvents(kinds=(ENDED,))).events]

    def accounts(self) -> list[Account]:
        pages = (self.ask(ListAccounts(after=Stamp(0), revoked=revoked)) for revoked in (True, False))
        return [one for page in pages for one in page.accounts]

    def merge(self, *accounts: Account) -> None:
        for one in accounts:
            self.send(MergeAccount(account=one, box=BOX, profile="auto"))


def exchange(*regions: Control) -> None:
    """Lets every region hear all, also what merging has added."""
    for _ in range(2):
        for region in regions:
            region.merge(*(one for other in regions if other is not region for one in other.accounts()))


@contextmanager
def regions_of(root: Path, *versions: int) -> Iterator[list[Control]]:
    """Regions with these active versions, which all have the bucket "bkt"."""
    with ExitStack() as stack:
        made = [stack.enter_context(closing(Control(root / str(n), CONTROL_GROUP))) for n in range(len(versions))]
        for number, (one, version) in enumerate(zip(made, versions, strict=True), start=1):
            one.raise_to(version)
            one.send(LearnCharter(federation="f", own=RegionId(number), witness=False, revision=1, charter=b"{}"))
        made[0].send(commands.CreateUser(name="u"))
        made[0].create("bkt")
        for one in made[1:]:
            one.merge(*made[0].accounts())
        yield made
