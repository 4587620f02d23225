"""Installs a build of torch for the Python that runs this file. The Makefile and the Dockerfile call it.

    python install_torch.py CHOICE PIP...

PIP is `uv pip` or a command that runs pip for this Python. CHOICE is one of these (docs/install.md):

    cuda    torch.txt: the package index's build, which on Linux brings the GPU libraries
    cpu     torch-cpu.txt
    auto    cuda if there is an NVIDIA driver, if it is installed already, or if cpu fails; otherwise cpu
    a URL   the pinned versions from that index; they stay if they are there and the variable LAST_TORCH is that URL
"""

import ctypes
import os
import re
import subprocess
import sys
import tempfile
import textwrap
import threading
import urllib.request
from importlib import metadata
from pathlib import Path

CUDA, CPU = Path(__file__).with_name("torch.txt"), Path(__file__).with_name("torch-cpu.txt")
TORCH = ("torch", "torchvision")
ANSWER_S = 5.0
"""How long `auto` waits for the first answer of the index. An installer's timeout applies to each address."""

IMPATIENT = {
    **dict.fromkeys(("PIP_TIMEOUT", "PIP_DEFAULT_TIMEOUT", "UV_HTTP_TIMEOUT"), "10"),
    **dict.fromkeys(("PIP_RETRIES", "PIP_RESUME_RETRIES", "UV_HTTP_RETRIES"), "0"),
}
"""With these, an installer gives up when a download stalls. A slow one goes on."""


class NotInstalled(Exception):
    """A build could not be installed. The message says why."""


def pins(file: Path) -> dict[str, str]:
    """The version of each package in a requirements file."""
    return dict(re.findall(r"(?m)^([\w.-]+)==(\S+)", file.read_text()))


def installed(name: str) -> str:
    """The version of a package, or nothing."""
    try:
        return metadata.version(name)
    except metadata.PackageNotFoundError:
        return ""


def has_driver() -> bool:
    """Whether NVIDIA's driver is here. Its library has this name on Linux, in WSL and on Arm."""
    try:
        ctypes.CDLL("libcuda.so.1")
    except OSError:
        return False
    return True


def index_of(file: Path) -> str:
    """The index that a requirements file names."""
    return str(re.findall(r"(?m)^--index-url (.+)", file.read_text())[0])


def connection_error(index: str) -> str:
    """Why this Python cannot read the index; empty if it can. Raises NotInstalled if no answer comes."""
    errors: list[str] = []

    def ask() -> None:
        try:
            urllib.request.urlopen(f"{index}/torch/").close()
        except Exception as e:
            errors.append(f"{index}: {getattr(e, 'reason', e)}")

    thread = threading.Thread(target=ask, daemon=True)
    thread.start()
    thread.join(ANSWER_S)
    if thread.is_alive():
        raise NotInstalled(f"{index} did not answer in {ANSWER_S:g} s")
    return "".join(errors)


def run(pip: list[str], *words: str, index: str = "", is_trial: bool = False) -> None:
    """Run the installer. In a trial it gives up soon, and its errors are only in the NotInstalled that is raised."""
    env = os.environ | {"UV_PYTHON": sys.executable, "PIP_YES": "1", "PIP_DISABLE_PIP_VERSION_CHECK": "1"}
    if index:  # uv prefers a mirror in its settings to the index in a file
        env |= {"UV_INDEX": index, "UV_DEFAULT_INDEX": index}
    if is_trial:
        env |= IMPATIENT
    stderr = subprocess.PIPE if is_trial else None
    done = subprocess.run([*pip, *words, "--quiet"], env=env, stderr=stderr, text=True, check=False)
    if done.returncode:
        raise NotInstalled(summary(done.stderr or "") or "the installer failed")


def summary(errors: str) -> str:
    """The errors of a program in one line."""
    lines = [line for line in errors.strip().splitlines() if not line.upper().startswith("WARNING")]
    return textwrap.shorten(" ".join(lines[-1:] if "Traceback" in errors else lines), 300)


