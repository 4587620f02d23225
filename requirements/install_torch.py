"""Installs a build of torch for the Python that runs this file. The Makefile and the Dockerfile call it.

    python install_torch.py CHOICE PIP...

PIP is `uv pip` or a command that runs pip for this Python. CHOICE is one of these (docs/install.md):

    cuda    torch.txt: the package index's build, which on Linux brings the GPU libraries
    cuda12  torch-cuda12.txt: an earlier torch with its GPU libraries, for older drivers and cards
    cpu     torch-cpu.txt
    auto    cuda if it can use the NVIDIA GPU, if it is installed already, or if cpu fails; otherwise cpu
    a URL   the pinned versions from that index; they stay if they are there and the variable LAST_TORCH is that URL

Only `auto` falls back to another build, and it keeps an installed cuda12 while the driver or the card needs it. Only
torch.txt has hashes; compile.sh adds those of torch-cpu.txt if it can reach PyTorch's index. The builds may differ in
the last bits of a result. The figures in docs/ were measured with torch.txt.
"""

import ctypes
import os
import platform
import re
import subprocess
import sys
import tempfile
import textwrap
import threading
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from importlib import metadata
from pathlib import Path

CUDA, CPU = Path(__file__).with_name("torch.txt"), Path(__file__).with_name("torch-cpu.txt")
CUDA12 = Path(__file__).with_name("torch-cuda12.txt")
TORCH = ("torch", "torchvision")

OLDEST_CARD = (7, 5)
"""The lowest compute capability for which torch.txt has kernels. See PYTORCH_RELEASES_CODE_CC in torch.cuda."""

CUDA12_CARDS = range(5, 10)
"""The major compute capabilities for which torch-cuda12.txt has kernels on x86-64."""

CAPABILITY_MAJOR, CAPABILITY_MINOR = 75, 76
"""Attributes of a device, in cuda.h."""

DRIVER_S = 30.0
"""How long the driver may take to list its cards. A broken one can hang."""

ANSWER_S = 5.0
"""How long `auto` waits for the first answer of the index. An installer's timeout applies to each address."""

IMPATIENT = {
    **dict.fromkeys(("PIP_TIMEOUT", "PIP_DEFAULT_TIMEOUT", "UV_HTTP_TIMEOUT"), "10"),
    **dict.fromkeys(("PIP_RETRIES", "PIP_RESUME_RETRIES", "UV_HTTP_RETRIES"), "0"),
}
"""With these, an installer gives up when a download stalls. A slow one goes on."""


class NotInstalled(Exception):
    """A build could not be installed. The message says why."""


@dataclass
class Driver:
    """NVIDIA's driver: the newest CUDA that it runs, and the compute capability of each card, as far as it tells."""

    cuda: tuple[int, int] | None = None
    cards: list[tuple[int, int]] = field(default_factory=list)

    def is_before(self, major: int) -> bool:
        """Whether it is too old for this version of CUDA. The minor version does not matter."""
        return self.cuda is not None and self.cuda[0] < major

    def has_only_old_cards(self) -> bool:
        """Whether torch.txt has kernels for none of the cards."""
        return max(self.cards, default=OLDEST_CARD) < OLDEST_CARD

    def problem(self) -> str:
        """Why torch.txt can use no GPU here; empty if nothing speaks against it."""
        if self.has_only_old_cards():
            return f"the card has compute capability {dotted(max(self.cards))}, and it needs {dotted(OLDEST_CARD)}"
        if self.cuda and self.is_before(13):
            return f"the driver is for CUDA {dotted(self.cuda)}, and it needs CUDA 13"
        return ""

    def cure(self) -> str:
        """What to do about the problem."""
        has_kernels = not self.cards or any(major in CUDA12_CARDS for major, _ in self.cards)
        fits_cuda12 = has_kernels and platform.machine() == "x86_64"
        if fits_cuda12 and not self.is_before(12):
            return "to use it, run `make install TORCH_BUILD=cuda12`"
        if not self.has_only_old_cards():
            return "to use it, install driver 580 or newer, and run `make install-cuda`"
        if fits_cuda12:
            return "to use it, install a driver from 525 to 580, and run `make install TORCH_BUILD=cuda12`"
        return "no other build can either, so Quorate will use the CPU"


def dotted(version: tuple[int, int]) -> str:
    """A version as people write it."""
    return ".".join(map(str, version))


def pins(file: Path) -> dict[str, str]:
    """The version of each package in a requirements file."""
    return dict(re.findall(r"(?m)^([\w.-]+)==(\S+)", file.read_text()))


def installed(name: str) -> str:
    """The version of a package, or nothing."""
    try:
        return metadata.version(name)
    except metadata.PackageNotFoundError:
        return ""


def gpu_libraries() -> list[str]:
    """The installed packages that a CUDA build brings, for any version of CUDA."""
    names = {(found.name or "").replace("_", "-") for found in metadata.distributions()}
    pinned = pins(CUDA).keys() - TORCH
    return sorted(name for name in names if name in pinned or re.fullmatch(r"nvidia-.*-cu1\d", name))


def ends_within(seconds: float, work: Callable[[], None]) -> bool:
    """Do some work, and return False if it takes too long."""
    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    thread.join(seconds)
    return not thread.is_alive()


