"""What pip calls to build the package from a clone (PEP 517): it compiles the worker and
the server, and wheel.py does the rest."""

import os
import pathlib
import platform
import shutil
import subprocess
import sys
import tempfile
from typing import Any, Optional

import wheel

ROOT = pathlib.Path(__file__).resolve().parents[1]


def _system() -> str:
    """This machine, as Go and wheel.py call it."""
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    system = f"{sys.platform}_{machine}"
    if system not in wheel.TAGS:
        sys.exit(f"tributary: no worker for {system}; there is one for {', '.join(wheel.TAGS)}")
    return system


def _stamp() -> str:
    """Linker flags with which --version names the release and the commit, as in the Makefile."""
    commit = ""
    if shutil.which("git") and (ROOT / ".git").exists():
        commit = subprocess.run(["git", "describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"], cwd=ROOT, capture_output=True, text=True).stdout.strip()
    return f"-X tributary/cmd/internal/cli.release={wheel.VERSION} -X tributary/cmd/internal/cli.builtFrom={commit}"


def _worker(folder: str) -> str:
    """The worker's program: that of TRIBUTARY_WORKER, or a new one with the server's beside it."""
    given, go = os.environ.get("TRIBUTARY_WORKER"), os.environ.get("GO") or shutil.which("go")
    if given and (wheel.server_of(given) or not go or not (ROOT / "cmd").exists()):
        return given
    if not go:
        sys.exit("tributary: the worker is written in Go, which is not installed here: install it (https://go.dev/dl), "
                 "set TRIBUTARY_WORKER and TRIBUTARY_PS to a worker and a server that were compiled elsewhere, or install a wheel from `make wheel`")
    if not (ROOT / "cmd" / "worker").exists():
        sys.exit(f"tributary: {ROOT} has no cmd/worker: build from a whole clone, with pip 21.3 or later")
    out, programs = os.path.join(folder, "worker"), ["./cmd/ps", "./cmd/worker"]
    if subprocess.run([go, "build", "-trimpath", f"-ldflags=-s -w {_stamp()}", "-o", folder, *programs], cwd=ROOT, env={**os.environ, "CGO_ENABLED": "0"}).returncode:
        sys.exit("tributary: Go cannot compile the server and the worker: see above")
    if given:
        shutil.copyfile(given, out)
    listed = subprocess.run([go, "list", "-deps", "-json=Dir,Standard,Module", *programs], cwd=ROOT, env={**os.environ, "CGO_ENABLED": "0"}, stdout=subprocess.PIPE, check=True)
    with open(os.path.join(folder, "NOTICES"), "wb") as notices:
        subprocess.run([go, "run", "./internal/notices"], cwd=ROOT, input=listed.stdout, stdout=notices, check=True)
    return out


def build_wheel(wheel_directory: str, config_settings: Any = None, metadata_directory: Optional[str] = None) -> str:
    with tempfile.TemporaryDirectory() as folder:
        return wheel.build(_worker(folder), wheel_directory, _system(), wheel.VERSION).name


def prepare_metadata_for_build_wheel(metadata_directory: str, config_settings: Any = None) -> str:
    for name, text in wheel.metadata(_system(), wheel.VERSION).items():
        path = pathlib.Path(metadata_directory) / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
    return path.parent.name


def build_sdist(sdist_directory: str, config_settings: Any = None) -> str:
    sys.exit("tributary: the package is built from a whole clone of the repository, and has no source archive of its own")
