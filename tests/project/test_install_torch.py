"""make and the Dockerfile install a build of torch, with the real pip or uv and tiny wheels from a local index."""

import _ctypes
import hashlib
import importlib.util
import os
import re
import shutil
import socket
import subprocess
import threading
import venv
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from importlib import metadata
from pathlib import Path

import pytest
import yaml
from packaging.requirements import Requirement

from requirements import install_torch
from tests.support import forked_pip

ROOT = Path(__file__).parents[2]
PIP, UV, MAKE = importlib.util.find_spec("pip"), shutil.which("uv"), shutil.which("make") or "make"
CUDA = {"torch": "2.0", "torchvision": "1.0", "triton": "3.0", "nvidia-cudnn-cu13": "9.0"}
CPU = {"torch": "2.0+cpu", "torchvision": "1.0+cpu"}
CUDA12 = {"torch": "1.9+cu126", "torchvision": "0.9+cu126", "nvidia-cudnn-cu12": "8.0"}
FALLS_BACK = "falling back to the CUDA build, because the CPU build is not available: "


def publish(index: Path, name: str, version: str, source: str = "", needs: tuple[str, ...] = ()) -> str:
    """Put a wheel into the folder of an index. Returns its pin."""
    stem = f"{name.replace('-', '_')}-{version}"
    wheel, info = index / name / f"{stem}-py3-none-any.whl", f"{stem}.dist-info"
    requires = "".join(f"Requires-Dist: {need}\n" for need in needs)
    files = {
        f"{name.partition('-')[0]}.py": source,  # like the real ones, NVIDIA's packages share a file
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{requires}",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    files[f"{info}/RECORD"] = "".join(f"{file},,\n" for file in (*files, f"{info}/RECORD"))
    wheel.parent.mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(wheel, "w") as archive:
        for file, text in files.items():
            archive.writestr(file, text)
    return f"{name}=={version} --hash=sha256:{hashlib.sha256(wheel.read_bytes()).hexdigest()}\n"


class Machine:
    """A checkout and an empty venv. The user's mirror of PyPI is at `url`/pypi, and the CPU builds at `url`/cpu."""

    def __init__(self, folder: Path, url: str, uv: str) -> None:
        self.folder, self.url, self.uv = folder, url, uv
        (folder / "requirements").mkdir()
        for name in ("Makefile", "requirements/install_torch.py", "requirements/venv.sh"):
            shutil.copy(ROOT / name, folder / name)
        for name in ("pyproject.toml", "requirements/base.txt", "requirements/dev.txt"):
            (folder / name).touch()
        (folder / "requirements/torch.txt").write_text("".join(publish(folder / "pypi", *pin) for pin in CUDA.items()))
        for pin in CPU.items():
            publish(folder / "cpu", *pin)
        self.set_cpu_index(f"{url}/cpu")
        venv.create(folder / ".venv", symlinks=True)
        (self.packages,) = folder.glob(".venv/lib/*/site-packages")
        shutil.copy(forked_pip.__file__, self.packages / "pip.py")
        (folder / "libcuda.so.1").touch()  # it cannot be loaded, and hides a real one

    @contextmanager
    def serving_pip(self) -> Iterator[None]:
        (self.folder / "tools").mkdir()
        if PIP and PIP.origin:
            (self.folder / "tools/pip").symlink_to(Path(PIP.origin).parent)
        command = [self.folder / ".venv/bin/python", shutil.copy(forked_pip.__file__, self.folder / "tools")]
        env = {"HOME": str(self.folder)}
        with subprocess.Popen(command, cwd=self.folder, env=env, stdout=subprocess.PIPE) as server:
            try:
                assert server.stdout and server.stdout.readline()
                yield
            finally:
                server.kill()

    def set_cpu_index(self, url: str) -> None:
        pins = "".join(f"{name}=={version}\n" for name, version in CPU.items())
        (self.folder / "requirements/torch-cpu.txt").write_text(f"--index-url {url}\n{pins}")

    def add_driver(self) -> None:
        if not hasattr(_ctypes, "__file__"):
            pytest.skip("this Python has no shared library to stand in for the driver")
        shutil.copy(_ctypes.__file__, self.folder / "libcuda.so.1")

    def run(self, *command: str, status: int = 0, **variables: str) -> str:
        mirror = dict.fromkeys(
            ("PIP_INDEX_URL", "PIP_EXTRA_INDEX_URL", "UV_INDEX", "UV_DEFAULT_INDEX"), f"{self.url}/pypi"
        )
        env = {"PATH": os.defpath, "PIP_CONFIG_FILE": os.devnull, "UV_NO_CONFIG": "1"} | mirror | variables
        env |= dict.fromkeys(("HOME", "LD_LIBRARY_PATH"), str(self.folder))
        done = subprocess.run(command, cwd=self.folder, env=env, capture_output=True, text=True, check=False)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    def make(self, *words: str, status: int = 0) -> str:
        """Run make, which here installs nothing but torch."""
        return self.run(MAKE, "INSTALL=true", "VENV_PYTHON=unused", f"UV={self.uv}", *words, status=status)

    def build_image(self, build: str = "auto", status: int = 0) -> str:
        """Run the Dockerfile's command for torch, with this venv in the place of the image's."""
        (command,) = re.findall(r'(?s)if \[ -n "\$TORCH_REQ.*?; fi\n', (ROOT / "infra/deploy/Dockerfile").read_text())
        pip = f"{self.uv} pip" if self.uv else ".venv/bin/python -m pip"
        command = command.replace("pip --python /opt/venv", pip).replace("/opt/venv", ".venv")
        return self.run("sh", "-c", command, status=status, TORCH_BUILD=build)

    def installed(self) -> dict[str, str]:
        return {found.name: found.version for found in metadata.distributions(path=[str(self.packages)])}


@pytest.fixture(params=[""] * bool(PIP) + [UV] * bool(UV), ids=lambda uv: "uv" if uv else "pip")
def machine(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Machine]:
    if os.uname().sysname != "Linux":
        pytest.skip("only Linux has two builds")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=str(tmp_path))) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        machine = Machine(tmp_path, f"http://127.0.0.1:{server.server_port}", request.param)
        with machine.serving_pip():
            yield machine
        server.shutdown()


