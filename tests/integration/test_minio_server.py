"""`dwd server` with gateway and device processes, as an application that starts beside it meets it."""

import os
import re
import subprocess
import sys
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import jwt
import pytest
from botocore.exceptions import ClientError

from dwctl.dev.layout import free_ports
from perf.peers.minio import write_certificates
from tests.console.visitor import Visitor
from tests.support.daemons.harness import Ran, run, until
from tests.support.daemons.stand_in import serve

pytestmark = [pytest.mark.integration, pytest.mark.campaign]
PHOTO, SECRET = os.urandom(2_000_000), "long-secret" * 6


def run_dwctl(root: Path, *words: str, stdin: str = "") -> Ran:
    context = {"DWCTL_CLUSTER": str(root / "d1/.dwd/store/operator")}
    return run("dwctl.main", *words, "--json", env=context, stdin=stdin).good()


def read_node_setting(root: Path, name: str) -> str:
    rows = run_dwctl(root, "config", "show").json["settings"]
    return next(row["value"] for row in rows if f"{row['section']}.{row['key']}" == name)


def test_first_object_survives_a_lost_disk_and_changed_variables_take_effect(tmp_path: Path) -> None:
    (tmp_path / "d1/app").mkdir(parents=True)
    ports, context = list(free_ports(3)), {"DWCTL_CLUSTER": str(tmp_path / "d1/.dwd/store/operator")}
    webhook = {
        "MINIO_NOTIFY_WEBHOOK_ENABLE_HOOK": "on",
        "MINIO_NOTIFY_WEBHOOK_ENDPOINT_HOOK": f"http://127.0.0.1:{ports[0]}/a",
    }
    with serve(tmp_path, ports, "first-secret", **webhook) as client:
        client.put_object(Bucket="app", Key="photo", Body=PHOTO)
        visitor = Visitor(f"http://127.0.0.1:{ports[1]}").sign_in(user="root", key="first-secret")
        assert "Create bucket" in visitor.get("/ui/buckets").text
        assert visitor.get("/minio/health/live").status == 200
        assert ">app<" in visitor.get(visitor.get("/ui/files").headers["Location"]).html
        assert "HOOK" in str(run("dwctl.main", "remote", "list", "--json", env=context).good().json)
    (tmp_path / "d2").rename(tmp_path / "lost")
    with serve(tmp_path, ports, "second-secret") as client:
        assert client.get_object(Bucket="app", Key="photo")["Body"].read() == PHOTO
        assert "HOOK" not in str(run("dwctl.main", "remote", "list", "--json", env=context).good().json)


