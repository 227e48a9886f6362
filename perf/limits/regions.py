"""Joins a store with a second region."""

from collections.abc import Iterator
from contextlib import closing, contextmanager

from dwctl.dev.layout import free_ports
from perf.harness.federation import until
from perf.limits.store import READ_SECONDS, UNRELATED, Store
from tests.support.daemons.clients import client_at

DELIVERY_SECONDS = 600.0


@contextmanager
def add_region(store: Store) -> Iterator[Store]:
    """Makes the store the region eu, and yields the region us. That one is removed afterwards."""
    with closing(Store(store.folder / "us", quick=store.quick)) as other:
        other.create()
        other.s3.delete_bucket(Bucket=UNRELATED)
        first, second = _listen_for_regions(store), _listen_for_regions(other)
        store.dwctl("region", "init", "eu", "--endpoint", first, "--yes")
        (token := store.folder / "invitation").write_text(store.dwctl("region", "invite", "us")["token"])
        other.dwctl("region", "join", "--token-file", str(token), "--endpoint", second, "--yes")
        other.s3 = client_at(store.cluster.s3, other.cluster.s3["endpoint"], read_seconds=READ_SECONDS)
        yield other
        store.dwctl("region", "remove", "us", "--force", "--yes")


def await_replication(store: Store) -> None:
    request = store.admin.geo_pb.GeoLagRequest()
    until("lag is zero", lambda: not store.admin.ask(store.admin.geo.GeoLag, request).backlogs, DELIVERY_SECONDS)


def _listen_for_regions(store: Store) -> str:
    endpoint = f"127.0.0.1:{free_ports(1)[0]}"
    with store.stopped():
        store.config.write_text(store.config.read_text().replace("[listen]\n", f'[listen]\nregions = "{endpoint}"\n'))
    return endpoint
