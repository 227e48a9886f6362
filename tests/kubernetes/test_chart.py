"""The chart as real helm renders it, and as a real API server judges it."""

import base64
import hashlib
import json
import subprocess
from functools import cache
from pathlib import Path
from typing import Any

import jsonschema
import pytest
import yaml
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store

from dwd.base.version import VERSION
from dwd.features.upgrade.kubernetes.core import release_check
from dwd.features.upgrade.kubernetes.core.objects import DAEMON, PREPARE
from dwd.node.config.load import load
from tests.kubernetes.control_plane import CHART, PROGRAMS, Refused, needs

EVERY_VALUE = ("--values", str(Path(__file__).with_name("every-value.yaml")))
LEAST = ("--set", "replicas=1,zoneLabel=,tls.source=none,upgrades.managed=false,antiAffinity=preferred")
GIVEN_SECRET = ("--set", "tls.source=secret,tls.secretName=mine,networkPolicy.enabled=false")
IN_MESH = ("--set", "tls.source=none,postgres.enabled=true")
OF_OPERATORS = {"Certificate", "ServiceMonitor", "PrometheusRule"}
"""Kubernetes knows these kinds only where their operators are installed."""


def template(*words: str) -> subprocess.CompletedProcess[str]:
    command = ["helm", "template", "dwd", str(CHART), "--kube-version=1.34.0", *words]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@cache
def rendered(*words: str) -> dict[str, Any]:
    """Returns the objects by `Kind/name`."""
    done = template(*words)
    assert done.returncode == 0, done.stderr
    found = [one for one in yaml.load_all(done.stdout, yaml.CSafeLoader) if one]
    return {f"{one['kind']}/{one['metadata']['name']}": one for one in found}


def test_the_chart_has_the_version_of_this_release():
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert (chart["version"], chart["appVersion"]) == (VERSION, VERSION)


def test_the_schema_knows_every_value_and_takes_the_defaults():
    schema, values = (
        json.loads((CHART / "values.schema.json").read_text()),
        yaml.safe_load((CHART / "values.yaml").read_text()),
    )
    jsonschema.validate(values, schema)
    assert set(schema["properties"]) - {"global"} == set(values)


@needs("helm")
@pytest.mark.parametrize("words", [(), EVERY_VALUE, LEAST, IN_MESH], ids=["default", "every value", "least", "mesh"])
def test_the_daemon_takes_the_settings_of_the_chart(words, tmp_path):
    found = rendered(*words)
    (tmp_path / "dwd.toml").write_text(found["ConfigMap/dwd"]["data"]["dwd.toml"])
    pod = found["StatefulSet/dwd"]["spec"]["template"]["spec"]
    (prepare,), (daemon,) = pod["initContainers"], pod["containers"]
    env = {one["name"]: one.get("value", "dwd-0").replace("$(DWD_NODE_NAME)", "dwd-0") for one in daemon["env"]}
    settings = load(tmp_path / "dwd.toml", env)
    assert (prepare["name"], daemon["name"]) == (PREPARE, DAEMON)
    assert f"--config={release_check.CONFIG}" in prepare["command"]
    assert str(settings.advertise) == "dwd-0.dwd-nodes.default.svc.cluster.local:7400"
    assert {address.port for address in settings.listen_addresses.values()} == {
        one["containerPort"] for one in daemon["ports"]
    }
    assert pod["terminationGracePeriodSeconds"] > settings.stop.notice_seconds + settings.stop.drain_seconds
    assert pod["enableServiceLinks"] is False
    assert {str(one.path) for one in settings.device} <= {one["mountPath"] for one in daemon["volumeMounts"]}


@needs("helm")
def test_the_own_certificate_is_good_for_the_service():
    data = rendered()["Secret/dwd-tls"]["data"]
    authority, leaf = (x509.load_pem_x509_certificate(base64.b64decode(data[key])) for key in ("ca.crt", "tls.crt"))
    for name in ("dwd.default.svc", "dwd-2.dwd-nodes.default.svc.cluster.local", "localhost"):
        PolicyBuilder().store(Store([authority])).build_server_verifier(x509.DNSName(name)).verify(leaf, [])


@needs("helm")
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_cluster_file_reaches_the_pods_unchanged_and_restarts_none(tmp_path, encoding):
    content = "# Büro {{ x }}\r\nbuckets: {photos: {}}\r\n".encode(encoding)
    (tmp_path / "cluster.yaml").write_bytes(content)
    objects = rendered(f"--set-file=apply.file={tmp_path / 'cluster.yaml'}", "--set=apply.kubectlImage=kubectl")
    assert base64.b64decode(objects["ConfigMap/dwd"]["binaryData"]["cluster.yaml"]) == content
    (container,) = objects["Job/dwd-apply"]["spec"]["template"]["spec"]["containers"]
    assert container["command"][-3:] == ["apply", "/etc/dwd/cluster.yaml", hashlib.sha256(content).hexdigest()]
    assert objects["StatefulSet/dwd"] == rendered()["StatefulSet/dwd"]
    assert "Job/dwd-apply" not in rendered()


