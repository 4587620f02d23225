"""Makes Python on Linux behave as on a Mac with an Arm processor, and also every Python that it starts.

    PYTHONPATH=$PWD/tests/support/simulated_mac make test

It imitates the known differences below. Libraries in C still see Linux, and so do tools such as `sed`.
"""

import _posixsubprocess
import builtins
import contextlib
import errno
import functools
import importlib
import io
import os
import platform
import resource
import socket
import subprocess
import sys
import types
import unicodedata
from collections.abc import Callable
from typing import Any

HERE = os.path.dirname(os.path.abspath(__file__))
PATH_MAX, SOCKET_PATH_MAX, OPEN_FILES = 1024, 104, 256
ABSENT = ("/proc/", "/sys/", "/dev/shm/", "/dev/full/")
STILL_THERE = ("/dev/shm/pym-", "/dev/shm/quorate-")
"""The files of `multiprocessing`, and of a pytest that runs without the imitation. Both know that this is Linux."""
WITH_ONE_PATH = ("stat", "lstat", "access", "open", "mkdir", "rmdir", "unlink", "remove", "scandir", "listdir", "chmod")
_access, _listdir = os.access, os.listdir


def wrap(module: Any, name: str, wrapper: Callable[..., Any]) -> None:
    """Replace a function. The wrapper gets the real one as its first argument."""
    real = getattr(module, name)
    wrapped = functools.update_wrapper(functools.partial(wrapper, real), real)
    setattr(module, name, wrapped)
    for functions in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks, os.supports_effective_ids):
        if real in functions:
            functions.add(wrapped)


@functools.cache
def folded(name: str) -> str:
    return unicodedata.normalize("NFD", name).casefold()


def stored_spelling(path: str) -> str:
    """APFS finds a name whatever its case and its Unicode form."""
    folder, name = os.path.split(path)
    if not name or _access(path, os.F_OK):
        return path
    folder = stored_spelling(folder)
    with contextlib.suppress(OSError):
        names = _listdir(folder or ".")
        name = dict(zip(map(folded, names), names, strict=True)).get(folded(name), name)
    return os.path.join(folder, name)


def on_apfs(given: Any) -> Any:
    """The path that a Mac would use. Raises OSError if it would refuse it."""
    if not isinstance(given, str | bytes | os.PathLike) or "\0" in (path := os.fsdecode(given)):
        return given
    if len(os.fsencode(path)) >= PATH_MAX:
        raise OSError(errno.ENAMETOOLONG, os.strerror(errno.ENAMETOOLONG), path)
    if os.fsencode(path).decode(errors="replace") != path:
        raise OSError(errno.EILSEQ, "Illegal byte sequence", path)
    is_absent = f"{path}/".startswith(ABSENT) and not path.startswith(STILL_THERE)
    found = f"/absent{path}" if is_absent else stored_spelling(path)
    return given if found == path else found


