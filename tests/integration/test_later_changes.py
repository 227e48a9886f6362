"""A voter that returns after a recovery on its stale mirror reports its later changes, and exports their objects."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.daemons.clients import content
from tests.support.daemons.harness import Cluster, Ran, dwd, until
from tests.support.daemons.mirror import connect, fill, plan_without_quorum, wait_for_mirror
from tests.support.daemons.quorum_loss import BUCKET, apply, kill_at_once, start_fenced

MIB = 1 << 20
CUSTOMER_KEY = b"k" * 32


def on_n1(cluster: Cluster, *arguments: str) -> Ran:
    return dwd(*arguments, "--config", str(cluster.config("n1")))


def recover_on_mirror(cluster: Cluster) -> None:
    apply(cluster, plan_without_quorum(cluster)["hash"]).good()


def write_objects(cluster: Cluster) -> dict[tuple[str, str], bytes]:
    """Writes an object of each kind while the mirror is off, and returns their latest contents."""
    s3, written = connect(cluster, "n1"), {}

    def put(bucket: str, key: str, body: bytes, **options: object) -> None:
        until("it is stored", lambda: s3.put_object(Bucket=bucket, Key=key, Body=body, **options))
        written[bucket, key] = body

    for key, size in (
        ("empty", 0),
        ("inline", 900),
        ("dir/blocks", 9 * MIB),
        ("dir/../up", 5),
        ("dir", 7),
        ("a", 3),
    ):
        put(BUCKET, key, content(key, size), Metadata={"color": "red"})
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda number: put(BUCKET, f"bundled/{number}", content(str(number), 50_000)), range(16)))
    put(BUCKET, "customer", content("customer", MIB), SSECustomerAlgorithm="AES256", SSECustomerKey=CUSTOMER_KEY)
    cluster.dwctl("keyring", "create", "later").good()
    put(BUCKET, "named", content("named", MIB), ServerSideEncryption="aws:kms", SSEKMSKeyId="later")
    s3.create_bucket(Bucket="later")
    cluster.dwctl("bucket", "set", "later", "--compression=zstd", "--encryption=on").good()
    s3.put_bucket_versioning(Bucket="later", VersioningConfiguration={"Status": "Enabled"})
    put("later", "versioned", b"first" * MIB)
    put("later", "versioned", b"second")
    parts = [content("part", 5 * MIB), b"end"]
    upload = {"Bucket": "later", "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    etags = [s3.upload_part(**upload, PartNumber=number, Body=part)["ETag"] for number, part in enumerate(parts, 1)]
    listed = [{"PartNumber": number, "ETag": etag} for number, etag in enumerate(etags, 1)]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": listed})
    s3.delete_object(Bucket=BUCKET, Key="k")
    return written | {("later", "parts"): b"".join(parts)}


def check_export(out: Path, written: dict[tuple[str, str], bytes]) -> None:
    lines = [json.loads(line) for line in (out / "changes.jsonl").read_text().splitlines()]
    objects = [line for line in lines if line["kind"] == "object"]
    latest = {(line["bucket"], line["key"]): line for line in objects if line["latest"]}
    assert {name: (out / line["file"]).read_bytes() for name, line in latest.items()} == written
    assert [(out / line["file"]).read_bytes() for line in objects if not line["latest"]] == [b"first" * MIB]
    assert latest[BUCKET, "dir/blocks"]["file"] == f"buckets/{BUCKET}/dir/blocks"
    assert latest[BUCKET, "inline"]["headers"]["x-amz-meta-color"] == "red"
    assert [latest[BUCKET, key]["in_cluster"] for key in ("a", "inline", "empty")] == ["older", "newer", "missing"]
    assert all(latest[BUCKET, key]["file"].startswith("other/") for key in ("dir/../up", "dir", "inline"))
    assert [line["key"] for line in lines if line["kind"] == "deletion"] == ["k"]
    assert {"create bucket later", "create named key later"} <= {line.get("what") for line in lines}


@pytest.mark.campaign
def test_later_changes_are_reported_exported_and_dismissed(make_cluster, monkeypatch, tmp_path) -> None:
    monkeypatch.setenv("DWD_S3_CUSTOMER_KEYS_OVER_HTTP", "true")
    monkeypatch.setenv("DWD_BLOCKS_DEVICE_PROCESSES", "true")
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", "1")
    cluster = make_cluster(2)
    fill(cluster)
    cluster.dwctl("settings", "set", "blocks.one_node_writes=on").good()
    wait_for_mirror(cluster)
    cluster.act("kill", "n2")
    written = write_objects(cluster)
    cluster.act("kill", "n1")
    starting = cluster.launch("n2")
    recover_on_mirror(cluster)
    starting.communicate()
    until("n2 serves", lambda: connect(cluster, "n2").put_object(Bucket=BUCKET, Key="inline", Body=b"since"))
    start_fenced(cluster, "n1")
    said = on_n1(cluster, "rejoin").good().out
    (summary,) = on_n1(cluster, "set-aside", "list", "--json").good().json["summaries"]
    assert (summary["objects"], summary["deletions"], summary["warnings"]) == (len(written) + 1, 1, [])
    count = f"{summary['objects'] + summary['deletions'] + summary['configuration']} later changes"
    assert count in said
    assert "start this node's daemon" in on_n1(cluster, "set-aside", "export", str(tmp_path / "no")).err

    cluster.act("start", "n1")
    until("status reports them", lambda: count in cluster.dwctl("status", json_out=False).out)
    assert count in cluster.dwctl("doctor").out
    until("the alert fires", lambda: "MetadataSetAside" in cluster.dwctl("alert", "list").out, seconds=120)
    partly = on_n1(cluster, "set-aside", "export", str(tmp_path / "partly"), "--json")
    assert (partly.code, partly.json["failed"]) == (1, 1), partly.err
    assert f"{BUCKET}/customer" in partly.err
    (tmp_path / "key").write_bytes(CUSTOMER_KEY)
    export = ("set-aside", "export", str(tmp_path / "out"), "--customer-key-file", str(tmp_path / "key"))
    on_n1(cluster, *export).good()
    check_export(tmp_path / "out", written)
    assert "set_aside.out_exists" in on_n1(cluster, *export).err

    assert "set_aside.unconfirmed" in on_n1(cluster, "set-aside", "dismiss").err
    on_n1(cluster, "set-aside", "dismiss", "--yes").good()
    until("status is quiet", lambda: not any(int(node["later_changes"]) for node in cluster.status()["nodes"]))


@pytest.mark.campaign
@pytest.mark.parametrize("peer_responds", [True, False])
def test_rejoin_after_a_recovery_on_a_current_mirror_reports_nothing(make_cluster, peer_responds) -> None:
    cluster = make_cluster(2)
    fill(cluster)
    wait_for_mirror(cluster)
    kill_at_once(cluster, ["n1"])
    recover_on_mirror(cluster)
    start_fenced(cluster, "n1")
    if peer_responds:
        assert "found nothing newer" in on_n1(cluster, "rejoin").good().out
    else:
        cluster.act("pause", "n2")
        assert "could not be counted yet" in on_n1(cluster, "rejoin").good().out
        cluster.act("resume", "n2")
    cluster.act("start", "n1")
    assert "no later changes" in on_n1(cluster, "set-aside", "list").good().out
    assert not list(cluster.data("n1").glob("set-aside/*/later*"))
