"""What `dwd server` makes of MinIO's options, variables and directories, up to the start of the daemon."""

import runpy
import shutil
import socket
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from typer.testing import CliRunner

from dwctl.dev.layout import free_ports
from dwd.base.errors import Conflict, DwError
from dwd.base.exits import report
from dwd.net.keys.access_keys import AccessKey
from dwd.node.cli import app
from dwd.node.commands import server
from dwd.node.config.added_devices import encode_added_devices
from dwd.node.config.load import load
from dwd.node.config.running import save_cluster_texts
from dwd.node.data_dir.paths import paths_of
from dwd.node.serving.gateway_options import gateway_options
from dwd.node.setup import given_key, minio_variables, minio_volumes, provisioning
from dwd.node.setup.quickstart import GIVEN_KEY_DIGEST, OPERATOR, prepare_store
from dwd.runtime.clock import SystemClock, SystemRng
from dwd.runtime.config.paths import ADDED_DEVICES, Paths
from perf.peers.minio import write_certificates


@pytest.fixture
def start(tmp_path, monkeypatch):
    started = SimpleNamespace()

    def record(folder, settings, desired, **_):
        with socket.create_connection(("127.0.0.1", settings.listen.s3.port)):  # open before the daemon runs
            pass
        started.folder, started.settings, started.desired = folder, settings, desired

    def run(words, **variables):
        names = ("MINIO_ADDRESS", "MINIO_CONSOLE_ADDRESS", "DWD_LISTEN_GRPC")
        env = {name: f"127.0.0.1:{port}" for name, port in zip(names, free_ports(3), strict=True)}
        env |= {"HOME": str(tmp_path), "MINIO_ROOT_USER": "root", "MINIO_ROOT_PASSWORD": "hidden-secret"}
        env |= {f"MINIO_{name}": value for name, value in variables.items()}
        result = CliRunner().invoke(app, f"server {words}", env=env, catch_exceptions=False)
        assert result.exit_code == 0, result.output
        started.output = result.output
        return started

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(server, "run_store", record)
    monkeypatch.setattr(server, "exit_on_sigterm", lambda: None)
    return run


def test_variables_are_applied_or_named_at_every_start(start):
    Path("env").write_text('# a comment\r\nexport MINIO_ROOT_PASSWORD="from the=file"\r\nMINIO_VOLUMES=data\r\n')
    first = start("", CONFIG_ENV_FILE="env", DOMAIN="Minio,s3.minio", REGION="eu-1", SCANNER_SPEED="hidden")
    assert first.desired.key == AccessKey(id="root", secret="from the=file")
    assert gateway_options(first.settings, 100, None).domains == ("s3.minio", "minio")
    assert first.settings.s3.region == "eu-1"
    assert "MINIO_SCANNER_SPEED" in first.output
    assert "MINIO_DOMAIN" not in first.output
    assert "hidden" not in first.output
    second = start("data", BROWSER="off", KMS_AUTO_ENCRYPTION="off").settings
    assert (second.s3.domain, second.console.enabled) == ("", False)


@pytest.mark.parametrize(
    ("words", "variables", "message"),
    [
        ("data", {"ROOT_USER": "", "ROOT_PASSWORD": ""}, "no default password"),
        ("data", {"ROOT_PASSWORD": "hidden"}, "MINIO_ROOT_PASSWORD is not valid"),
        ("data", {"KMS_SECRET_KEY": "hidden"}, "MINIO_KMS_SECRET_KEY concerns"),
        ("data", {"IDENTITY_OPENID_CLIENT_SECRET": "hidden"}, "concerns access"),
        ("data", {"API_ROOT_ACCESS": "off"}, "concerns access"),
        ("data", {"API_CORS_ALLOW_ORIGIN": "https://app.test"}, "CORS rules"),
        ("data", {"SERVER_URL": "nonsense"}, "MINIO_SERVER_URL is not valid"),
        ("data", {"NOTIFY_WEBHOOK_ENABLE_A": "on"}, "MINIO_NOTIFY_WEBHOOK_ENDPOINT_A"),
        ("data --address 9000", {}, "--address is not valid"),
        ("data", {"AUDIT_WEBHOOK_ENABLE_SIEM": "on"}, "audit log"),
        ("data{1...8}", {"STORAGE_CLASS_STANDARD": "EC:4"}, "survive 4 lost disks"),
        (
            "data",
            {"ROOT_PASSWORD": "", "ROOT_PASSWORD_FILE": "typo"},
            "the file in MINIO_ROOT_PASSWORD_FILE is missing",
        ),
        ("data --bitnami", {"DEFAULT_BUCKETS": "media:open"}, "unknown policy"),
        ("http://node{1...4}/data", {}, "--join"),
        ("data --join dwd1.hidden", {}, "truncated or mistyped"),
        ("data{1..4}", {}, "three dots"),
        ("data{1...999999999}", {}, "1 to 64"),
        ("data ./data", {}, "different directories"),
        ("", {}, "dwd server /data"),
    ],
)
def test_bad_input_is_refused_and_creates_nothing(start, tmp_path, words, variables, message):
    with pytest.raises(DwError) as caught:
        start(words, **variables)
    assert message in report(caught.value)
    assert "hidden" not in report(caught.value)
    assert not list(tmp_path.iterdir())


