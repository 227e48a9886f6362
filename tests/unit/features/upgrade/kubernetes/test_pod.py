"""Who founds the cluster, and who must not."""

import asyncio
from pathlib import Path

import pytest

from dwd.base.errors import InvalidArgument, SafetyRefused, Unavailable
from dwd.features.upgrade.kubernetes.core.objects import Resource
from dwd.features.upgrade.kubernetes.join_secret import JoinSecret, secret_patch
from dwd.net.pki import identity
from dwd.node.config.load import load
from dwd.node.config.settings import Settings
from dwd.node.setup import pod
from dwd.runtime.clock import SystemClock, SystemRng
from tests.support.fakes.api_server import MemoryApiServer


@pytest.fixture
def api(monkeypatch: pytest.MonkeyPatch) -> MemoryApiServer:
    monkeypatch.setattr(pod, "TOKEN_SECONDS", 0.01)
    return MemoryApiServer("dwd-lobby", "dwd-s3")


def settings(volume: Path, name: str = "dwd-0") -> Settings:
    node = {"NAME": name, "DATA_DIR": str(volume / "data"), "IDENTITY_DIR": str(volume / "identity")}
    return load(None, {"DWD_KUBERNETES_STATEFUL_SET": "dwd", **{f"DWD_NODE_{key}": text for key, text in node.items()}})


async def prepare(api: MemoryApiServer, volume: Path, name: str = "dwd-0") -> None:
    parts = {"cluster_name": "dwd", "clock": SystemClock(), "rng": SystemRng(), "say": lambda _: None}
    await pod.Preparation(settings=settings(volume, name), api=api, **parts).run()


def cluster_on(volume: Path) -> str:
    return identity.load(volume / "identity", clock=SystemClock()).cluster_id


async def test_the_first_pod_founds_although_others_ask_for_tokens_meanwhile(api, tmp_path):
    api.before_patch.append(lambda: api.write("dwd-lobby", {"pod.dwd-1": ""}))
    await prepare(api, tmp_path)
    notices = await JoinSecret(api, "dwd").read()
    assert (notices.cluster, notices.waiting_pods) == (cluster_on(tmp_path), ("dwd-1",))
    assert "AWS_SECRET_ACCESS_KEY" in (await api.get(Resource.SECRET, "dwd-s3"))["data"]


@pytest.mark.parametrize(("name", "founded"), [("dwd-1", False), ("dwd-0", True)])
async def test_a_pod_asks_for_a_token_when_it_is_not_the_first_or_a_cluster_exists(api, tmp_path, name, founded):
    if founded:
        await JoinSecret(api, "dwd").claim_for_cluster("a-cluster")
    with pytest.raises(Unavailable, match="join token"):
        await prepare(api, tmp_path, name)
    assert not identity.exists(tmp_path / "identity")
    assert (await JoinSecret(api, "dwd").read()).waiting_pods == (name,)


async def test_a_founder_is_refused_when_another_was_quicker(api, tmp_path):
    api.before_patch.append(lambda: api.write("dwd-lobby", secret_patch({"cluster": "another"})["data"]))
    with pytest.raises(SafetyRefused, match="refers to cluster another"):
        await prepare(api, tmp_path)
    assert "data" not in await api.get(Resource.SECRET, "dwd-s3")


async def test_a_new_install_on_old_volumes_learns_the_cluster_and_keeps_a_key_that_was_put_there(api, tmp_path):
    await prepare(api, tmp_path)
    anew = MemoryApiServer("dwd-lobby", "dwd-s3")
    anew.write("dwd-s3", {"AWS_ACCESS_KEY_ID": "bWluZQ=="})
    await prepare(anew, tmp_path)
    assert (await JoinSecret(anew, "dwd").read()).cluster == cluster_on(tmp_path)
    assert (await anew.get(Resource.SECRET, "dwd-s3"))["data"] == {"AWS_ACCESS_KEY_ID": "bWluZQ=="}


def test_keys_are_private_again_when_a_mount_has_opened_them_to_the_group(api, tmp_path):
    asyncio.run(prepare(api, tmp_path))
    for file in tmp_path.glob("*/*"):
        file.chmod(0o660)
    asyncio.run(prepare(api, tmp_path))
    assert {file.stat().st_mode & 0o777 for file in tmp_path.glob("*/*")} == {0o600}


@pytest.mark.parametrize(
    ("labels", "zone"), [({"zone": "EU-West-1a"}, "eu-west-1a"), ({}, "default"), ({"zone": "a b"}, "")]
)
async def test_the_zone_is_that_of_the_machine(api, tmp_path, labels, zone):
    api.objects[Resource.MACHINE, "m1"] = {"metadata": {"labels": labels}}
    zoned = pod.with_machine_zone(settings(tmp_path), api, machine="m1", label="zone")
    if zone:
        assert (await zoned).node.zone == zone
    else:
        with pytest.raises(InvalidArgument, match="the label zone of m1"):
            await zoned
