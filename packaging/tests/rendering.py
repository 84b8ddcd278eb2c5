"""What the chart renders for Argo CD, OpenShift, a service mesh, an Ingress and a parent chart. scripts/check-chart runs it.

The argument is the path of helm. Not here: anything that needs a cluster (kubernetes.py).
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import yaml

CHART = Path(__file__).parents[1] / "helm"
IDS = {"runAsUser": 10001, "runAsGroup": 10001, "fsGroup": 10001}
RESTRICTED = {
    "runAsNonRoot": True,
    "fsGroupChangePolicy": "OnRootMismatch",
    "seccompProfile": {"type": "RuntimeDefault"},
}
OPENSHIFT = "--api-versions=security.openshift.io/v1"
INGRESS = {"enabled": True, "hosts": ["kafka.example.com"]}
Object = dict[str, Any]


def helm(values: Object, *flags: str, chart: Path = CHART) -> subprocess.CompletedProcess[str]:
    command = [sys.argv[1], "template", "shop", str(chart), "--kube-version=1.35.0", "--values=-", *flags]
    environment = {**os.environ, "KUBECONFIG": os.devnull}
    return subprocess.run(command, input=json.dumps(values), env=environment, capture_output=True, text=True)


def render(values: Object, *flags: str, chart: Path = CHART) -> list[Object]:
    done = helm(values, *flags, chart=chart)
    assert done.returncode == 0, done.stderr
    return [it for it in yaml.safe_load_all(done.stdout) if it]


def refusal(values: Object, chart: Path = CHART) -> str:
    done = helm(values, chart=chart)
    assert done.returncode != 0, f"{values} is accepted"
    return done.stderr


def of_kind(objects: list[Object], *kinds: str) -> list[Object]:
    return [it for it in objects if it["kind"] in kinds]


def pods(objects: list[Object]) -> list[Object]:
    templates = [it["spec"]["template"] for it in of_kind(objects, "StatefulSet", "Deployment", "Job")]
    return templates + of_kind(objects, "Pod")


def contexts(objects: list[Object]) -> list[Object]:
    return [pod["spec"]["securityContext"] for pod in pods(objects)]


def broker_arguments(objects: list[Object]) -> list[str]:
    return list(pods(of_kind(objects, "StatefulSet"))[0]["spec"]["containers"][0]["args"])


def argo_cd_can_run_the_first_sync_and_sees_no_drift() -> None:
    objects = render({})
    assert objects == render({})
    early = [it for it in objects if "pre-upgrade" in it["metadata"].get("annotations", {}).get("helm.sh/hook", "")]
    early.sort(key=lambda it: int(it["metadata"]["annotations"]["helm.sh/hook-weight"]))
    account, role, binding, job = early
    name = job["spec"]["template"]["spec"]["serviceAccountName"]
    assert (account["metadata"]["name"], binding["subjects"][0]["name"]) == (name, name)
    assert binding["roleRef"]["name"] == role["metadata"]["name"]
    assert [volume["name"] for volume in job["spec"]["template"]["spec"]["volumes"]] == ["tmp"]


def every_pod_has_the_annotations_and_labels() -> None:
    values = {"podAnnotations": {"mesh": "on"}, "podLabels": {"team": "a"}, "hooks": {"podLabels": {"team": "b"}}}
    found = {
        it["labels"]["app.kubernetes.io/name"].removeprefix("shop-"): (
            it["annotations"]["mesh"],
            it["labels"]["team"],
            it["annotations"].get("sidecar.istio.io/nativeSidecar"),
        )
        for it in (pod["metadata"] for pod in pods(render(values)))
    }
    hooks = {f"jangbu-{name}": ("on", "b", "true") for name in ("shrink", "wait", "apply", "test")}
    assert found == {"jangbu": ("on", "a", None), "jangbu-operator": ("on", "a", None), **hooks}, found


def the_fixed_ids_can_be_left_to_the_platform() -> None:
    cases: list[tuple[Object, list[str], Object]] = [
        ({}, [], IDS),
        ({}, [OPENSHIFT], {}),
        ({"openshift": True}, [], {}),
        ({"openshift": False}, [OPENSHIFT], IDS),
        ({"podSecurityContext": dict.fromkeys(IDS)}, [], {}),
        ({"podSecurityContext": {"fsGroup": 1000680000}}, [OPENSHIFT], {"fsGroup": 1000680000}),
    ]
    for values, flags, ids in cases:
        assert contexts(render(values, *flags)) == [{**RESTRICTED, **ids}] * 6, (values, flags)


def the_reused_defaults_of_an_earlier_chart_keep_the_ids() -> None:
    added = "enabled podSecurityContext openshift hooks service ingress networkPolicyPorts defaultsVersion".split()
    with tempfile.TemporaryDirectory() as directory:
        chart = Path(shutil.copytree(CHART, f"{directory}/chart"))
        defaults = yaml.safe_load((chart / "values.yaml").read_text())
        (chart / "values.yaml").write_text(json.dumps({key: defaults[key] for key in defaults.keys() - added}))
        assert render({}, chart=chart) == render({})
        values = {"ingress": INGRESS, "podSecurityContext": {"runAsUser": 2000}}
        assert render(values, chart=chart) == render(values)


def a_parent_chart_can_switch_and_alias_it() -> None:
    with tempfile.TemporaryDirectory() as directory:
        parent = Path(directory)
        shutil.copytree(CHART, parent / "charts/jangbu")
        needs = [{"name": "jangbu", "version": "*", "alias": it, "condition": f"{it}.enabled"} for it in ("a", "b")]
        manifest = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": needs}
        (parent / "Chart.yaml").write_text(json.dumps(manifest))
        assert render({"global": {"team": "a"}, "b": {"enabled": False}}, chart=parent) == render({})
        assert "fullnameOverride" in refusal({}, parent)
        both = render({"b": {"fullnameOverride": "b", "podSecurityContext": dict.fromkeys(IDS)}}, chart=parent)
        assert len({(it["kind"], it["metadata"]["name"]) for it in both}) == 2 * len(render({}))
        assert contexts(both).count(RESTRICTED) == 6


def the_ingress_reaches_brokers_that_accept_its_hosts() -> None:
    objects = render({"ingress": {**INGRESS, "className": "nginx", "tls": [{"secretName": "tls"}]}}, OPENSHIFT)
    [ingress] = of_kind(objects, "Ingress")
    assert ingress["spec"]["tls"] == [{"secretName": "tls", "hosts": ["kafka.example.com"]}]
    assert list(ingress["metadata"]["annotations"].values()) == ["HTTPS", "shop-jangbu-ca", "reencrypt"]
    assert "--http-allowed-hosts=kafka.example.com" in broker_arguments(objects)
    variable = {"name": "JANGBU_HTTP_ALLOWED_HOSTS", "value": "other.example"}
    arguments = broker_arguments(render({"ingress": INGRESS, "extraEnv": [variable]}))
    assert "--http-allowed-hosts=kafka.example.com,$(JANGBU_HTTP_ALLOWED_HOSTS)" in arguments
    config = "http_allowed_hosts = [\n  'other.example',\n  'kafka.example.com',\n]\n"
    assert "allowed-hosts" not in " ".join(broker_arguments(render({"ingress": INGRESS, "config": config})))
    assert "must then include" in refusal({"ingress": INGRESS, "config": "http_allowed_hosts = ['other.example']"})


def a_console_without_a_login_is_published_only_by_choice() -> None:
    cases: list[Object] = [
        {"security": {"enabled": False}},
        {"config": 'http_auth = "optional"'},
        {"extraEnv": [{"name": "JANGBU_HTTP_AUTH", "value": "optional"}]},
    ]
    for values in cases:
        assert "allowUnauthenticated" in refusal({**values, "ingress": INGRESS})
        assert of_kind(render({**values, "ingress": {**INGRESS, "allowUnauthenticated": True}}), "Ingress")


def a_config_that_the_chart_would_override_is_refused() -> None:
    assert "remove http_tls" in refusal({"config": "http_tls = false"})
    assert render({"config": "http_tls = true"})


def no_two_brokers_share_a_machine_unless_placement_is_none() -> None:
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    own = {"topologyKey": "rack", "labelSelector": {"matchLabels": {"app": "database"}}}
    brokers = {"matchLabels": {"app.kubernetes.io/name": "shop-jangbu"}}
    apart = {"topologyKey": "kubernetes.io/hostname", "labelSelector": brokers}
    for placement, added in ("zones", [apart]), ("hosts", [apart]), ("none", []):
        for given in [], [own]:
            affinity = {"podAntiAffinity": {required: given}} if given else {}
            [pod] = pods(of_kind(render({"placement": placement, "replicas": 5, "affinity": affinity}), "StatefulSet"))
            terms = pod["spec"].get("affinity", {}).get("podAntiAffinity", {}).get(required, [])
            assert terms == given + added, (placement, terms)


for test in (
    argo_cd_can_run_the_first_sync_and_sees_no_drift,
    every_pod_has_the_annotations_and_labels,
    the_fixed_ids_can_be_left_to_the_platform,
    the_reused_defaults_of_an_earlier_chart_keep_the_ids,
    a_parent_chart_can_switch_and_alias_it,
    the_ingress_reaches_brokers_that_accept_its_hosts,
    a_console_without_a_login_is_published_only_by_choice,
    a_config_that_the_chart_would_override_is_refused,
    no_two_brokers_share_a_machine_unless_placement_is_none,
):
    test()
    print("ok", test.__name__.replace("_", " "))