def find_driver() -> Driver | None:
    """NVIDIA's driver, if it is here. Its library has this name on Linux, in WSL and on Arm."""
    try:
        library = ctypes.CDLL("libcuda.so.1")
    except OSError:
        return None
    driver = Driver()

    def number(function: str, *arguments: int) -> int:
        answer = ctypes.c_int()
        if getattr(library, function)(ctypes.pointer(answer), *arguments):
            raise OSError(function)
        return answer.value

    def capability(card: int) -> tuple[int, int]:
        device = number("cuDeviceGet", card)
        major, minor = (number("cuDeviceGetAttribute", part, device) for part in (CAPABILITY_MAJOR, CAPABILITY_MINOR))
        return major, minor

    def ask() -> None:
        with suppress(OSError, AttributeError):  # a cluster's login node has the library, but no card
            if version := number("cuDriverGetVersion"):
                driver.cuda = (version // 1000, version % 1000 // 10)
            library.cuInit(0)
            driver.cards = [capability(card) for card in range(number("cuDeviceGetCount"))]

    ends_within(DRIVER_S, ask)
    return driver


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

    if not ends_within(ANSWER_S, ask):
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
    if "+cu12" in installed("torch"):  # the libraries of CUDA 12 and 13 have files of the same names
        remove(pip, [*gpu_libraries(), *TORCH])
    size = ": 5 GB with its GPU libraries, a few minutes" if sys.platform == "linux" and not installed("triton") else ""
    print(f"taking the package index's build{size}", flush=True)
    # To an installer, 2.0+cpu satisfies ==2.0.
    force = ["--force-reinstall"] if any(replaces in installed(name) for name in TORCH) else []
    run(pip, "install", "--no-deps", "--require-hashes", *force, "-r", str(CUDA))


def install_other(pip: list[str], file: Path, *options: str, is_trial: bool = False) -> None:
    """Install from the index that the file names. After a trial, a build that cannot be imported is removed again."""
    run(pip, "install", *options, "-r", str(file), index=index_of(file), is_trial=is_trial)
    test = [sys.executable, "-c", f"import {', '.join(TORCH)}"]
    if (done := subprocess.run(test, capture_output=True, text=True, check=False)).returncode:
        if is_trial:  # a chosen build stays, because it may only lack libraries that the user can add
            remove(pip, list(TORCH))
        raise NotInstalled(f"it cannot be imported: {summary(done.stderr) or f'status {done.returncode}'}")
    if installed("torch").endswith("+cpu"):
        remove(pip, gpu_libraries())


def install_cuda12(pip: list[str]) -> None:
    """Install torch-cuda12.txt with its GPU libraries. The pins of base.txt satisfy its other needs, so they stay."""
    print("taking the build for CUDA 12: several GB with its GPU libraries, a few minutes", flush=True)
    if any(name.endswith("-cu13") for name in gpu_libraries()):
        # These have files of the same names as the new ones. They go only when the index has delivered torch.
        run(pip, "install", "--no-deps", "-r", str(CUDA12), index=index_of(CUDA12))
        remove(pip, gpu_libraries())
    install_other(pip, CUDA12)


def install_from_index(pip: list[str], index: str) -> None:
    """Install the pinned versions in whatever build the index has."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "torch.txt")  # in a file, the index also replaces pip's extra indexes
        file.write_text(f"--index-url {index}\n" + "".join(f"{name}=={pins(CUDA)[name]}\n" for name in TORCH))
        force = [] if os.environ.get("LAST_TORCH") == index else ["--force-reinstall"]
        install_other(pip, file, "--no-deps", *force)


def try_cpu(pip: list[str]) -> bool:
    """Install the CPU build, or say why not."""
    cause = ""
    try:
        if any(installed(name) != version for name, version in pins(CPU).items()):
            cause = connection_error(index_of(CPU))  # the installer still tries: it may know a proxy or a certificate
        install_other(pip, CPU, "--no-deps", is_trial=True)
    except NotInstalled as e:
        print(f"falling back to the CUDA build, because the CPU build is not available: {cause or e}", flush=True)
        return False
    return True


def install_for_gpu(pip: list[str], is_chosen: bool) -> None:
    """Install torch.txt if it was chosen or is of use, and otherwise the CPU build. First warn of an older GPU."""
    driver, present = find_driver(), installed("torch")
    problem = driver.problem() if driver else ""
    if problem and not is_chosen and present == pins(CUDA12)["torch"]:
        install_cuda12(pip)
        return
    if driver and problem:
        print(f"torch's CUDA build cannot use this GPU: {problem}; {driver.cure()}", flush=True)
    has_gpu_build = present and not present.endswith("+cpu")
    if is_chosen or (driver and not problem) or has_gpu_build or not try_cpu(pip):
        install_cuda(pip, replaces="+" if is_chosen else "+cpu")
    elif driver:
        print("took the CPU build")
    else:
        print("took the CPU build, because there is no NVIDIA driver; for a GPU, set TORCH_BUILD=cuda")


def install(choice: str, pip: list[str]) -> None:
    """Install the chosen build. Only `auto` falls back."""
    if choice not in ("auto", "cpu", "cuda", "cuda12"):
        install_from_index(pip, choice)
    elif sys.platform != "linux":  # elsewhere torch.txt has no GPU libraries
        install_cuda(pip, replaces="+")
    elif choice == "cpu":
        install_other(pip, CPU, "--no-deps")
    elif choice == "cuda12":
        install_cuda12(pip)
    else:
        install_for_gpu(pip, is_chosen=choice == "cuda")


def main(choice: str, *pip: str) -> int:
    """Install, and return the exit status."""
    if not re.fullmatch(r"auto|cpu|cuda|cuda12|.*[/:].*", choice):
        print(
            f"unknown build of torch '{choice}': TORCH_BUILD is auto, cpu, cuda or cuda12, and TORCH_INDEX a URL",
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
