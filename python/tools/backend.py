"""What pip calls to build the package from a clone or a source archive (PEP 517): it compiles the worker and
the server, and wheel.py does the rest."""

import gzip
import io
import os
import pathlib
import platform
import shutil
import subprocess
import sys
import tarfile
import tempfile
from typing import Any, Optional

import project
import wheel

HERE = project.HERE
ROOT = project.ROOT


def _system() -> str:
    """This machine, as Go and wheel.py call it."""
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    system = f"{sys.platform}_{machine}"
    if system not in wheel.TAGS:
        sys.exit(f"tributary: no worker for {system}; there is one for {', '.join(wheel.TAGS)}")
    return system


def _commit() -> str:
    """Returns the commit of the sources, or "" if it is unknown."""
    if (ROOT / "COMMIT").exists():
        return (ROOT / "COMMIT").read_text()
    if not shutil.which("git") or not (ROOT / ".git").exists():
        return ""
    return subprocess.run(["git", "describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"], cwd=ROOT, capture_output=True, text=True).stdout.strip()


def _stamp() -> str:
    """Linker flags with which --version names the release and the commit, as in the Makefile."""
    return f"-X tributary/cmd/internal/frontend/cli.release={wheel.VERSION} -X tributary/cmd/internal/frontend/cli.builtFrom={_commit()}"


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
        subprocess.run([go, "run", "./internal/tools/notices"], cwd=ROOT, input=listed.stdout, stdout=notices, check=True)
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


def _go_sources() -> set[pathlib.Path]:
    """Returns the files of this module that the programs are compiled from, on any system."""
    go = os.environ.get("GO") or shutil.which("go") or sys.exit("tributary: a source archive is made with Go, which is not installed here")
    kinds = "GoFiles", "IgnoredGoFiles", "SFiles", "HFiles", "IgnoredOtherFiles", "EmbedFiles"
    each = "".join('{{range .' + kind + '}}{{$.Dir}}/{{.}}{{"\\n"}}{{end}}' for kind in kinds)
    command = [go, "list", "-deps", "-f", "{{if and .Module .Module.Main}}" + each + "{{end}}", "./cmd/ps", "./cmd/worker", "./internal/tools/notices"]
    listed = subprocess.run(command, cwd=ROOT, env={**os.environ, "CGO_ENABLED": "0"}, stdout=subprocess.PIPE, text=True, check=True).stdout
    return {ROOT / "go.mod", ROOT / "go.sum", *(pathlib.Path(line) for line in listed.splitlines() if line and not line.endswith("_test.go"))}


def build_sdist(sdist_directory: str, config_settings: Any = None) -> str:
    own = [HERE / name for name in ("pyproject.toml", "README.md", "tools/backend.py", "tools/project.py", "tools/wheel.py")] + project.package_files()
    files = {str(path.relative_to(HERE)): path.read_bytes() for path in own}
    files.update({f"go/{path.resolve().relative_to(ROOT)}": path.read_bytes() for path in _go_sources()})
    files.update({f"go/{name}": page.read_bytes() for name, page in project.manual_files().items()})
    files.update({"go/COMMIT": _commit().encode(), "PKG-INFO": project.core_metadata(wheel.VERSION).encode()})
    top = f"tributary_ps-{wheel.VERSION}"
    os.makedirs(sdist_directory, exist_ok=True)
    with gzip.GzipFile(os.path.join(sdist_directory, f"{top}.tar.gz"), "wb", mtime=0) as packed, tarfile.open(fileobj=packed, mode="w") as archive:
        for name, data in sorted(files.items()):
            entry = tarfile.TarInfo(f"{top}/{name}")
            entry.size, entry.mtime = len(data), 315532800  # With a fixed time, equal files make equal archives.
            archive.addfile(entry, io.BytesIO(data))
    return f"{top}.tar.gz"