@needs("helm")
def test_an_empty_list_of_peers_opens_no_port():
    _, *rules = rendered(*EVERY_VALUE)["NetworkPolicy/dwd"]["spec"]["ingress"]
    assert sorted(rule["ports"][0]["port"] for rule in rules if rule["from"]) == [
        "admin",
        "grpc",
        "postgres",
        "regions",
    ]
    assert len(rules) == 4


@needs("helm")
def test_every_port_has_a_service_in_both_address_families():
    objects = rendered(*EVERY_VALUE)
    services = [value["spec"] for value in objects.values() if value["kind"] == "Service"]
    (daemon,) = objects["StatefulSet/dwd"]["spec"]["template"]["spec"]["containers"]
    targets = {port["targetPort"] for service in services for port in service["ports"]}
    assert targets == {port["name"] for port in daemon["ports"]}
    assert [service["ipFamilyPolicy"] for service in services] == ["PreferDualStack"] * 5
    assert objects["Service/dwd-regions-2"]["spec"]["selector"] == {"statefulset.kubernetes.io/pod-name": "dwd-2"}
    assert "ipFamilyPolicy" not in rendered()["Service/dwd"]["spec"]


@needs("helm")
@pytest.mark.parametrize(("words", "user"), [((), 1000680000), (("--set=runAsUser=auto",), None)])
def test_the_user_is_chosen_or_left_to_the_platform(words, user):
    objects = rendered(*EVERY_VALUE, *words)
    node, job = (objects[name]["spec"]["template"]["spec"] for name in ("StatefulSet/dwd", "Job/dwd-apply"))
    assert [repr(node["securityContext"].get(key)) for key in ("runAsUser", "runAsGroup", "fsGroup")] == [
        repr(user)
    ] * 3
    assert job["securityContext"].get("runAsUser") == user


@needs("helm")
def test_the_values_of_an_earlier_chart_give_the_same_pods():
    assert (
        rendered("--set=runAsUser=null,regions=null,postgres=null")["StatefulSet/dwd"] == rendered()["StatefulSet/dwd"]
    )


@needs("helm")
def test_any_tag_is_taken_when_upgrades_are_not_managed():
    pod = rendered(*LEAST, "--set=image.tag=1.3.0-1")["StatefulSet/dwd"]["spec"]["template"]["spec"]
    assert pod["containers"][0]["image"] == "dwd:1.3.0-1"


@needs("helm")
def test_prometheus_gets_the_rules_and_the_labels_that_they_need():
    found = rendered(*EVERY_VALUE)
    rules = yaml.load((CHART.parents[1] / "prometheus" / "rules.yaml").read_text(), yaml.CSafeLoader)
    assert found["PrometheusRule/dwd"]["spec"] == rules
    monitor, certificate = found["ServiceMonitor/dwd"]["spec"], found["Certificate/dwd"]["spec"]
    (endpoint,) = monitor["endpoints"]
    assert {one["targetLabel"] for one in endpoint["relabelings"]} == {"cluster", "dwd_region", "node"}
    assert monitor["selector"]["matchLabels"].items() <= found["Service/dwd-nodes"]["metadata"]["labels"].items()
    assert endpoint["tlsConfig"]["serverName"] in certificate["dnsNames"]
    assert endpoint["tlsConfig"]["ca"]["secret"]["name"] == certificate["secretName"]


@needs("helm")
@pytest.mark.parametrize(
    ("value", "said"),
    [
        ("replica=3", "replica"),
        ("apply.file=x", "apply.kubectlImage"),
        ("image.tag=latest", "upgrades.managed=false"),
        ("runAsUser=0", "runAsUser"),
        ("regions=null,networkPolicy.regions[0].ipBlock.cidr=10.0.0.0/8", "needs regions.enabled"),
        ("image.tag=1.0.0", "tag"),
        ("tls.source=cert-manager", "issuerRef"),
        ("config.listen.s3=:80", "config.listen.s3 is set by the chart"),
        ("extraVolumeMounts[0].name=keys,extraVolumeMounts[0].subPath=one", "the mount keys has a subPath"),
    ],
)
def test_a_wrong_value_is_named(value, said):
    done = template("--set", value)
    assert done.returncode != 0
    assert said in done.stderr


@needs(*PROGRAMS)
@pytest.mark.campaign
@pytest.mark.integration
@pytest.mark.parametrize("words", [(), EVERY_VALUE, LEAST, GIVEN_SECRET], ids=["default", "every", "least", "secret"])
def test_the_api_server_takes_every_object_and_no_unknown_field(plane, words):
    namespace = plane.namespace()

    def create(one: dict[str, Any]) -> None:
        root = "/api/v1" if one["apiVersion"] == "v1" else f"/apis/{one['apiVersion']}"
        kind = next(
            r for r in plane.call("GET", root)["resources"] if r["kind"] == one["kind"] and "/" not in r["name"]
        )
        within = f"/namespaces/{namespace}" if kind["namespaced"] else ""
        plane.call("POST", f"{root}{within}/{kind['name']}?dryRun=All&fieldValidation=Strict", one)

    found = rendered(*words, f"--namespace={namespace}")
    for one in found.values():
        if one["kind"] not in OF_OPERATORS:
            create(one)
    found["StatefulSet/dwd"]["spec"]["template"]["spec"]["enableServiceLink"] = False
    with pytest.raises(Refused, match="unknown field"):
        create(found["StatefulSet/dwd"])
