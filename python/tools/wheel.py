"""Builds the wheel: `python3 python/tools/wheel.py bin/worker dist linux_amd64`.

Its metadata come from pyproject.toml. The wheel holds the programs of the worker and of the
server, which is TRIBUTARY_PS or `ps` beside the worker, so there is one for each system.
"""

import base64
import hashlib
import os
import pathlib
import re
import sys
import zipfile

import project

VERSION = re.findall(r'__version__ = "(.*)"', (project.HERE / "tributary" / "__init__.py").read_text())[0]
TAGS = {
    "linux_amd64": ["manylinux_2_17_x86_64", "manylinux2014_x86_64", "musllinux_1_1_x86_64"],
    "linux_arm64": ["manylinux_2_17_aarch64", "manylinux2014_aarch64", "musllinux_1_1_aarch64"],
    "darwin_amd64": ["macosx_12_0_x86_64"],
    "darwin_arm64": ["macosx_12_0_arm64"],
}


def metadata(system, version):
    """The text files that describe the wheel."""
    info = f"tributary_ps-{version}.dist-info"
    return {
        f"{info}/METADATA": project.core_metadata(version),
        f"{info}/entry_points.txt": project.entry_points(),
        f"{info}/WHEEL": "Wheel-Version: 1.0\nGenerator: tributary\nRoot-Is-Purelib: false\n" + "".join(f"Tag: py3-none-{t}\n" for t in TAGS[system]),
    }


def server_of(worker):
    """Returns the server's program that goes with a worker, or None."""
    if os.environ.get("TRIBUTARY_PS"):
        return pathlib.Path(os.environ["TRIBUTARY_PS"])
    beside = pathlib.Path(worker).with_name("ps")
    return beside if beside.exists() and b"tributary/cmd/ps" in beside.read_bytes() else None  # not the system's ps


def build(worker, out, system, version):
    info = f"tributary_ps-{version}.dist-info"
    files = {p.relative_to(project.HERE).as_posix(): (p.read_bytes(), 0o644) for p in project.package_files()}
    files.update({f"tributary/{name}": (page.read_bytes(), 0o644) for name, page in project.manual_files().items()})
    files["tributary/bin/worker"] = (pathlib.Path(worker).read_bytes(), 0o755)
    server = server_of(worker)
    if server:
        files["tributary/bin/tributary"] = (pathlib.Path(server).read_bytes(), 0o755)
    else:
        print(f"warning: the wheel has no server, because there is no program ps beside {worker} and TRIBUTARY_PS names none", file=sys.stderr)
    files["tributary/__init__.py"] = (files["tributary/__init__.py"][0].replace(f'"{VERSION}"'.encode(), f'"{version}"'.encode(), 1), 0o644)
    notices = pathlib.Path(worker).with_name("NOTICES")  # of the modules in the programs
    if notices.exists():
        files[f"{info}/NOTICES"] = (notices.read_bytes(), 0o644)
    files.update({name: (text.encode(), 0o644) for name, text in metadata(system, version).items()})
    record = "".join(f"{name},sha256={base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b'=').decode()},{len(data)}\n" for name, (data, _) in files.items())
    files[f"{info}/RECORD"] = (record + f"{info}/RECORD,,\n").encode(), 0o644
    path = pathlib.Path(out) / f"tributary_ps-{version}-py3-none-{'.'.join(TAGS[system])}.whl"
    path.parent.mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as z:
        for name, (data, mode) in files.items():
            entry = zipfile.ZipInfo(name, (1980, 1, 1, 0, 0, 0))  # equal files make equal wheels
            entry.external_attr, entry.compress_type = (0o100000 | mode) << 16, zipfile.ZIP_DEFLATED
            z.writestr(entry, data)
    print(f"{path} ({path.stat().st_size / 1e6:.1f} MB)")
    return path


if __name__ == "__main__":
    if len(sys.argv) not in (4, 5) or sys.argv[3] not in TAGS:
        sys.exit(f"usage: wheel.py WORKER FOLDER {'|'.join(TAGS)} [VERSION]")
    build(*sys.argv[1:4], *sys.argv[4:] or [VERSION])