def test_set_up_steps_and_scrapes_of_minio_work(tmp_path: Path) -> None:
    ports, script = list(free_ports(3)), tmp_path / "mc.py"
    url = f"http://127.0.0.1:{ports[0]}"
    script.write_text((Path(__file__).parents[2] / "deploy/docker/mc.py").read_text().replace("/var/lib/dwd", "."))
    (tmp_path / "d1/app").mkdir(parents=True)

    def mc(line: str) -> int:
        return subprocess.run([sys.executable, "-IS", script, *line.split()], cwd=tmp_path, check=False).returncode

    def get(path: str, secret: str = "") -> tuple[int, str]:
        token = secret and jwt.encode({"sub": "root", "iss": "prometheus"}, jwt.Key.from_secret(secret, "HS512"))
        with closing(HTTPConnection("127.0.0.1", ports[0])) as connection:
            connection.request("GET", path, headers={"Authorization": f"Bearer {token}"} if token else {})
            response = connection.getresponse()
            return response.status, response.read().decode()

    with serve(tmp_path, ports, SECRET) as client:
        assert mc(f"alias set here {url} root wrong-secret") == 1
        assert mc(f"alias set here {url} root {SECRET} --api S3v4") == mc("mb --with-versioning here/media") == 0
        assert (mc("mb here/media"), mc("mb -p here/media"), mc("stat here/none"), mc("rm here/media")) == (1, 0, 1, 1)
        assert client.get_bucket_versioning(Bucket="media")["Status"] == "Enabled"
        for key in ("open/a", "shown/a", "closed/a"):
            client.put_object(Bucket="media", Key=key, Body=b"12345")
        for line in ("download here/media/open", "download here/media/shown", "none here/media/shown"):
            assert mc(f"anonymous set {line}") == 0
        assert [get(f"/media/{folder}/a")[0] for folder in ("open", "shown", "closed")] == [200, 403, 403]
        client.put_bucket_policy(Bucket="media", Policy='{"Version": "2012-10-17", "Statement": []}')
        assert get("/media/open/a")[0] == 403
        assert mc("mb d2/later") == 0
        until("the folder is a bucket", (tmp_path / "d2/later/.dwd-bucket").exists, seconds=60)
        with pytest.raises(ClientError, match=r": The specified key does not exist\.$"):
            client.get_object(Bucket="later", Key="none")
        with pytest.raises(ClientError, match=r": The bucket you tried to delete is not empty \(.+\)$"):
            client.delete_bucket(Bucket="media")
        assert [get("/minio/v2/metrics/cluster", secret)[0] for secret in ("", SECRET[::-1])] == [403, 403]
        for path, line in (
            ("v2/metrics/cluster", r"minio_cluster_drive_online_total{server=.*} 2"),
            ("v2/metrics/node", r'minio_s3_requests_total{api="putobject",server=.*} 3'),
            ("v2/metrics/bucket", r'minio_bucket_usage_total_bytes{bucket="media",server=.*} 15'),
            ("metrics/v3/cluster", r"minio_cluster_health_capacity_usable_total_bytes{.*} [1-9]"),
        ):
            assert re.search(line, get(f"/minio/{path}", SECRET)[1])
    with serve(tmp_path, ports, SECRET, MINIO_PROMETHEUS_AUTH_TYPE="public"):
        assert "minio_cluster_health_status" in get("/minio/v2/metrics/cluster")[1]


def test_set_up_steps_in_the_servers_container_add_users_and_files(tmp_path: Path) -> None:
    ports, script = list(free_ports(3)), tmp_path / "mc.py"
    url = f"http://127.0.0.1:{ports[0]}"
    script.write_text((Path(__file__).parents[2] / "deploy/docker/mc.py").read_text().replace("/var/lib/dwd", "."))
    for name in ("d1/app", "seed/in"):
        (tmp_path / name).mkdir(parents=True)
    for name in ("seed/a.html", "seed/in/why? ü"):
        (tmp_path / name).write_text("first")
    statement = '{"Effect": "Allow", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::app"}'
    (tmp_path / "policy").write_text(f'{{"Version": "2012-10-17", "Statement": [{statement}]}}')

    def mc(line: str) -> str:
        command = [sys.executable, "-IS", script, *line.split()]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
        assert bool(done.returncode) == done.stderr.startswith("mc: <ERROR> ")
        return done.stderr

    with serve(tmp_path, ports, SECRET) as client:
        assert mc(f"alias set here {url} root {SECRET}") == mc("ping here --count 1") == mc("ls here | grep app") == ""
        assert mc("admin user add here shop shop-secret") == mc("admin user info here shop") == ""
        assert "nobody" in mc("admin user info here nobody")
        assert mc(f"alias set shop {url} shop shop-secret") == mc("admin policy create here lister policy") == ""
        assert mc("ls shop/app")
        assert mc("admin policy attach here lister --user=shop") == mc("ls shop/app") == ""
        assert mc("cp policy shop/app")
        assert mc("admin policy set here readwrite user=shop") == mc("cp policy shop/app") == ""

        for line in ("cp policy here/app/renamed", "cp -r seed here/app/r", "cp -r seed/ here/app/s/"):
            assert mc(line) == ""
        for refused in ("cp seed here/app", "cp none here/app", "mirror none here/app", "cp here/app/policy copy"):
            assert mc(refused)
        for options, text, stored in (("", "1", b"1"), ("", "2", b"1"), ("--overwrite", "3", b"3")):
            (tmp_path / "seed/a.html").write_text(text)
            assert mc(f"mirror {options} seed here/app") == ""
            page = client.get_object(Bucket="app", Key="a.html")
            assert (page["Body"].read(), page["ContentType"]) == (stored, "text/html")
        copies = {folder + name for folder in ("", "r/seed/", "s/") for name in ("a.html", "in/why? ü")}
        keys = {entry["Key"] for entry in client.list_objects_v2(Bucket="app")["Contents"]}
        assert keys == {"policy", "renamed", *copies}


