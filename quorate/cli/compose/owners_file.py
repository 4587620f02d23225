"""Writes the Compose files that give each owner a site. Their services extend those of infra/deploy/owners.yaml."""

import os
import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import yaml

from quorate.cli.compose.owner_folders import OwnerFolder
from quorate.infra.disk.files import write_whole

FILE, GPU_FILE = "compose.owners.yaml", "compose.gpu.owners.yaml"
TEMPLATES = "infra/deploy/owners.yaml"
SHARED = ("volumes", "relay", "gateway", "invite", "init", "service", "orchestrator", "flower", "worker")
"""The services of TEMPLATES that a stack has once."""
WAITS_FOR = {
    "site": {"gateway": "healthy", "relay": "started"},
    "gateway": {"redis": "healthy", "minio": "healthy"},
    "relay": {"redis": "healthy"},
    "invite": {"gateway": "healthy"},
    "init": {"invite": "completed_successfully"},
}
"""The `depends_on` of TEMPLATES once more, because Compose 2.32 does not inherit it."""
MUST_EXIST = {"create_host_path": False}

HEAD = "# Written by `docker compose run --rm owners`, which replaces it. Put changes into a file of your own.\n"


def up_command(compose_files: str, *, has_gpus: bool, has_override: bool) -> str:
    """The command that starts the stack. compose_files: the host's COMPOSE_FILE."""
    files = files_of_stack(compose_files, has_gpus=has_gpus, has_override=has_override)
    return shlex.join(["docker", "compose", *(word for name in files for word in ("-f", name)), "up"])


def files_of_stack(compose_files: str, *, has_gpus: bool, has_override: bool) -> list[str]:
    """The Compose files of the stack, in their order. One that has GPUs keeps them."""
    given = compose_files.split(";" if ";" in compose_files else ":") if compose_files else []
    own = (FILE, GPU_FILE, "compose.gpu.yaml")
    first, *others = [name for name in given if Path(name).name not in own] or ["compose.yaml"]
    others += ["compose.override.yaml"] if has_override and not given else []
    return [first, FILE, *[GPU_FILE] * (has_gpus or "compose.gpu." in compose_files), *others]


def stack(owners: Sequence[OwnerFolder], host_folder: str, options: str, reading: Sequence[str], up: str) -> Any:
    """The content of FILE. options: INIT_OPTIONS. reading: those of them that are for the sites."""
    services: dict[str, Any] = {name: _extending(name) for name in SHARED}
    sites = " ".join(owner.site for owner in owners)
    setup = {"HOST_FOLDER": host_folder, "OWNERS": sites, "OWNERS_OPTIONS": options, "OWNERS_COMMAND": up}
    for name in ("invite", "init", "orchestrator"):
        services[name]["environment"] = {key: _literal(value) for key, value in setup.items()}
    services["service"]["environment"] = {key: _literal(setup[key]) for key in ("HOST_FOLDER", "OWNERS_COMMAND")}
    services["results"] = {"environment": {"OWNERS_REQUEST": _literal(" ".join(setup.values()))}}  # to be replaced too
    services["invite"]["volumes"] = [f"{_service(o)}.invitation:/invitations/{o.site}" for o in owners]
    services["init"]["depends_on"] |= {_service(owner): {"condition": "service_healthy"} for owner in owners}
    services |= {_service(owner): _site(owner, host_folder, reading) for owner in owners}
    volumes = ["keys", "weights", *(f"{_service(owner)}{part}" for owner in owners for part in ("", ".invitation"))]
    return {"services": services, "networks": {"sites": {}}, "volumes": {name: {} for name in volumes}}


def with_gpus(owners: Sequence[OwnerFolder]) -> Any:
    """The content of GPU_FILE. Only one service builds the image, or Compose would take the others for outdated."""
    first, *others = map(_service, owners)
    builder = {"extends": {"file": "compose.gpu.yaml", "service": "worker"}}
    services: dict[str, Any] = {first: builder, **{name: _extending("gpu") for name in others}}
    for number, service in enumerate(services.values()):  # or each site would have a process on each GPU
        service["environment"] = {"QUORATE_WORKER_GPU": str(number)}
    return {"services": services}


def write(path: Path, content: Any) -> None:
    """Write a Compose file, whole or not at all."""
    write_whole(path, (HEAD + yaml.safe_dump(content, sort_keys=False, allow_unicode=True, width=120)).encode())
    path.chmod(0o644)


def _site(owner: OwnerFolder, host_folder: str, reading: Sequence[str]) -> dict[str, Any]:
    source = os.path.join("" if host_folder.startswith(("~", ".")) or ":" in host_folder[:2] else ".", host_folder)
    source = _literal(os.path.join(source, owner.folder))
    images = {"type": "bind", "source": source, "target": "/images", "read_only": True, "bind": {**MUST_EXIST}}
    return _extending("site") | {
        "environment": {"HOST_FOLDER": source, "OWNERS_OPTIONS": _literal(shlex.join(reading))}
        | {"QUORATE_COMMANDS": f"*: docker compose -f compose.yaml -f {FILE} exec {_service(owner)} quorate {{}}"},
        "volumes": [images, f"{_service(owner)}:/site", f"{_service(owner)}.invitation:/invitation:ro"],
    }


def _service(owner: OwnerFolder) -> str:
    return f"site-{owner.site.lower()}"


def _extending(template: str) -> dict[str, Any]:
    order = {name: {"condition": f"service_{state}"} for name, state in WAITS_FOR.get(template, {}).items()}
    return {"extends": {"file": TEMPLATES, "service": template}, **({"depends_on": order} if order else {})}


def _literal(text: str) -> str:
    """The text such that Compose finds no variable in it."""
    return text.replace("$", "$$")
