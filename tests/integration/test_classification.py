"""Data classes on real daemons, through S3 and dwctl."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from dwd.base.limits import BLOCK_COPY_SECONDS_MAX
from tests.support.daemons.clients import catch_up, client_at
from tests.support.daemons.harness import Cluster, until
from tests.support.daemons.observations import refusal, with_tls

CARD, MASKED = "4111111111111111", "411111******1111"


def s3_of(cluster: Cluster, bucket: str) -> Any:
    s3 = client_at(cluster.document["s3"], cluster.document["s3"]["endpoints"][-1])
    s3.create_bucket(Bucket=bucket)
    return s3


def test_hold_keeps_phi_and_every_access_is_recorded_without_card_numbers(cluster: Cluster) -> None:
    s3, named = s3_of(cluster, "classified"), {"Bucket": "classified", "Key": f"phi/{CARD}"}
    s3.put_object(**named, Body=b"chart")
    cluster.dwctl("compliance", "classify", "classified", "phi", "--prefix", "phi/", "--no-enforce").good()
    hold = ("compliance", "hold", "place", "case", "phi", "--bucket", "classified", "--reason", "a suit", "--yes")
    cluster.dwctl(*hold).good()
    catch_up(cluster)
    with pytest.raises(ClientError, match="legal hold") as refused:
        s3.delete_object(**named, VersionId="null")
    assert CARD not in str(refused.value.response)
    assert s3.get_object(**named)["Body"].read() == b"chart"
    read = cluster.dwctl("audit", "query", "--bucket", "classified", "--action", "s3:GetObject").good().out
    assert f"phi/{MASKED}" in read

    cluster.dwctl("compliance", "hold", "release", "case", "--reason", "settled", "--yes").good()
    s3.delete_object(**named, VersionId="null")
    s3.delete_bucket(Bucket="classified")


@pytest.mark.campaign
def test_proposed_class_is_accepted_and_disposed_of_with_a_certificate(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    cluster = make_cluster(3)
    cluster.wait_healthy()
    s3 = s3_of(cluster, "lab")
    cluster.dwctl("settings", "set", "classes.detect_percent", "100", "--bucket", "lab").good()
    catch_up(cluster)
    s3.put_object(Bucket="lab", Key="in/a", Body=b"MSH|^~\\&|lab\rPID|1||Doe\r" + bytes(9_000_000))
    s3.put_object(Bucket="lab", Key="other", Body=b"stays")
    (proposal,) = until("a proposal", lambda: cluster.dwctl("compliance", "proposal", "list").good().json["proposals"])
    cluster.dwctl("compliance", "proposal", "accept", proposal["name"], "--no-enforce").good()

    volumes = partial(cluster.root.rglob, "volume-*")
    assert any(b"PID|1||Doe" in one.read_bytes() for one in volumes())
    cluster.dwctl("compliance", "dispose", "lab", "--class", "phi", "--reason", "done", "--yes", "--no-wait").good()
    listing = partial(cluster.dwctl, "compliance", "certificate", "list")
    (found,) = until("a certificate", lambda: listing().good().json["disposals"], seconds=2 * BLOCK_COPY_SECONDS_MAX)
    assert (int(found["versions"]), found["complete"]) == (1, True)
    assert [one["Key"] for one in s3.list_objects_v2(Bucket="lab")["Contents"]] == ["other"]
    assert cluster.fragments_held() == 0
    assert not [one for one in volumes() if b"PID|1||Doe" in one.read_bytes()]

    file, key = tmp_path / "disposal.json", cluster.dwctl("audit", "key", json_out=False).good().out.strip()
    cluster.dwctl("compliance", "certificate", "show", found["job"], "--out", str(file)).good()
    cluster.down()
    cluster.dwctl("compliance", "verify", str(file), "--key", key).good()
    file.write_text(file.read_text().replace('"versions": 1', '"versions": 2'))
    assert cluster.dwctl("compliance", "verify", str(file), "--key", key).code


@pytest.mark.campaign
def test_card_numbers_are_refused_outside_their_class_and_the_checks_tell_the_truth(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    cluster = with_tls(make_cluster, tmp_path, 1)
    keys, dwctl = cluster.document["s3"], cluster.dwctl
    s3 = client_at(keys, keys["endpoint"])
    dwctl("bucket", "create", "shop", "--encryption", "on").good()
    dwctl("compliance", "key", "assign", keys["access_key"], "jane").good()
    dwctl("compliance", "classify", "shop", "pci", "--prefix", "vault/", "--yes").good()
    s3.put_object(Bucket="shop", Key="vault/a", Body=CARD.encode())
    assert MASKED in refusal(lambda: s3.put_object(Bucket="shop", Key="a", Body=bytes(9_000_000) + CARD.encode()))
    assert [one["Key"] for one in s3.list_objects_v2(Bucket="shop")["Contents"]] == ["vault/a"]

    dwctl("compliance", "retain", "pci", "1d", "--yes").good()
    dwctl("compliance", "enable", "soc2", "--bucket", "shop", "--yes")
    assert "no label" in refusal(lambda: s3.put_object(Bucket="shop", Key="a", Body=b"a"))
    dwctl("compliance", "classify", "shop", "internal").good()
    dwctl("compliance", "enable", "iso27001", "--bucket", "shop", "--yes")
    own = ("data.class", "data.retention", "data.disposal", "pan.", "crypto.")
    found = [one for one in dwctl("compliance", "test").json["checks"] if one["check"].startswith(own)]
    assert len(found) == 7
    assert [one["why"] for one in found if one["state"] != "enforced"] == []
    assert CARD not in cluster.log("n1")
