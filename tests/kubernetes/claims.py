"""Claims with a user's images, which belong to somebody other than the user of Quorate's pods."""

from tests.kubernetes.cluster import Namespace, eventually, image_values

ARCHIVIST = 2000
"""The user and the group that own the images."""
LISTING = "find {} -mindepth 1 -printf '%P %U %G %m %s %T@ %C@\\n' | sort | sha256sum"
DRAW = "quorate data shapes /tmp/drawn --per-class 12 >/dev/null 2>&1"


def fill_claim(namespace: Namespace, script: str) -> None:
    """Start a pod that writes images into the claim `images` as another user, and prints a digest of their status."""
    container = {
        "name": "fill",
        "image": "{repository}:{tag}".format_map(image_values()["image"]),
        "imagePullPolicy": "IfNotPresent",
        "command": ["sh", "-ec", f"{DRAW}; {script}"],
        "env": [{"name": "QUORATE_CACHE", "value": "/tmp/cache"}, {"name": "USER", "value": "archivist"}],
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        "volumeMounts": [{"name": "images", "mountPath": "/claim"}],
    }
    user = dict.fromkeys(("runAsUser", "runAsGroup", "fsGroup"), ARCHIVIST)
    spec = {
        "restartPolicy": "Never",
        "securityContext": user | {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [container],
        "volumes": [{"name": "images", "persistentVolumeClaim": {"claimName": "images"}}],
    }
    eventually(lambda: namespace.get("serviceaccounts"), "the namespace accepts pods")
    empty_claim(namespace, "images")
    namespace.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "fill"}, "spec": spec})


def empty_claim(namespace: Namespace, name: str) -> None:
    request = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    namespace.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": request})
