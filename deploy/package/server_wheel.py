#!/usr/bin/env python3
"""Packs the two static programs as the wheel snipdb-server, in which snipdb.local() finds them.

    server_wheel.py VERSION GOARCH PROGRAMS_DIRECTORY OUTPUT_DIRECTORY

It only reads the programs, so they may be for another architecture than this machine's.
"""

import base64
import hashlib
import sys
import zipfile
from pathlib import Path

MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
PLATFORMS = ("manylinux_2_17", "manylinux2014", "musllinux_1_1")  # static programs need no particular C library
PROGRAMS = ("snipdb", "snipctl")

MODULE = '''"""The programs snipdb and snipctl, which are next to this file."""

import os
import sys
from pathlib import Path


def snipdb() -> None:
    os.execv(Path(__file__).with_name("snipdb"), ["snipdb", *sys.argv[1:]])


def snipctl() -> None:
    os.execv(Path(__file__).with_name("snipctl"), ["snipctl", *sys.argv[1:]])
'''

METADATA = """Metadata-Version: 2.4
Name: snipdb-server
Version: {version}
Summary: Server and command-line client of snipdb, a replicated database for the memory of AI agents
Project-URL: Source, https://github.com/snipdb/snipdb
License-Expression: Apache-2.0
License-File: LICENSE
Requires-Python: >=3.10
"""


def main(version: str, arch: str, programs: str, out: str) -> None:
    if arch not in MACHINES:
        sys.exit(f"there is no wheel for {arch}, only for {' and '.join(MACHINES)}")
    platforms = [f"{platform}_{MACHINES[arch]}" for platform in PLATFORMS]
    info = f"snipdb_server-{version}.dist-info"
    tags = "".join(f"Tag: py3-none-{platform}\n" for platform in platforms)
    scripts = "".join(f"{name} = snipdb_server:{name}\n" for name in PROGRAMS)
    files = {
        "snipdb_server/__init__.py": MODULE.encode(),
        **{f"snipdb_server/{name}": Path(programs, name).read_bytes() for name in PROGRAMS},
        f"{info}/METADATA": METADATA.format(version=version).encode(),
        f"{info}/WHEEL": f"Wheel-Version: 1.0\nGenerator: snipdb\nRoot-Is-Purelib: false\n{tags}".encode(),
        f"{info}/entry_points.txt": f"[console_scripts]\n{scripts}".encode(),
        f"{info}/licenses/LICENSE": (Path(__file__).resolve().parents[2] / "LICENSE").read_bytes(),
    }
    record = "".join(f"{name},sha256={digest(data)},{len(data)}\n" for name, data in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()

    with zipfile.ZipFile(Path(out, f"snipdb_server-{version}-py3-none-{'.'.join(platforms)}.whl"), "w") as wheel:
        for name, data in files.items():
            entry = zipfile.ZipInfo(name)  # with a fixed time
            entry.external_attr = (0o100755 if Path(name).name in PROGRAMS else 0o100644) << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)


def digest(data: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()


if __name__ == "__main__":
    main(*sys.argv[1:])