def remove(pip: list[str], names: list[str]) -> None:
    """Uninstall those of the packages that are there."""
    if found := [name for name in names if installed(name)]:
        run(pip, "uninstall", *found)


def install_cuda(pip: list[str], replaces: str) -> None:
    """Install torch.txt. replaces: a part of the version of those builds that must not stay."""
    size = ": 5 GB with its GPU libraries, a few minutes" if sys.platform == "linux" and not installed("triton") else ""
    print(f"taking the package index's build{size}", flush=True)
    # To an installer, 2.0+cpu satisfies ==2.0.
    force = ["--force-reinstall"] if any(replaces in installed(name) for name in TORCH) else []
    run(pip, "install", "--no-deps", "--require-hashes", *force, "-r", str(CUDA))


def install_other(pip: list[str], file: Path, *options: str, is_trial: bool = False) -> None:
    """Install from the index that the file names. After a trial, a build that cannot be imported is removed again."""
    run(pip, "install", "--no-deps", *options, "-r", str(file), index=index_of(file), is_trial=is_trial)
    test = [sys.executable, "-c", f"import {', '.join(TORCH)}"]
    if (done := subprocess.run(test, capture_output=True, text=True, check=False)).returncode:
        if is_trial:  # a chosen build stays, because it may only lack libraries that the user can add
            remove(pip, list(TORCH))
        raise NotInstalled(f"it cannot be imported: {summary(done.stderr) or f'status {done.returncode}'}")
    if installed("torch").endswith("+cpu"):
        remove(pip, [name for name in pins(CUDA) if name not in TORCH])


def install_from_index(pip: list[str], index: str) -> None:
    """Install the pinned versions in whatever build the index has."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "torch.txt")  # in a file, the index also replaces pip's extra indexes
        file.write_text(f"--index-url {index}\n" + "".join(f"{name}=={pins(CUDA)[name]}\n" for name in TORCH))
        install_other(pip, file, *([] if os.environ.get("LAST_TORCH") == index else ["--force-reinstall"]))


def try_cpu(pip: list[str]) -> bool:
    """Install the CPU build, or say why not."""
    cause = ""
    try:
        if any(installed(name) != version for name, version in pins(CPU).items()):
            cause = connection_error(index_of(CPU))  # the installer still tries: it may know a proxy or a certificate
        install_other(pip, CPU, is_trial=True)
    except NotInstalled as e:
        print(f"falling back to the CUDA build, because the CPU build is not available: {cause or e}", flush=True)
        return False
    print("took the CPU build, because there is no NVIDIA driver; for a GPU, set TORCH_BUILD=cuda")
    return True


def install(choice: str, pip: list[str]) -> None:
    """Install the chosen build. Only `auto` falls back."""
    if choice not in ("auto", "cpu", "cuda"):
        install_from_index(pip, choice)
    elif choice == "cuda" or sys.platform != "linux":  # elsewhere torch.txt has no GPU libraries
        install_cuda(pip, replaces="+")
    elif choice == "cpu":
        install_other(pip, CPU)
    else:
        has_gpu_build = installed("torch") and not installed("torch").endswith("+cpu")
        if has_driver() or has_gpu_build or not try_cpu(pip):
            install_cuda(pip, replaces="+cpu")


def main(choice: str, *pip: str) -> int:
    """Install, and return the exit status."""
    if not re.fullmatch(r"auto|cpu|cuda|.*[/:].*", choice):
        print(
            f"unknown build of torch '{choice}': TORCH_BUILD is auto, cpu or cuda, and TORCH_INDEX a URL",
            file=sys.stderr,
        )
        return 2
    try:
        install(choice, list(pip))
    except NotInstalled as e:
        print(f"torch was not installed: {e} (docs/install.md lists other builds and mirrors)", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
