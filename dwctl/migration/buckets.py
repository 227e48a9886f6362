"""Plans how to recreate the buckets of a MinIO export in dwd, with their settings.

The XML is handled as plain text. That is safe because MinIO writes these documents itself, without namespace prefixes,
attributes or comments.

Lifecycle rules are translated one by one, so that an unsupported rule does not block the others.

Invariant: a translated rule never deletes what MinIO would keep, and never deletes anything sooner than MinIO would.
"""

import json
import re
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from dwctl.buckets import iter_buckets
from dwctl.migration.minio_export import BUCKET_FILES
from dwctl.migration.plan import Plan
from dwctl.migration.source import Source
from dwctl.users import iter_users
from dwd.base.errors import DwError
from dwd.base.formats.minio_policies import describe_stricter_access, is_same_policy
from dwd.base.seen import ANYTHING
from dwd.base.units import join_first_few
lazy from dwd.pb.admin.v1.admin_pb2 import Bucket
lazy from dwd.pb.admin.v1.bucket_configuration_pb2 import BucketConfigurationInfo

_ENABLED = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
_SUSPENDED = _ENABLED.replace("Enabled", "Suspended")
_COMPATIBLE = "objects.minio_compatible"
_TARGETS = {
    "notification.xml": ("<Event>", "its notifications; configure them again as in docs/s3.md#bucket-notifications"),
    "replication.xml": ("<Rule>", "its replication; see `dwctl bucket mirror` and `dwctl region`"),
}
_IDLE = re.compile(r"<ExpiredObjectAllVersions>false</\w+>|<(?:NoncurrentDays|NewerNoncurrentVersions)>0</\w+>")
_EXTENSION = re.compile(r"<(ExpiredObjectAllVersions|DelMarkerExpiration|AllVersionsExpiration)>.*?</\1>", re.DOTALL)
_TRANSITION = re.compile(r"<(\w*Transition)>.*?<StorageClass>([^<]*)<.*?</\1>", re.DOTALL)
_EMPTY = re.compile(r"<(Prefix|Filter|\w*Expiration)(?:/>|>(?:<Prefix></Prefix>)?</\1>)")
_ACTION = re.compile(r"<(\w*Expiration|\w*Transition|AbortIncompleteMultipartUpload)>")


@dataclass(slots=True)
class LifecycleTranslation:
    """The translated lifecycle rules. `document` is empty if no rule remains."""

    document: str = ""
    notes: list[str] = field(default_factory=list)
    omissions: list[str] = field(default_factory=list)