@pytest.fixture
def port() -> Iterator[socket.socket]:
    """It refuses connections, and after `listen` it takes them and never answers."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound


def url_of(port: socket.socket) -> str:
    return f"http://127.0.0.1:{port.getsockname()[1]}"


def test_make_takes_the_cpu_build_and_changes_it_when_asked(machine: Machine) -> None:
    assert "took the CPU build" in machine.make("install") and machine.installed() == CPU
    machine.make("install-cuda")
    assert machine.installed() == CUDA
    machine.make("install", f"TORCH_INDEX={machine.url}/cpu")
    assert machine.installed() == CPU
    shutil.rmtree(machine.folder / "cpu")  # an update of the clone does not need that index again
    assert "[2/3]" in machine.make("--always-make", "install") and machine.installed() == CPU


def test_make_falls_back_if_the_index_refuses_and_then_keeps_that_build(machine: Machine, port: socket.socket) -> None:
    machine.set_cpu_index(url_of(port))
    assert re.search(f"{FALLS_BACK}{url_of(port)}: .*refused\n", machine.make("install"))
    assert machine.installed() == CUDA
    machine.set_cpu_index(f"{machine.url}/cpu")
    assert "[2/3]" in machine.make("--always-make", "install") and machine.installed() == CUDA


def test_an_image_takes_the_cpu_build_and_a_driver_gets_the_cuda_build(machine: Machine) -> None:
    machine.build_image()
    assert machine.installed() == CPU
    machine.add_driver()
    machine.build_image()
    assert machine.installed() == CUDA


def test_a_missing_version_fails_if_it_was_chosen_and_otherwise_falls_back(machine: Machine) -> None:
    shutil.rmtree(machine.folder / "cpu/torchvision")
    assert "torch was not installed" in machine.build_image("cpu", status=2) and machine.installed() == {}
    assert re.search(f"{FALLS_BACK}.*torchvision", machine.build_image()) and machine.installed() == CUDA


def test_a_build_that_cannot_be_imported_stays_only_if_it_was_chosen(machine: Machine) -> None:
    publish(machine.folder / "cpu", "torch", CPU["torch"], "import unpinned")
    said = machine.make("install-cpu", status=2)
    assert "cannot be imported: ModuleNotFoundError: No module named 'unpinned'" in said
    assert machine.installed() == CPU and not (machine.folder / ".venv/.installed").exists()
    assert "cannot be imported" in machine.make("install") and machine.installed() == CUDA


def test_the_build_for_cuda_12_replaces_the_gpu_libraries_and_stays(machine: Machine) -> None:
    index, pins = machine.folder / "cu126", "".join(f"{name}=={CUDA12[name]}\n" for name in install_torch.TORCH)
    (machine.folder / "requirements/torch-cuda12.txt").write_text(f"--index-url {machine.url}/cu126\n{pins}")
    publish(machine.folder / "pypi", "sympy", "1.0")
    shutil.unpack_archive(next(machine.folder.glob("pypi/sympy/*")), machine.packages, "zip")
    base = machine.installed()
    machine.make("install-cuda")
    machine.make("install", "TORCH_BUILD=cuda12", status=2)  # the index is empty
    assert machine.installed() == base | CUDA

    for pin in (CUDA12 | {"sympy": "2.0"}).items():
        publish(index, *pin)
    publish(index, "torch", CUDA12["torch"], "import nvidia", needs=("nvidia-cudnn-cu12==8.0", "sympy"))
    machine.make("install", "TORCH_BUILD=cuda12")
    shutil.rmtree(index)
    assert "[2/3]" in machine.make("--always-make", "setup") and machine.installed() == base | CUDA12
    machine.make("install-cuda")
    assert machine.installed() == base | CUDA and (machine.packages / "nvidia.py").exists()


def test_an_unknown_build_is_refused(machine: Machine) -> None:
    said = machine.build_image("gpu", status=2)
    assert "unknown build of torch 'gpu': TORCH_BUILD is auto, cpu, cuda or cuda12" in said


def test_the_image_gets_the_pins_of_every_build() -> None:
    (copied,) = re.findall("COPY requirements/install_torch.py .*", (ROOT / "infra/deploy/Dockerfile").read_text())
    assert all(file.name in copied for file in ROOT.glob("requirements/torch*.txt"))


def test_an_index_that_never_answers_is_given_up(port: socket.socket, monkeypatch: pytest.MonkeyPatch) -> None:
    port.listen()
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    monkeypatch.setattr(install_torch, "ANSWER_S", 0.05)
    with pytest.raises(install_torch.NotInstalled, match="did not answer"):
        install_torch.connection_error(url_of(port))


def test_both_builds_have_the_same_versions() -> None:
    cuda = install_torch.pins(install_torch.CUDA)
    assert install_torch.pins(install_torch.CPU) == {name: f"{cuda[name]}+cpu" for name in install_torch.TORCH}


def test_base_has_all_that_torch_needs_but_the_gpu_libraries() -> None:
    needs = [Requirement(line) for name in install_torch.TORCH for line in metadata.requires(name) or ()]
    names = {need.name for need in needs if not need.marker or need.marker.evaluate({"extra": ""})}
    base, cuda = install_torch.pins(ROOT / "requirements/base.txt"), install_torch.pins(install_torch.CUDA)
    assert names - set(cuda) - set(install_torch.gpu_libraries()) <= set(base)
    assert all(re.match("torch|triton|nvidia-|cuda-", name) for name in cuda)


@pytest.mark.parametrize("file", sorted(ROOT.glob("compose*.yaml")), ids=lambda file: file.name)
def test_only_services_with_a_gpu_build_the_cuda_image_and_it_has_its_own_tag(file: Path) -> None:
    for service in yaml.safe_load(file.read_text())["services"].values():
        if service.get("deploy", {}).get("resources", {}).get("reservations", {}).get("devices"):
            assert service["build"]["args"]["TORCH_BUILD"] == "${GPU_TORCH_BUILD:-cuda}"
            assert service["image"] == "${GPU_IMAGE:-${QUORATE_IMAGE:-quorate:local}-cuda}"
        elif "build" in service:
            assert service["build"]["args"]["TORCH_BUILD"] == "${TORCH_BUILD:-auto}"
