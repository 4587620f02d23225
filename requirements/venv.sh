#!/bin/bash
# Chooses the Python of the Makefile's venv. It downloads nothing, and must run on a Mac's bash 3.2.
#
#   venv.sh find               print the first Python for which the pins have wheels
#   venv.sh fits               succeed if the venv can stay as it is
#   venv.sh prepare PYTHON...  unless it can stay, clear it for that Python; or say what to do, and exit with 2
#
# Variables: VENV, UV and ANY_PYTHON as in the Makefile, and ASKED, the Python that make's command line names.
# A venv remembers ANY_PYTHON. A conda environment is never cleared, nor is a venv elsewhere with the user's own packages.

NAMES="python3 python3.14 python"
GET_PYTHON="install Python 3.14 (uv python install 3.14, brew install python@3.14, or from python.org) \
and run make again, or name one with make PYTHON=/path/to/python"

# Exits with the reason why the pins cannot be installed. Even Python 2 must be able to run it.
CHECK='
import os, platform, sys, sysconfig

def before(version, oldest):
    return version and tuple(map(int, version.split(".")[:2])) < oldest

cure = os.environ["GET_PYTHON"]
macos, (libc, libc_version) = platform.mac_ver()[0], platform.libc_ver()
if sys.version_info[:2] != (3, 14):  # dm-tree and onnxruntime have no wheels for 3.15
    sys.exit("it is Python %d.%d, and the pinned libraries need 3.14; " % sys.version_info[:2] + cure)
if sysconfig.get_config_var("Py_GIL_DISABLED"):
    sys.exit("it is free-threaded, and some pinned libraries have no wheels for that; " + cure)
if macos and platform.machine() != "arm64":
    sys.exit("torch has no build for Intel Macs; use docker compose up, or on Apple silicon a Python for arm64")
if before(macos, (14,)):
    sys.exit("torch needs macOS 14, and this is %s; update macOS, or use docker compose up" % macos)
if libc == "glibc" and before(libc_version, (2, 28)):
    sys.exit("torch needs glibc 2.28, and this is %s; use a newer Linux, or docker compose up" % libc_version)
'

# The next five functions take the command of a Python.
version() { "$@" -c 'import sys; print("%d.%d" % sys.version_info[:2])' 2>/dev/null; }

identity() { "$@" -c 'import os, sys; print(os.path.realpath(sys.base_prefix), sys.version_info[:2])' 2>/dev/null; }

has_wheels() { [ -n "$ANY_PYTHON" ] || GET_PYTHON=$GET_PYTHON "$@" -c "$CHECK" 2>&1; }

gets_installer() { [ -n "$UV" ] || "$@" -c 'import ensurepip, venv' 2>/dev/null; }

problem() { # print why it cannot make the venv, if it cannot
  if [ -z "$(version "$@")" ]; then
    echo "it does not start; $GET_PYTHON"
  elif ! why=$(has_wheels "$@"); then
    echo "$why"
  elif ! gets_installer "$@"; then
    echo "it lacks venv or ensurepip; run sudo apt install python$(version "$@")-venv, or install uv"
  fi
}

candidates() {
  printf '%s\n' $NAMES
  # uv's own Pythons need not be on the PATH.
  [ -z "$UV" ] || $UV python find --system --no-project --no-python-downloads 3.14 2>/dev/null
}

is_usable() { [ -z "$(problem "$1")" ]; }

find_python() { # if none is usable, print the one whose problem is the easiest to cure
  for wanted in is_usable has_wheels version; do
    while read -r python; do
      if $wanted "$python" >/dev/null </dev/null; then
        printf '%q\n' "$python"
        return
      fi
    done <<<"$(candidates)"
  done
  echo python3
}

fits() {
  local python=$VENV/bin/python version
  version=$(version "$python") || return 1
  [ -e "$VENV/.any-python" ] || has_wheels "$python" >/dev/null || return 1
  # After an upgrade of the system, the link can lead to a Python that does not see the venv's libraries.
  [ -d "$VENV/lib/python$version" ] || [ -d "$VENV/lib/python${version}t" ] || return 1
  [ -z "$ASKED" ] || [ "$(identity "$python")" = "$(eval "identity $ASKED")" ]
}

has_installer() { gets_installer "$VENV/bin/python" || "$VENV/bin/python" -c 'import pip' 2>/dev/null; }

is_ours() { # the checkout's own .venv, or a venv with no package but those that make has installed
  [ -f "$VENV/pyvenv.cfg" ] || return 1
  if [ "$VENV" -ef .venv ] && [ ! -L .venv ]; then return 0; fi
  for info in "$VENV"/lib/python*/site-packages/*-info; do
    name=${info##*/}
    name=${name%%-*}
    case $name in '*' | pip | setuptools | quorate_clip) continue ;; esac
    [ -f "$VENV/.torch-build" ] && grep -qi "^${name//_/.}==" requirements/*.txt || return 1
  done
}

refuse() {
  echo "$*" >&2
  exit 2
}

prepare() {
  if fits && has_installer; then return; fi
  why=$(problem "$@")
  [ -z "$why" ] || refuse "cannot install Quorate with $*: $why"
  [ -e "$VENV/pyvenv.cfg" ] || [ -e "$VENV/bin/python" ] || return 0
  is_ours || refuse "$VENV needs another Python, but it is not Quorate's own venv; name a new folder with make VENV=FOLDER"
  echo "rebuilding $VENV with Python $(version "$@")"
  # The servers, the choice of torch and all other files stay.
  rm -rf "$VENV"/{.installed,.ready,.any-python} "$VENV"/bin/python{,3,3.*} "$VENV"/lib/python3.*
}

case $1 in
  find) find_python ;;
  fits) fits ;;
  prepare) shift && prepare "$@" ;;
esac
