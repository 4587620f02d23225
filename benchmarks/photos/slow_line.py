"""Sites with masks and an invited key holder, each on a line of 10 Mbit/s. It needs root, HAProxy and iproute2.

The machines are network namespaces. They share this machine's feature cache, so encode the images first.

A round of blood-cells took 23 s with cross-validation, and 4 s without (0.10.0, AMD EPYC).
"""

import json
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import click

from quorate.discovery.show.joint_experiment import joint_experiment
from quorate.infra.local.child_process import start, wait_for
from tests.stack.network import HUB_NAME, Host, network

QUORATE = (sys.executable, "-m", "quorate")
LINE = ("root", "tbf", "rate", "10mbit", "burst", "32kb", "latency", "200ms")
KEY_HOLDER, STARTS_WITHIN_S = "keys", 600


@click.command()
@click.argument("images", type=click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path))
@click.option("--all-labels/--no-all-labels", default=True, help="The value of use_all_labels.")
def main(images: Path, all_labels: bool) -> None:
    """Each folder in IMAGES is a site. The experiment is that of `quorate init`, with a fixed number of rounds."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers and namespaces are removed
    sites = sorted(path.name for path in images.iterdir() if path.is_dir())
    with ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-")))
        hosts = stack.enter_context(network("coordinator", [*sites, KEY_HOLDER]))
        hub = hosts.pop("coordinator")
        invited = [word for site in sites for word in ("--site", site)]
        up = ["up", "--public", f"{HUB_NAME}:8443", *invited, "--key-holder", KEY_HOLDER]
        _keep_running(stack, hub, root, up, "Ctrl-C stops all")
        for name, host in hosts.items():
            _slow_down(host)
            (root / name).mkdir()
            invitation = shutil.copy(root / ".quorate/up/sites" / f"{name}.invitation", root / name)
            data, ready = ([str(images / name)], '"event": "ready"') if name in sites else ([], "is connected")
            _keep_running(stack, host, root / name, ["join", str(invitation), *data], ready)
        text, _ = joint_experiment("joint", sites, None, masks=True)
        text += "" if all_labels else "use_all_labels: false\n"
        (root / "joint.yaml").write_text(text, encoding="utf-8")
        rounds = (f"--set=rounds.versions={12 if all_labels else 20}", "--set=rounds.tolerance=0")
        for words in (("submit", "joint.yaml", *rounds), ("watch", "joint")):
            subprocess.run(hub.command(*QUORATE, *words), cwd=root, check=True)
        report = json.loads((root / "runs/joint/report.json").read_text(encoding="utf-8"))
    click.echo({key: report[key] for key in ("status", "version", "seconds", "bytes_up", "bytes_down", "wasted_share")})


def _slow_down(host: Host) -> None:
    """Limit both directions."""
    for namespace, device in ((host.namespace, "lan"), (host.hub, host.port)):
        subprocess.run([host.ip, "netns", "exec", namespace, "tc", "qdisc", "add", "dev", device, *LINE], check=True)


def _keep_running(stack: ExitStack, host: Host, folder: Path, words: list[str], ready: str) -> None:
    child = start(words[0], host.command(*QUORATE, *words), folder, cwd=folder)
    stack.callback(child.stop)
    wait_for(lambda: ready in child.log.read_text(encoding="utf-8"), child, STARTS_WITHIN_S)


if __name__ == "__main__":
    main()