def test_standby_with_another_root_password_takes_the_key_and_first_values_of_its_source(tmp_path: Path) -> None:
    eu, us, ports = tmp_path / "eu", tmp_path / "us", list(free_ports(8))
    links = [f"127.0.0.1:{port}" for port in ports[6:]]
    for root in (eu, us):
        (root / "d1/app").mkdir(parents=True)
    with (
        serve(eu, ports[:3], "production-secret", DWD_LISTEN_REGIONS=links[0]) as production,
        serve(us, ports[3:6], "standby-secret", DWD_LISTEN_REGIONS=links[1]) as standby,
    ):
        standby.delete_bucket(Bucket="app")
        until("the standby is empty", lambda: not run_dwctl(us, "bucket", "list").json.get("buckets"))
        run_dwctl(eu, "settings", "unset", "console.users")
        run_dwctl(eu, "settings", "set", "s3.any_region", "false", "--yes")
        run_dwctl(eu, "region", "init", "eu", "--endpoint", links[0], "--yes")
        token = run_dwctl(eu, "region", "invite", "us").json["token"]
        run_dwctl(us, "region", "join", "--token-file", "-", "--endpoint", links[1], "--yes", stdin=token)
        with pytest.raises(ClientError, match="SignatureDoesNotMatch"):
            standby.list_buckets()
        production.list_objects_v2(Bucket="app")
        assert read_node_setting(us, "s3.any_region") == "false"
        assert run_dwctl(us, "settings", "get", "console.users").json["value"] == "false"


def test_changed_settings_and_a_deleted_bucket_outlast_a_restart(tmp_path: Path, capfd) -> None:
    ports, env_file = list(free_ports(3)), tmp_path / "d1/.dwd/store/env"
    for name in ("app", "gone"):
        (tmp_path / "d1" / name).mkdir(parents=True)
    certificate = write_certificates(tmp_path / "certs", "127.0.0.1")
    with serve(tmp_path, ports, SECRET, MINIO_REGION="eu-1") as client:
        assert read_node_setting(tmp_path, "console.users") == read_node_setting(tmp_path, "s3.any_region") == "true"
        run_dwctl(tmp_path, "settings", "set", "console.users", "false")
        client.delete_bucket(Bucket="gone")
        until("it is gone", lambda: "gone" not in run_dwctl(tmp_path, "bucket", "list").out)
    assert f"\nAPI: http://127.0.0.1:{ports[0]}\n" in capfd.readouterr().out
    with serve(tmp_path, ports, SECRET) as client:
        assert [bucket["Name"] for bucket in client.list_buckets()["Buckets"]] == ["app"]
        assert read_node_setting(tmp_path, "console.users") == "false"
        run_dwctl(tmp_path, "certificate", "set", str(certificate), str(certificate.with_name("private.key")), "--yes")
        assert "=http://" in env_file.read_text()
        run_dwctl(tmp_path, "settings", "set", "tls.s3_plain_too", "false", "--yes")
        until("the env file follows", lambda: f"=https://127.0.0.1:{ports[0]}" in env_file.read_text())
