"""The build backend (PEP 517) with which pip installs client and server from source. It runs `make wheel`."""

import platform
import shutil
import subprocess
import sys
from pathlib import Path

if sys.version_info < (3, 15):  # pip runs this backend before it can know what the package requires
    sys.exit("snipdb needs Python 3.15 or newer")

import wheels

WITHOUT_BUILDING = """
Without building the server here, you can:
  - on Linux, install the wheel that `make wheel` has built on another machine;
  - on any system, install the client alone, and connect it to a server or container. In a clone:
      pip install ./httpapi/clients/python
See deploy/manual/INSTALL.md in the clone."""


class UnsupportedOperation(Exception):
    """PEP 517's error for a backend that makes no source distribution."""


def prepare_metadata_for_build_wheel(metadata_directory, config_settings=None):
    """Let pip resolve the dependencies before the compilation, which takes minutes."""
    release = run("bash", "deploy/package/build.sh", "release", set_up(), stdout=subprocess.PIPE).strip()
    info = Path(metadata_directory, f"snipdb-{wheels.full_version(release)}.dist-info")
    info.mkdir()
    (info / "METADATA").write_text(wheels.metadata("snipdb", release), "utf-8")
    return info.name


def build_wheel(wheel_directory, config_settings=None, metadata_directory=None):
    run("make", "wheel", f"VERSION={set_up()}", f"PYTHON={sys.executable}")
    [wheel] = (wheels.ROOT / "bin/wheel").glob("*.whl")
    shutil.copy(wheel, wheel_directory)
    return wheel.name


def build_sdist(sdist_directory, config_settings=None):
    raise UnsupportedOperation("snipdb has no source distribution; build the wheel from a clone")


def set_up():
    """Make sure that this machine can build the server, and return the version of the source."""
    if sys.platform != "linux" or platform.machine() not in wheels.MACHINES.values():
        fail(f"the server runs on Linux with x86_64 or aarch64, and this is {sys.platform} with {platform.machine()}.")
    if not (wheels.ROOT / "go.mod").exists():
        fail("this folder was copied out of the repository, as pip before 21.3 does. Upgrade pip.")
    run("bash", "deploy/setup.sh", "unattended")
    return run("make", "--silent", "--no-print-directory", "version", stdout=subprocess.PIPE).strip()


def run(*command, stdout=None):
    try:
        return subprocess.run(command, cwd=wheels.ROOT, stdout=stdout, text=True, check=True).stdout
    except FileNotFoundError:
        fail(f"{command[0]} is not installed.")
    except subprocess.CalledProcessError:
        fail(f"`{' '.join(command[:2])}` failed; the lines above say why.")


def fail(reason):
    sys.exit(f"\nsnipdb's server can't be built: {reason}\n{WITHOUT_BUILDING}")  # without a traceback