def with_paths(places: tuple[int, ...]) -> Callable[..., Any]:
    """A wrapper for a function that takes paths at these places."""

    def call(real: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        if options.get("dir_fd") is None:
            arguments = tuple(on_apfs(value) if place in places else value for place, value in enumerate(arguments))
        return real(*arguments, **options)

    return call


def imitate_files() -> None:
    for module, name in ((builtins, "open"), (io, "open"), *((os, name) for name in WITH_ONE_PATH)):
        wrap(module, name, with_paths((0,)))
    for name in ("rename", "replace", "link"):
        wrap(os, name, with_paths((0, 1)))
    wrap(os, "symlink", with_paths((1,)))


def imitate_temporary_folder() -> None:
    """It is as long as /var/folders/../T, and also lies behind a link."""
    link = f"/tmp/simulated-mac-{os.getuid()}-".ljust(48, "x")
    os.makedirs(f"{link}-private", exist_ok=True)
    with contextlib.suppress(FileExistsError):
        os.symlink(f"{link}-private", link)
    os.environ.setdefault("TMPDIR", link)


def set_limit(real: Callable[..., None], kind: int, limits: tuple[int, int]) -> None:
    if kind in (resource.RLIMIT_AS, resource.RLIMIT_DATA) and 0 <= limits[0] < 2**38:
        raise ValueError("current limit exceeds maximum limit")
    real(kind, limits)


def usage_in_bytes(real: Callable[[int], Any], who: int) -> resource.struct_rusage:
    user, system, peak_kib, *rest = real(who)
    return resource.struct_rusage((user, system, 1024 * peak_kib, *rest))


def bind(self: socket.socket, address: Any, real: Callable[..., None] = socket.socket.bind) -> None:
    if self.family == socket.AF_UNIX and len(os.fsencode(address)) >= SOCKET_PATH_MAX:
        raise OSError("AF_UNIX path too long")
    if self.family == socket.AF_INET and address[0].startswith("127.") and address[0] != "127.0.0.1":
        raise OSError(errno.EADDRNOTAVAIL, "Can't assign requested address")
    real(self, address)


class Darwin(types.ModuleType):
    """The module `sys`. Other libraries must still see Linux, or they would look for Apple's."""

    @property
    def platform(self) -> str:
        real, caller = str(vars(self)["platform"]), os.path.realpath(sys._getframe(1).f_code.co_filename)
        is_ours = caller.startswith(os.path.realpath(f"{HERE}/../../..")) and "site-packages" not in caller
        return "darwin" if is_ours and caller.endswith(".py") and real == "linux" else real

    @platform.setter
    def platform(self, name: str) -> None:
        vars(self)["platform"] = name

    def __reduce__(self) -> tuple[Any, ...]:
        return importlib.import_module, ("sys",)  # the library `datasets` pickles modules


def imitate_system() -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    wrap(resource, "setrlimit", set_limit)
    wrap(resource, "getrusage", usage_in_bytes)
    wrap(platform, "libc_ver", lambda *_: ("", ""))
    socket.socket.bind = bind  # type: ignore[method-assign]
    sys.__class__ = Darwin
    for name in ("sched_getaffinity", "sched_setaffinity", "fdatasync", "posix_fadvise", "posix_fallocate", "pipe2"):
        delattr(os, name)
    vars(os)["process_cpu_count"] = os.cpu_count
    os.environ["ATEN_CPU_CAPABILITY"] = "default"  # no AVX: no int8, and other rounding


def spare_psutil() -> None:
    """It works on a Mac, but here it needs /proc."""
    with contextlib.suppress(ImportError):  # a Python of another environment
        importlib.import_module("psutil").PROCFS_PATH = "//proc"  # type: ignore[attr-defined]


def start_child(real: Callable[..., int], *arguments: Any) -> int:
    given = os.environb if arguments[5] is None else (line.split(b"=", 1) for line in arguments[5])
    variables = dict(given)
    variables[b"PYTHONPATH"] = b":".join(filter(None, (os.fsencode(HERE), variables.get(b"PYTHONPATH"))))
    return real(*arguments[:5], [b"=".join(pair) for pair in variables.items()], *arguments[6:])


def replace_process(real: Callable[..., None], program: str, words: list[str], env: dict[str, str]) -> None:
    real(program, words, {**env, "PYTHONPATH": ":".join(filter(None, (HERE, env.get("PYTHONPATH"))))})


def reach_children() -> None:
    """Tests set and compare PYTHONPATH, so this folder is in it only while a process starts."""
    folders = os.environ.pop("PYTHONPATH", "").split(":")
    if others := [folder for folder in folders if os.path.abspath(folder) != HERE]:
        os.environ["PYTHONPATH"] = ":".join(others)
    wrap(_posixsubprocess, "fork_exec", start_child)
    wrap(os, "execve", replace_process)
    vars(subprocess).update(_fork_exec=_posixsubprocess.fork_exec, _USE_POSIX_SPAWN=False)


if __name__ == "sitecustomize" and sys.platform == "linux":
    spare_psutil()
    imitate_temporary_folder()
    imitate_files()
    imitate_system()
    reach_children()
