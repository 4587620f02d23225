"""What the chart of a site renders and refuses. test_federation.py runs it."""

import json
from typing import get_args

import pytest
import yaml

from quorate.cli import _containers
from quorate.cli.app import COMMANDS
from quorate.cli.compose.site_pod import Pod
from quorate.infra.terminal.host_commands import HostCommands
from quorate.schemas.experiment import SiteData
from quorate.schemas.policy import Level
from tests.charts.rendering import containers, of_kind, pods, variables
from tests.kubernetes.cluster import CHARTS
from tests.support.product import Policy

CHART = "quorate-site"
SITE = {"images": {"existingClaim": "images"}, "policy": {}}
HOSPITAL = yaml.safe_load((CHARTS / CHART / "ci/hospital-values.yaml").read_text())
KEY_HOLDER = {"role": "key-holder"}


def given_to_pod(objects) -> Pod:
    (config,) = of_kind(objects, "ConfigMap")
    return Pod.model_validate_json(config["data"]["values.json"])


def claims(objects) -> dict[str, dict]:
    (pod,) = pods(objects)
    volumes = pod["spec"]["volumes"]
    return {volume["name"]: volume["persistentVolumeClaim"] for volume in volumes if "persistentVolumeClaim" in volume}


def test_the_pod_gets_the_policy_and_the_reading_of_the_values(helm):
    pod = given_to_pod(helm.render(CHART, HOSPITAL))
    assert pod.site == {"policy": HOSPITAL["policy"], "keep_days": 90}
    assert (str(pod.reading.images), pod.reading.options) == ("/images/labels.csv", ("--role", "group=patient"))
    assert pod.reading.source == "archive/studies/chest" and pod.enrolment


def test_data_in_the_values_replace_the_reading(helm):
    data = {"name": "folder", "params": {"root": "/images/$(HOME): {{ x }}"}}
    pod = given_to_pod(helm.render(CHART, SITE | {"siteYaml": {"data": data}}))
    assert (pod.site, pod.reading) == ({"data": data, "policy": {}}, None)


def test_the_schema_knows_the_keys_of_site_yaml():
    keys = json.loads((CHARTS / CHART / "values.schema.json").read_text())["properties"]
    stored = {"split_numbers", "same_members", "share_lone_labels"}  # the values of a site may still have these
    assert keys["policy"]["properties"].keys() == Policy.model_fields.keys() | stored
    assert Policy.model_validate(dict.fromkeys(stored, True)).level == "masks"
    for key in ("unit", "accounting"):
        assert tuple(keys["policy"]["properties"][key]["enum"]) == get_args(Policy.model_fields[key].annotation)
    assert keys["siteYaml"]["properties"].keys() == SiteData.model_fields.keys() - {"policy", "key_holder", "private"}


def test_the_level_is_one_word_and_a_site_without_it_gets_no_lower_one(helm):
    bare = {"images": SITE["images"]}
    assert Policy(**given_to_pod(helm.render(CHART, bare)).site["policy"]).level == "noise"
    for level in get_args(Level):
        typed = helm.render(CHART, bare, "--set", f"policy.protection={level}")
        assert given_to_pod(typed).site["policy"] == {"protection": level}


def test_a_new_policy_replaces_the_pod(helm):
    before, again, after = (pods(helm.render(CHART, SITE | {"policy": {"epsilon": value}})) for value in (8, 8, 3))
    assert before == again != after


def test_a_budget_may_be_set_on_the_command_line(helm):
    """Helm passes a fraction as text there."""
    typed = helm.render(CHART, SITE, "--set", "policy.epsilon=0.5,policy.delta=1e-7")
    assert given_to_pod(typed).site["policy"] == {"epsilon": 0.5, "delta": 1e-7}
    assert typed == helm.render(CHART, SITE | {"policy": {"epsilon": 0.5, "delta": 1e-7}})


@pytest.mark.parametrize("values", [HOSPITAL, KEY_HOLDER], ids=["site", "key holder"])
def test_there_is_one_pod_without_a_port_and_it_may_lack_its_invitation(helm, values):
    objects = helm.render(CHART, values)
    (workload,) = of_kind(objects, "StatefulSet")
    (pod,) = pods(objects)
    (container,) = containers(pod)
    (invitation,) = [volume for volume in pod["spec"]["volumes"] if volume["name"] == "invitation"]
    assert workload["spec"]["replicas"] == 1 and invitation["secret"]["optional"]
    assert "ports" not in container and not of_kind(objects, "Service")
    steps = {container["command"][3], container["livenessProbe"]["exec"]["command"][-1].split()[-1]}
    assert steps <= _containers.steps.commands.keys()