def test_edits_of_the_file_stay_unless_an_option_sets_the_key(start):
    config = start("data", DOMAIN="minio").folder / "dwd.toml"
    text = config.read_text().replace("[listen]", '[listen]\nadvertise = "localhost:7400"  # mine')
    text += "\n[console]\nenabled = false\n"
    config.write_text(f'{text}\n[[device]]\npath = "{Path.cwd()}/extra"\nweight = 2\n')
    settings = start("data more").settings
    assert (str(settings.advertise), settings.console.enabled, settings.s3.domain) == ("localhost:7400", False, "")
    assert [(device.path.name, device.weight) for device in settings.devices] == [
        ("device", 1),
        ("extra", 2),
        ("device", 1),
    ]
    assert "# mine" in config.read_text()
    assert load(config, {}).model_copy(update={"listen": settings.listen}) == settings
    started = start("data more", BROWSER="on")
    assert started.settings.console.enabled
    assert "replaced console.enabled" in started.output


def test_edit_outlasts_an_option_with_the_same_value(start):
    config = start("data").folder / "dwd.toml"
    config.write_text(config.read_text().replace("[s3]", '[s3]\nregion = "eu-1"'))
    start("data", REGION="eu-1")
    assert start("data").settings.s3.region == "eu-1"


@pytest.mark.parametrize("name", ["disk2", "mnt/disk2"])
def test_no_new_store_hides_the_one_on_an_added_disk(start, tmp_path, monkeypatch, name):
    monkeypatch.setattr(minio_volumes, "read_kernel_file", lambda _: f"1 0 8:1 / {tmp_path}/mnt/disk2 rw - ext4 /dev/b")
    node, added = start("disk1").settings.node, tmp_path / name
    minio_volumes.prepare_volume(added)
    device, paths = added / minio_volumes.DEVICE, Paths(identity=node.identity_dir, data=node.data_dir)
    (device / ADDED_DEVICES).write_bytes(encode_added_devices(paths, [device]))
    start("disk1")
    shutil.rmtree("disk1")
    with pytest.raises(DwError, match="still has its data") as refusal:
        start("disk1")
    assert f"`dwd server {tmp_path}/disk1 {added}`" in refusal.value.hint
    assert not Path("disk1").exists()
    assert start("other").folder == tmp_path / "other" / minio_volumes.STORE


def test_file_of_release_1_5_gets_sections(start):
    config = start("data").folder / "dwd.toml"
    config.write_text(
        '# Every start\nnode.data_dir = "/old"\ns3.domain = "old"\n[[device]]\npath = "/old/.dwd/device"\n'
    )
    settings = start("data").settings
    assert (settings.s3.domain, len(settings.devices), settings.node.name) == ("", 1, "n1")
    assert "[listen]" in config.read_text()


def test_port_opens_before_the_store_is_prepared(start, monkeypatch):
    (port,) = free_ports(1)

    def connect(*_):
        socket.create_connection(("127.0.0.1", port)).close()
        raise Conflict("test.connected", "the port is open")

    monkeypatch.setattr(server, "_choose_volumes", connect)
    with pytest.raises(Conflict, match="the port is open"):
        start(f"data --address 127.0.0.1:{port}")


def test_only_a_new_store_needs_the_root_key(start):
    start("data")
    desired = start("data", ROOT_USER="", ROOT_PASSWORD="").desired
    assert (desired.key, desired.webhooks) == (None, None)


def test_volume_with_minio_data_is_left_alone(start, tmp_path):
    Path("d2/.minio.sys").mkdir(parents=True)
    with pytest.raises(DwError, match="holds MinIO's data"):
        start("d1 d2")
    assert not list(tmp_path.rglob("?dwd"))
    Path("d2/.minio.sys/buckets").mkdir()
    assert start("d1 d2").folder.is_dir()


def test_directories_may_be_added_and_reordered_but_not_dropped(start, tmp_path):
    folder = start("d{09...10}").folder
    Path("d10/.dwd/device/data").touch()
    grown = start("d11 d10 d09")
    assert grown.folder == folder == tmp_path / "d09/.dwd/store"
    assert len(grown.settings.devices) == 3
    with pytest.raises(DwError, match="has 3 directories"):
        start("d09 d10")
    with pytest.raises(DwError, match="hold data, but none has"):
        start("unmounted d10 d11")