class BucketPlanner:
    """Adds the steps that migrate buckets to a migration plan.

    Each migrated bucket stores a `migration` marker in its configuration: "copying from ADDRESS" or "finished from
    ADDRESS". A later run reads the marker to resume the copy, or to skip the bucket.
    """

    def __init__(self, plan: Plan, source: Source) -> None:
        self._plan, self._client, self._remote = plan, plan.client, source.remote
        self._being_copied: set[str] = set()
        client = plan.client
        self._copying = [f"copying from {address}" for address in source.addresses]
        self._finished = [f"finished from {address}" for address in source.addresses]
        self._existing = {bucket.name: bucket for bucket in iter_buckets(client)}
        named = client.ask(client.keys.KeyringStatus, client.keys_pb.KeyringStatusRequest()).named_keys
        self._named_keys = {key.name for key in named}
        classes = client.ask(client.lifecycle.ListStorageClasses, client.lifecycle_pb.ListStorageClassesRequest())
        self._classes = {storage_class.name for storage_class in classes.classes}

    def is_finished(self, name: str) -> bool:
        return name in self._existing and self._fetch_configuration(name).migration in self._finished

    def plan(self, name: str, files: Mapping[str, str]) -> None:
        plan, client, existing = self._plan, self._client, self._existing.get(name)
        config = (
            self._fetch_configuration(name)
            if existing
            else client.configuration_pb.BucketConfigurationInfo(versioning="off")
        )
        if config.migration in self._finished:  # the operator manages its settings now
            return
        self._being_copied |= {name} if config.migration in self._copying else set()
        encryption, named_key = self._choose_encryption(name, files.get("bucket-encryption.xml", ""))
        if existing is None:
            request = client.pb.CreateBucketRequest(name=name, encryption=encryption, named_key=named_key)
            plan.add("bucket", client.stub.CreateBucket, request)
        elif name not in self._being_copied and (obstacle := self._find_bucket_conflict(existing, config)):
            plan.conflicts.append(f"bucket {name} {obstacle}, or leave it out with --bucket")
            return
        elif encryption and (existing.encryption != "on" or (named_key and not existing.named_key)):
            change = client.keys_pb.SetBucketAtRestRequest(name=name, encryption="on", named_key=named_key)
            plan.add("bucket setting", client.keys.SetBucketAtRest, change)
        self._plan_versioning(name, files.get("versioning.xml", ""), config.versioning)
        if lock := files.get("object-lock.xml"):
            self._plan_document(name, "object-lock", lock, replaces=config.object_lock)
        self._plan_document(name, "tagging", files.get("tagging.xml", ""), replaces=bool(config.tagging))
        self._plan_policy(name, files.get("policy.json") or self._fetch_policy(name), config.policy)
        self._plan_lifecycle(name, files.get("lifecycle.xml", ""))
        self._plan_quota(name, files.get("quota.json", ""), exists=existing is not None)
        lost = [what for file, (sign, what) in _TARGETS.items() if sign in files.get(file, "")]
        plan.omissions += [f"bucket {name}: {what}" for what in (*lost, *sorted(files.keys() - BUCKET_FILES))]
        if name not in self._being_copied:
            self._plan_minio_compatibility(name, exists=existing is not None)
            self._plan_document(name, "migration", self._copying[0])
        self._plan_document(name, "migration", self._finished[0], is_final=True)

    def _plan_minio_compatibility(self, name: str, *, exists: bool) -> None:
        """Plans to enable MinIO compatibility, unless the bucket already overrides that setting."""
        plan, client = self._plan, self._client
        query = client.settings_pb.ListClusterSettingsRequest(name=_COMPATIBLE, bucket=name)
        values = client.ask(client.settings.ListClusterSettings, query).settings if exists else ()
        if all(value.source != "bucket" for value in values):
            change = client.settings_pb.SettingWish(name=_COMPATIBLE, value="on", bucket=name)
            request = client.settings_pb.SettingsChangeRequest(wishes=[change], reason="migration from MinIO")
            plan.add("bucket setting", client.settings.ChangeSettings, request)
            plan.add_note_once(f"buckets get {_COMPATIBLE}, so they allow every CORS origin, as MinIO does by default")

    def _find_bucket_conflict(self, bucket: Bucket, config: BucketConfigurationInfo) -> str:
        """Returns why an existing bucket cannot receive the objects, or an empty string."""
        client = self._client
        if config.migration:
            return f"is marked as {config.migration}; if that is this server, pass the address as --moved-from"
        if bucket.objects or bucket.noncurrent or bucket.markers:
            return "exists and has objects; empty it"
        if config.lifecycle:
            return "exists and has lifecycle rules, which could delete what is copied; remove them"
        users = list(iter_users(client))
        granted = client.ask(client.access.ShowAccess, client.access_pb.ShowAccessRequest(bucket=bucket.name)).granted
        others = {bucket.owner, *(entry.grantee for entry in granted)} - {entry.name for entry in users if entry.admin}
        return f"exists and is open to {join_first_few(sorted(others))}; delete it" if others else ""

    def _fetch_configuration(self, name: str) -> BucketConfigurationInfo:
        request = self._client.configuration_pb.GetBucketConfigurationRequest(bucket=name)
        return self._client.ask(self._client.configuration.GetBucketConfiguration, request)

    def _choose_encryption(self, name: str, document: str) -> tuple[str, str]:
        key = _read_element(document, "KMSMasterKeyID").removeprefix("arn:aws:kms:")
        if key and key not in self._named_keys:
            what = f"its KMS key; the cluster's key is used unless you first run `dwctl keyring create {key}`"
            self._plan.omissions.append(f"bucket {name}: {what}")
        return "on" if _read_element(document, "SSEAlgorithm") else "", key if key in self._named_keys else ""

    def _plan_versioning(self, name: str, document: str, current: str) -> None:
        """Plans the bucket's versioning.

        A bucket with suspended versioning may still hold old versions. Versioning is therefore enabled for the copy,
        and suspended when the migration finishes.
        """
        if (status := _read_element(document, "Status")) and (
            current == "off" or (current, status) == ("suspended", "Enabled")
        ):
            self._plan_document(name, "versioning", _ENABLED)
        if status == "Suspended":
            self._plan_document(name, "versioning", _SUSPENDED, is_final=True)
        if "<ExcludedPrefixes>" in document or _read_element(document, "ExcludeFolders") == "true":
            self._plan.notes.append(f"bucket {name} keeps versions of all keys, without MinIO's exclusions")

    def _fetch_policy(self, name: str) -> str:
        """Fetches a bucket's policy from the MinIO server.

        This is needed because MinIO's exports have included bucket policies only since August 2024.
        """
        request = self._client.remotes_pb.GetRemoteBucketPolicyRequest(name=self._remote, bucket=name)
        try:
            return self._client.ask(self._client.remotes.GetRemoteBucketPolicy, request).document
        except DwError as error:
            if error.retryable:
                raise
            why = f"the export has no policy for it, and asking {self._remote} failed: {error.message}"
            self._plan.add_loss(f"bucket {name} is private, because {why}")
            return ""

    def _plan_policy(self, name: str, document: str, current: str) -> None:
        plan, client = self._plan, self._client
        try:
            translated = plan.translate_policy(json.loads(document or "{}"), of_bucket=True)
        except ValueError, RecursionError:
            plan.omissions.append(f"bucket {name}: its policy, which is not JSON")
            return
        plan.notes += [f"the policy of bucket {name} loses {what}" for what in translated.dropped]
        if current and not (translated.document and is_same_policy(current, translated.document)):
            plan.conflicts.append(f"bucket {name} has another policy; remove it, or make both the same")
        if current or not translated.document:
            return
        checked = plan.check("policy", translated.document, name)
        if problem := translated.problem or checked.problem:
            plan.omissions.append(f"bucket {name}: its policy, so it is private: {problem}")
            return
        if checked.public:
            to_users = "" if checked.as_minio else f"; where {_COMPATIBLE} is off, also to users"
            plan.notes.append(f"bucket {name} is public, as in MinIO{to_users}")
        on_versions = [] if checked.as_minio else ["versions and ACLs need actions of their own"]
        if limits := dict.fromkeys([*on_versions, *describe_stricter_access(document)]):
            plan.add_risk(f"under the policy of bucket {name}, {'; '.join(limits)}")
        if translated.denies:
            plan.add_loss(f"the Deny in the policy of bucket {name} also applies to users, unlike in MinIO")
            remedy = "remove the Deny, or move to a store from `dwd quickstart --as-minio`"
            plan.omissions.append(f"bucket {name}: the exemption of users from its policy's Deny; {remedy}")
        request = client.configuration_pb.SetBucketPolicyRequest(
            bucket=name, document=translated.document, allow_public=checked.public, seen_block_sha256=ANYTHING
        )
        plan.add("bucket setting", client.configuration.SetBucketPolicy, request)

    def _plan_lifecycle(self, name: str, document: str) -> None:
        plan = self._plan
        rules = translate_lifecycle(document, self._classes, lambda text: plan.check("lifecycle", text, name).problem)
        plan.notes += [f"bucket {name}: {what}" for what in rules.notes]
        plan.omissions += [f"bucket {name}: {what}" for what in rules.omissions]
        self._plan_document(name, "lifecycle", rules.document, is_final=True)

    def _plan_quota(self, name: str, document: str, *, exists: bool) -> None:
        client = self._client
        with suppress(ValueError, TypeError, AttributeError):
            quota = json.loads(document or "{}") or {}
            size = int(quota.get("size") or quota.get("quota") or 0)
            shown = client.lifecycle_pb.ShowQuotaRequest(holder="bucket", name=name)
            if size and not (exists and client.ask(client.lifecycle.ShowQuota, shown).bytes == size):
                request = client.lifecycle_pb.SetQuotaRequest(holder="bucket", name=name, bytes=size)
                self._plan.add("quota", client.lifecycle.SetQuota, request, after=name)
            return
        self._plan.omissions.append(f"bucket {name}: its quota, which cannot be read")

    def _plan_document(
        self, name: str, kind: str, document: str, *, is_final: bool = False, replaces: bool = False
    ) -> None:
        plan, client = self._plan, self._client
        if not (document or replaces) or (checked := plan.check(kind, document, name)).unchanged:
            return
        if checked.problem:
            plan.omissions.append(f"bucket {name}: its {kind} configuration: {checked.problem}")
        elif replaces and name not in self._being_copied:
            plan.conflicts.append(f"bucket {name} has another {kind} configuration; make both the same")
        else:
            request = client.configuration_pb.BucketDocumentRequest(bucket=name, kind=kind, document=document)
            method = client.configuration.SetBucketConfiguration
            plan.add("bucket setting", method, request, after=name if is_final else "")


