"""Collects the changes that a migration will make, and the items that it cannot migrate."""

import json
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from dwctl.session import Client
from dwd.base.formats.minio_actions import LISTEN
from dwd.base.formats.minio_policies import Translation, translate_minio_policy
from dwd.base.units import counted
lazy from dwd.pb.admin.v1.bucket_configuration_pb2 import CheckDocumentReply

_ANY_POLICY = '{"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}}'


@dataclass(slots=True)
class Plan:
    """The steps of a migration.

    Only items that the cluster still lacks get a step, so an interrupted migration can simply be planned again.
    """

    client: Client
    steps: list[tuple[str, Callable[[], object]]] = field(default_factory=list)
    """The changes to make before objects are copied, as pairs of resource kind and function.

    An access key is created only after its user's status, policies and groups are set. The key therefore never has more
    rights than it should.
    """
    final_steps: list[tuple[str, Callable[[], object]]] = field(default_factory=list)
    """The changes to make after a bucket is copied, as pairs of bucket name and function.

    Changes such as lifecycle rules and quotas must wait, because they could delete or reject objects during the copy.
    """
    notes: list[str] = field(default_factory=list)
    omissions: list[str] = field(default_factory=list)
    """The items that cannot be migrated. The migration runs only if the operator passes --accept-omissions."""
    conflicts: list[str] = field(default_factory=list)
    """Existing resources that differ from the export. They block the migration."""
    losses: list[str] = field(default_factory=list)
    """The notes about access that applications lose. The confirmation prompt repeats them."""
    risks: list[str] = field(default_factory=list)
    """The notes about single kinds of request that may be newly refused. The confirmation prompt repeats them."""
    _stands_in: bool | None = field(default=None, init=False)

    def add(self, noun: str, method: Callable[..., Any], request: object, *, after: str = "") -> None:
        """Adds a step that calls the RPC `method` with `request`.

        `noun` is the kind of resource, such as "user", for the plan's summary. If `after` names a bucket, the step runs
        only after that bucket's final import.
        """
        (self.final_steps if after else self.steps).append(
            (after or noun, partial(self.client.change, method, request))
        )

    def check(self, kind: str, document: str, bucket: str = "") -> CheckDocumentReply:
        """Asks the cluster whether it would accept a policy or bucket configuration document, without storing it."""
        request = self.client.configuration_pb.BucketDocumentRequest(bucket=bucket, kind=kind, document=document)
        return self.client.ask(self.client.configuration.CheckDocument, request)

    def stands_in_for_minio(self) -> bool:
        if self._stands_in is None:
            self._stands_in = self.check("iam-policy", _ANY_POLICY).as_minio
        return self._stands_in

    def translate_policy(self, policy: object, *, of_bucket: bool = False) -> Translation:
        """Returns a MinIO policy as the cluster must store it. One that stands in for MinIO translates it itself."""
        translated = translate_minio_policy(policy, of_bucket=of_bucket)
        if not (translated.document and self.stands_in_for_minio()):
            return translated
        document = json.dumps(policy, separators=(",", ":"))
        dropped = tuple(action for action in translated.dropped if action != LISTEN)
        return Translation(document=document, dropped=dropped, denies=not of_bucket and '"Deny"' in document)

    def add_loss(self, note: str) -> None:
        self.notes.append(note)
        self.losses.append(note)

    def add_risk(self, note: str) -> None:
        self.notes.append(note)
        self.risks.append(note)

    def add_note_once(self, note: str) -> None:
        if note not in self.notes:
            self.notes.append(note)

    def count_additions(self) -> Counter[str]:
        return Counter(noun for noun, _ in self.steps)

    def lines(self) -> list[str]:
        marked = {*self.risks, *self.losses}
        added = [
            counted(count, noun, noun.replace("policy", "policie") + "s")
            for noun, count in self.count_additions().items()
        ]
        return [
            f"add {', '.join(added)}" if added else "nothing to add: the users, policies and buckets are here",
            *(f"note: {text}" for text in self.notes if text not in marked),
            *(f"MAY LOSE ACCESS: {text}" for text in self.risks),
            *(f"LOSES ACCESS: {text}" for text in self.losses),
            *(f"NOT CARRIED: {text}" for text in self.omissions),
            *(f"CONFLICT: {text}" for text in self.conflicts),
        ]