def test_options_and_presets_that_minio_tolerates_are_accepted(start, tmp_path):
    presets = {f"{name}_FILE": "access_key" for name in ("ACCESS_KEY", "SECRET_KEY", "ROOT_USER", "ROOT_PASSWORD")}
    presets |= {"KMS_SECRET_KEY_FILE": "kms_master_key", "CONFIG_ENV_FILE": "config.env", "AUDIT_WEBHOOK_ENABLE": "off"}
    words, console = "--anonymous d{1...4} --S missing/ -quiet=true --idle-timeout 5m --compat", free_ports(1)[0]
    variables = {"ROOT_USER": "a/b+c", "REGION": "Home_Lab", "STORAGE_CLASS_STANDARD": "EC:2", **presets}
    started = start(f"{words} -console-address=127.0.0.1:{console}", PROMETHEUS_AUTH_TYPE="public", **variables)
    settings = started.settings
    assert (started.desired.key.id, settings.s3.region, settings.listen.admin.port) == ("a/b+c", "Home_Lab", console)
    assert (len(settings.devices), settings.s3.public_metrics, settings.tls.s3_certificate) == (4, True, None)
    certificate = write_certificates(tmp_path / "etc/certs", "127.0.0.1")
    assert start("-C etc d{1...4}").settings.tls.s3_certificate == certificate


def test_secrets_of_swarm_need_no_variable_and_its_kms_key_is_refused(start, tmp_path, monkeypatch):
    monkeypatch.setattr(minio_variables, "SECRETS", tmp_path / "secrets")
    Path("secrets").mkdir()
    for name in ("access_key", "secret_key"):
        Path("secrets", name).write_text(f"the-{name}\n")
    assert start("data", ROOT_USER="", ROOT_PASSWORD="").desired.key.secret == "the-secret_key"
    Path("secrets/kms_master_key").touch()
    with pytest.raises(DwError, match="MINIO_KMS_SECRET_KEY_FILE"):
        start("data")


def test_variable_names_the_directory_unless_the_argument_has_a_store(start, tmp_path):
    assert start("ignored", VOLUMES="data").folder == tmp_path / "data/.dwd/store"
    assert start("data", VOLUMES="other").folder == tmp_path / "data/.dwd/store"


def test_default_buckets_apply_only_in_bitnamis_form(start):
    assert start("data", DEFAULT_BUCKETS="media:public").desired.buckets == ()
    desired = start("data --bitnami", DEFAULT_BUCKETS="logs, media:download").desired
    assert (desired.buckets, dict(desired.anonymous)) == (("logs", "media"), {"logs": "none", "media": "download"})


def test_copy_without_hidden_files_has_the_store_also_for_a_volume_of_release_1_5(start):
    identity = (start("data").folder / "identity/identity.json").read_text()
    Path("data/.dwd").unlink()
    Path("data/_dwd").rename("data/.dwd")
    start("data")
    shutil.copytree("data/_dwd", "copy/_dwd")
    assert (start("copy").folder / "identity/identity.json").read_text() == identity
    shutil.copytree("data", "followed")
    with pytest.raises(DwError, match="a link to the store"):
        start("followed")


def test_bucket_folder_without_its_store_is_refused_but_an_emptied_volume_starts(start):
    start("data")
    Path("data/photos").mkdir()
    Path("data/photos/.dwd-bucket").touch()
    shutil.rmtree("data/_dwd")
    with pytest.raises(DwError, match="the store with its objects"):
        start("data")
    shutil.rmtree("data/photos")
    assert start("data").folder.is_dir()


def test_certificates_serve_both_ports_and_half_a_pair_is_refused(start, tmp_path):
    certificate = write_certificates(tmp_path / ".minio/certs", "127.0.0.1")
    settings = start("data").settings
    assert settings.tls.s3_certificate == settings.tls.admin_certificate == certificate
    assert settings.egress.ca_file.read_text().strip() == certificate.read_text().strip()
    certificate.unlink()
    with pytest.raises(DwError, match=r"cannot read .*public\.crt"):
        start("data")


def test_store_with_tls_refuses_to_start_without_its_directory_of_certificates(start, tmp_path):
    write_certificates(tmp_path / "certs", "127.0.0.1")
    start("-S certs data")
    shutil.rmtree("certs")
    with pytest.raises(DwError, match="has served TLS so far"):
        start("-S certs data")
    assert start("data").settings.tls.s3_certificate is None