def translate_lifecycle(
    document: str, classes: Collection[str], find_problem: Callable[[str], str]
) -> LifecycleTranslation:
    """Translates a MinIO lifecycle document into rules that dwd accepts.

    `classes` names the storage classes that exist in dwd. `find_problem` returns why dwd would reject a document, or an
    empty string.
    """
    result, rules = LifecycleTranslation(), list[tuple[str, str]]()
    if document.strip() and not document.rstrip().endswith("</LifecycleConfiguration>"):
        return LifecycleTranslation(omissions=["its lifecycle rules, which cannot be read"])
    for number, given in enumerate(re.findall(r"<Rule>(.*?)</Rule>", document, re.DOTALL), start=1):
        label = f"lifecycle rule {_find_element_content(given, 'ID') or number}"
        if _ACTION.search(rule := _rewrite_rule(given, label, classes, result)):
            rules.append((label, rule))
    accepted = [rule for _, rule in rules]
    if accepted and find_problem(_join_rules(accepted)):
        accepted = []
        for label, rule in rules:
            if problem := find_problem(_join_rules([*accepted, rule])):
                result.omissions.append(f"{label}, which dwd cannot express: {problem}")
            else:
                accepted.append(rule)
    result.document = _join_rules(accepted) if accepted else ""
    return result


