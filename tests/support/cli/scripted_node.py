"""A node that gives dwctl the answers that a test has prepared, and the result of one dwctl command."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from dwd.pb.admin.v1 import (
    access_pb2,
    admin_pb2,
    advisories_pb2,
    alert_channels_pb2,
    alerts_pb2,
    attestation_pb2,
    audit_pb2,
    backups_pb2,
    browsing_pb2,
    bucket_regions_pb2,
    bulk_pb2,
    classes_pb2,
    compliance_pb2,
    conflicts_pb2,
    consensus_pb2,
    console_pb2,
    devices_pb2,
    diagnosis_pb2,
    drills_pb2,
    events_pb2,
    failover_pb2,
    geo_pb2,
    heal_pb2,
    incidents_pb2,
    jobs_pb2,
    keys_pb2,
    layout_pb2,
    lifecycle_pb2,
    metrics_pb2,
    monitor_pb2,
    operators_pb2,
    placement_pb2,
    profiles_pb2,
    region_upgrades_pb2,
    regions_pb2,
    remotes_pb2,
    repositories_pb2,
    restores_pb2,
    reviews_pb2,
    runbooks_pb2,
    settings_pb2,
    shards_pb2,
    siem_pb2,
    slos_pb2,
    sql_views_pb2,
    tokens_pb2,
    topology_pb2,
    upgrades_pb2,
    validation_pb2,
)


@dataclass
class Node:
    """`answers`: by method, a message, an exception, or the messages of a stream. `asked`: every request."""

    answers: dict[str, Any] = field(default_factory=dict)
    asked: list[tuple[str, Any]] = field(default_factory=list)
    changed: list[str] = field(default_factory=list)
    """The methods that were called to change something."""

    pb = admin_pb2
    advisories_pb = advisories_pb2
    alerts_pb = alerts_pb2
    alert_channels_pb = alert_channels_pb2
    audit_pb = audit_pb2
    attestation_pb = attestation_pb2
    incidents_pb = incidents_pb2
    reviews_pb = reviews_pb2
    raft_pb = consensus_pb2
    classes_pb = classes_pb2
    compliance_pb = compliance_pb2
    conflicts_pb = conflicts_pb2
    console_pb = console_pb2
    browsing_pb = browsing_pb2
    bulk_pb = bulk_pb2
    layout_pb = layout_pb2
    placement_pb = placement_pb2
    profiles_pb = profiles_pb2
    backups_pb = backups_pb2
    jobs_pb = jobs_pb2
    keys_pb = keys_pb2
    devices_pb = devices_pb2
    diagnosis_pb = diagnosis_pb2
    geo_pb = geo_pb2
    heal_pb = heal_pb2
    metrics_pb = metrics_pb2
    operators_pb = operators_pb2
    runbooks_pb = runbooks_pb2
    settings_pb = settings_pb2
    drills_pb = drills_pb2
    events_pb = events_pb2
    shards_pb = shards_pb2
    siem_pb = siem_pb2
    sql_views_pb = sql_views_pb2
    slos_pb = slos_pb2
    monitor_pb = monitor_pb2
    tokens_pb = tokens_pb2
    topology_pb = topology_pb2
    upgrades_pb = upgrades_pb2
    region_upgrades_pb = region_upgrades_pb2
    validation_pb = validation_pb2
    restores_pb = restores_pb2
    lifecycle_pb = lifecycle_pb2
    failover_pb = failover_pb2
    regions_pb = regions_pb2
    repositories_pb = repositories_pb2
    remotes_pb = remotes_pb2
    access_pb = access_pb2
    bucket_regions_pb = bucket_regions_pb2

    cluster = None  # nothing to learn into

    @property
    def stub(self) -> Node:
        return self

    @property
    def advisories(self) -> Node:
        return self

    @property
    def alerts(self) -> Node:
        return self

    @property
    def audit(self) -> Node:
        return self

    @property
    def compliance(self) -> Node:
        return self

    @property
    def keys(self) -> Node:
        return self

    @property
    def classes(self) -> Node:
        return self

    @property
    def attestation(self) -> Node:
        return self

    @property
    def incidents(self) -> Node:
        return self

    @property
    def reviews(self) -> Node:
        return self

    @property
    def geo(self) -> Node:
        return self

    @property
    def sql_views(self) -> Node:
        return self

    @property
    def siem(self) -> Node:
        return self

    @property
    def alert_channels(self) -> Node:
        return self

    @property
    def browsing(self) -> Node:
        return self

    @property
    def bulk(self) -> Node:
        return self

    @property
    def healing(self) -> Node:
        return self

    @property
    def console(self) -> Node:
        return self

    @property
    def conflicts(self) -> Node:
        return self

    @property
    def raft(self) -> Node:
        return self

    @property
    def layouts(self) -> Node:
        return self

    @property
    def placement(self) -> Node:
        return self

    @property
    def profiles(self) -> Node:
        return self

    @property
    def metrics(self) -> Node:
        return self

    @property
    def operators(self) -> Node:
        return self

    @property
    def runbooks(self) -> Node:
        return self

    @property
    def settings(self) -> Node:
        return self

    @property
    def monitor(self) -> Node:
        return self

    @property
    def tokens(self) -> Node:
        return self

    @property
    def topology(self) -> Node:
        return self

    @property
    def region_upgrades(self) -> Node:
        return self

    @property
    def upgrades(self) -> Node:
        return self

    @property
    def validation(self) -> Node:
        return self

    @property
    def shards(self) -> Node:
        return self

    @property
    def slos(self) -> Node:
        return self

    @property
    def restores(self) -> Node:
        return self

    @property
    def lifecycle(self) -> Node:
        return self

    @property
    def bucket_regions(self) -> Node:
        return self

    @property
    def access(self) -> Node:
        return self

    @property
    def failovers(self) -> Node:
        return self

    @property
    def regions(self) -> Node:
        return self

    @property
    def repositories(self) -> Node:
        return self

    @property
    def remotes(self) -> Node:
        return self

    @property
    def events(self) -> Node:
        return self

    @property
    def drills(self) -> Node:
        return self

    @property
    def diagnosis(self) -> Node:
        return self

    @property
    def devices(self) -> Node:
        return self

    @property
    def backups(self) -> Node:
        return self

    @property
    def jobs(self) -> Node:
        return self

    def refresh_trust(self) -> None:
        """There is no context to learn into."""

    def __getattr__(self, name: str) -> str:
        if name.startswith("_"):
            raise AttributeError(name)
        return name

    def ask(self, method: str, request: Any, **_options: object) -> Any:
        self.asked.append((method, request))
        answer = self.answers[method]
        if isinstance(answer, Exception):
            raise answer
        return answer

    def change(self, method: str, request: Any, **options: object) -> Any:
        self.changed.append(method)
        return self.ask(method, request, **options)

    def stream(self, method: str, request: Any, **_options: object) -> Iterator[Any]:
        yield from self.ask(method, request)


@dataclass(frozen=True)
class Ran:
    code: int
    out: str
    err: str

    @property
    def document(self) -> Any:
        """What was printed for scripts, without the version that every document has."""
        found = json.loads(self.out)
        found.pop("schema_version", None)
        return found