def test_only_the_claim_of_the_site_itself_is_writable(helm):
    assert claims(helm.render(CHART, HOSPITAL)) == {
        "state": {"claimName": "demo-quorate-site-state"},
        "images": {"claimName": "archive", "readOnly": True},
        "weights": {"claimName": "models", "readOnly": True},
    }
    objects = helm.render(CHART, KEY_HOLDER | {"persistence": {"existingClaim": "mine"}})
    assert claims(objects) == {"state": {"claimName": "mine"}} and not of_kind(objects, "PersistentVolumeClaim")


def test_images_and_weights_may_be_in_one_claim(helm):
    objects = helm.render(CHART, HOSPITAL | {"weights": {"existingClaim": "archive", "subPath": "weights"}})
    assert claims(objects).keys() == {"state", "images"}
    mounts = containers(pods(objects)[0])[0]["volumeMounts"]
    folders = {mount["mountPath"]: mount["subPath"] for mount in mounts if mount["name"] == "images"}
    assert folders == {"/images": "studies/chest", "/weights": "weights"}


def test_a_variable_of_the_user_replaces_that_of_the_chart(helm):
    own = {"name": "HF_HUB_OFFLINE", "value": "0"}
    (pod,) = pods(helm.render(CHART, HOSPITAL | {"extraEnv": [own]}))
    assert [entry for entry in containers(pod)[0]["env"] if entry["name"] == own["name"]] == [own]


def test_values_set_the_gpus_and_the_tolerations(helm):
    (pod,) = pods(helm.render(CHART, HOSPITAL))
    assert containers(pod)[0]["resources"]["limits"] == {"memory": "16Gi", "nvidia.com/gpu": 2}
    assert pod["spec"]["tolerations"] == HOSPITAL["tolerations"]


def test_the_network_policy_admits_nobody_and_limits_egress_only_with_rules(helm):
    assert not of_kind(helm.render(CHART, SITE | {"networkPolicy": {"enabled": False}}), "NetworkPolicy")
    for values, types in ((SITE, ["Ingress"]), (HOSPITAL, ["Ingress", "Egress"])):
        objects = helm.render(CHART, values)
        (policy,) = of_kind(objects, "NetworkPolicy")
        assert policy["spec"]["policyTypes"] == types and "ingress" not in policy["spec"]
        assert policy["spec"]["podSelector"]["matchLabels"].items() <= pods(objects)[0]["metadata"]["labels"].items()


def test_advice_runs_the_commands_of_the_site_in_its_pod_and_leaves_those_of_the_coordinator(helm):
    (pod,) = pods(helm.render(CHART, SITE, "--namespace", "north"))
    host = HostCommands.parse(variables(containers(pod)[0])["QUORATE_COMMANDS"], COMMANDS)
    assert host.command("approve", ("jan",)) == "kubectl exec -it -n north demo-quorate-site-0 -- quorate approve jan"
    assert host.command("ledger", ()) == "kubectl exec -n north demo-quorate-site-0 -- quorate ledger"
    assert host.command("site invite", ("north",)) == "quorate site invite north"


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ({"policy": {}}, "images.existingClaim"),
        (SITE | {"policy": {"protection": "some"}}, "protection"),
        (SITE | {"policy": None}, "policy"),
        (SITE | {"policy": {"mask": True}}, "mask"),
        (SITE | {"policy": {"masks": "false"}}, "masks"),
        (SITE | {"policy": {"epsilon": 0}}, "epsilon"),
        (SITE | {"policy": {"epsilon": "0.0"}}, "epsilon"),
        (SITE | {"policy": {"epsilon": "0,5"}}, "epsilon"),
        (SITE | {"policy": {"epsilon": "inf"}}, "epsilon"),
        (SITE | {"policy": {"delta": "0.5"}}, "delta"),
        (SITE | {"siteYaml": {"private": "/tmp"}}, "private"),
        (SITE | {"siteYaml": {"policy": {}}}, "policy"),
        (SITE | {"replicas": 2}, "replicas"),
        (SITE | {"persistence": {"existingClaim": "images"}}, "persistence"),
        (SITE | {"persistence": {"existingClaim": "a"}, "weights": {"existingClaim": "a"}}, "persistence"),
        (SITE | {"extraEnv": [{"name": "HF_HUB_OFFLINE", "value": 1}]}, "extraEnv"),
        (SITE | {"images": {"existingClaim": "images", "path": "../site"}}, "path"),
        (HOSPITAL | {"siteYaml": {"data": {"name": "folder"}}}, "images.path"),
        (KEY_HOLDER | {"images": SITE["images"]}, "images"),
        (KEY_HOLDER | {"policy": {"masks": True}}, "policy"),
    ],
)
def test_a_mistake_in_the_values_is_named(helm, values, named):
    assert named in helm.refusal(CHART, values).partition("Error:")[2]