def _read_element(document: str, name: str) -> str:
    """Returns an XML element's text. A regex suffices, because MinIO writes no namespace prefixes or entities."""
    match = re.search(rf"<{name}>([^<]*)</{name}>", document)
    return match[1].strip() if match else ""


def _rewrite_rule(rule: str, label: str, classes: Collection[str], result: LifecycleTranslation) -> str:
    rule = rule.replace("MaxNoncurrentVersions>", "NewerNoncurrentVersions>")
    for name in ("Expiration", "NoncurrentVersionExpiration"):
        content = _find_element_content(rule, name)
        wanted = _IDLE.sub("", content)
        if "<Days>" in wanted or "<Date>" in wanted:
            wanted = wanted.replace("<ExpiredObjectDeleteMarker>false</ExpiredObjectDeleteMarker>", "")
        if "<NewerNoncurrentVersions>" in wanted and "<NoncurrentDays>" not in wanted:
            wanted += "<NoncurrentDays>1</NoncurrentDays>"
            result.notes.append(f"{label} deletes surplus versions after a day, not at once")
        rule = rule.replace(f"<{name}>{content}</", f"<{name}>{wanted}</")
    result.omissions += [f"{name} in {label}" for name in _EXTENSION.findall(rule)]
    for transition in _TRANSITION.finditer(rule):
        if transition[2] not in classes:
            result.omissions.append(f"the transition in {label}, because there is no storage class {transition[2]}")
            rule = rule.replace(transition[0], "")
    rule = _EMPTY.sub("", _EXTENSION.sub("", rule))
    if "<Filter>" in rule:
        return rule
    prefix = f"<Prefix>{_find_element_content(rule, 'Prefix')}</Prefix>"
    return f"{rule.replace(prefix, '')}<Filter>{prefix}</Filter>"


def _find_element_content(text: str, name: str) -> str:
    element = re.search(rf"<{name}>(.*?)</{name}>", text, re.DOTALL)
    return element[1] if element else ""


def _join_rules(rules: Iterable[str]) -> str:
    content = "".join(f"<Rule>{rule}</Rule>" for rule in rules)
    return f"<LifecycleConfiguration>{content}</LifecycleConfiguration>"