def test_relative_directory_finds_the_store_in_the_former_working_directory(start, tmp_path):
    folder = start("lib/data").folder
    assert start(f"data --link {tmp_path}/lib/.server").folder == folder


async def test_each_folder_makes_its_bucket_once_and_a_mount_is_not_marked(tmp_path, monkeypatch):
    for name in ("mounted", "plain"):
        (tmp_path / name).mkdir()
    monkeypatch.setattr(Path, "is_mount", lambda path: path.name == "mounted")
    monkeypatch.setattr(provisioning, "_create_buckets", create := AsyncMock())
    for _start in range(2):
        await provisioning._BucketFolders(Mock(), [tmp_path], tmp_path / "_dwd").work()
    assert [name for call in create.await_args_list for name in call.args[1]] == ["mounted", "plain"]
    assert [path.parent.name for path in tmp_path.glob("*/.dwd-bucket")] == ["plain"]


def test_first_values_of_release_1_5_hold_on_this_node_until_the_cluster_has_its_own(start):
    config = start("data").folder / "dwd.toml"
    assert "users" not in config.read_text()
    (config.parent / "identity/cluster-settings.json").unlink()
    config.write_text('# Every start\nconsole.users = "true"\nnode.data_dir = "/old"\ns3.any_region = "true"\n')
    for _ in range(2):
        settings = start("data", REGION="eu-1").settings
        assert (settings.console.users, settings.s3.any_region) == (True, True)
    save_cluster_texts(paths_of(settings), {"console.users": "false"})
    settings = start("data", REGION="eu-1").settings
    assert (settings.console.users, settings.s3.any_region) == (False, True)


def test_local_alias_and_env_file_use_a_scheme_that_the_server_serves(start, tmp_path):
    script = tmp_path / "mc.py"
    script.write_text((Path(__file__).parents[3] / "deploy/docker/mc.py").read_text().replace("/var/lib/dwd", "."))
    find_url = runpy.run_path(str(script))["find_url"]

    def find_schemes(options: str = "") -> set[str]:
        env = (start(f"data --link .server {options}").folder / "env").read_text()
        return {url.partition(":")[0] for url in (find_url("local"), env.partition("AWS_ENDPOINT_URL=")[2])}

    write_certificates(tmp_path / "certs", "127.0.0.1")
    assert (find_schemes("-S certs"), find_schemes()) == ({"https"}, {"http"})
    paths = paths_of(start("data").settings)
    for plain_too, scheme in (("true", "http"), ("false", "https")):
        save_cluster_texts(paths, {"tls.s3_certificate_id": "0" * 16, "tls.s3_plain_too": plain_too})
        assert find_schemes() == {scheme}


def test_local_alias_has_the_root_key_only_in_bitnamis_form(tmp_path, monkeypatch):
    script = tmp_path / "mc.py"
    text = (Path(__file__).parents[3] / "deploy/docker/mc.py").read_text()
    script.write_text(text.replace("/var/lib/dwd", str(tmp_path)))
    open_target = runpy.run_path(str(script))["open_target"]
    (tmp_path / "password").write_text("p@ss:word\n")
    monkeypatch.setenv("MINIO_ROOT_USER", "root")
    monkeypatch.setenv("MINIO_ROOT_PASSWORD_FILE", str(tmp_path / "password"))
    assert not open_target("local", set())[0].key_id
    (tmp_path / ".bitnami").touch()
    server = open_target("local", set())[0]
    assert (server.key_id, server.secret, server.url.netloc) == ("root", "p@ss:word", "localhost:9000")


def test_root_key_that_release_1_5_set_during_a_rollback_counts_as_the_last(tmp_path):
    def is_last(secret: str) -> bool:
        return given_key._is_key_of_last_start(tmp_path, AccessKey(id="root", secret=secret), f"digest of {secret}")

    (tmp_path / GIVEN_KEY_DIGEST).write_text("digest of first")
    assert (is_last("first"), is_last("second")) == (True, False)
    (tmp_path / OPERATOR).mkdir()
    (tmp_path / OPERATOR / "s3.json").write_text('{"access_key": "root", "secret_key": "second"}')
    assert (is_last("first"), is_last("second")) == (False, True)


def test_existing_store_never_becomes_a_stand_in(start, tmp_path):
    listen = dict.fromkeys(("s3", "admin", "grpc"), "127.0.0.1:0")
    prepare_store(tmp_path / "data", listen, {}, clock=SystemClock(), rng=SystemRng(), minio_compatible=True)
    with pytest.raises(Conflict, match="not created to stand in"):
        prepare_store(tmp_path / "data", {}, {}, clock=SystemClock(), rng=SystemRng(), as_minio=True)
    with pytest.raises(DwError, match="not from `dwd server`"):
        start("data")
