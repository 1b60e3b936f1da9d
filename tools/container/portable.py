"""The portable archive: posthouse with the libraries of the container image, its units and an install script.

A static glibc could not use the host's modules for users and host names, so the archive carries glibc and its loader as files.
The program names both in its ELF header. A wrapper with LD_LIBRARY_PATH would also give these libraries to the host's systemctl,
and one that starts the loader would break /proc/self/exe, through which posthouse starts itself.
"""
import gzip
import os
import pathlib
import subprocess
import tempfile

import contents
import elf
import oci
from debian_root import DebianRoot
from oci import Entry, Layer

TREE = pathlib.Path(__file__).resolve().parents[2]
HOME = "/opt/posthouse"  # as in install.sh
SYSTEM_FOLDERS = {"systemd": "usr/lib/systemd/system", "sysusers.d": "usr/lib/sysusers.d", "tmpfiles.d": "usr/lib/tmpfiles.d",
                  "sysctl.d": "usr/lib/sysctl.d", "dbus": "usr/share/dbus-1/system.d"}
ONLY_FOR_IMAGE = "\nConditionPathExists=/usr/lib/posthouse/appliance\n"  # as in firmware/CMakeLists.txt


def relocated(program: pathlib.Path) -> bytes:
    """Returns the program with the archive's loader and libraries. Unlike RUNPATH, RPATH also applies to their libraries,
    and to those that dlopen() brings. $ORIGIN lets install.sh try the program in another folder, but needs /proc."""
    loader = os.path.basename(elf.needed(program)[0])
    with tempfile.NamedTemporaryFile() as changed:
        subprocess.run(["patchelf", "--set-interpreter", f"{HOME}/lib/{loader}", "--force-rpath", "--set-rpath",
                        f"$ORIGIN/../lib:{HOME}/lib", "--output", changed.name, program], check=True)
        return pathlib.Path(changed.name).read_bytes()


def files(root: DebianRoot, program: pathlib.Path, licences: Layer) -> Layer:
    """Returns the files below the archive's folder. `licences` are those of the compiled-in code."""
    libraries = contents.with_libraries(root, elf.needed_by_posthouse(program))
    notices = licences | contents.notices(root, set(map(root.owner, libraries.values())))
    contents.copy(root, "/usr/share/common-licenses", notices)
    return {
        "/install.sh": Entry(TREE / "firmware/portable/install.sh", 0o755),
        "/bin/posthouse": Entry(relocated(program), 0o755),
        **{f"/lib/{os.path.basename(name)}": Entry(root.outside(real), 0o755) for name, real in libraries.items()},
        **{f"/system/{target}/{file.name}": Entry(file) for source, target in SYSTEM_FOLDERS.items()
           for file in (TREE / "firmware" / source).iterdir() if ONLY_FOR_IMAGE not in file.read_text()},
        **{f"/share/{file.name}": Entry(file) for file in TREE.glob("config/*.toml")},
        **{path.removeprefix("/usr"): entry for path, entry in notices.items()},
    }


def write(layer: Layer, output: pathlib.Path, name: str, epoch: int, compression: int = 9) -> pathlib.Path:
    """Writes NAME.tar.gz, which has the files in the folder NAME, and returns its path."""
    output.mkdir(parents=True, exist_ok=True)
    archive = output / f"{name}.tar.gz"
    packed = oci.tar({f"/{name}{path}": entry for path, entry in layer.items()}, epoch)
    archive.write_bytes(gzip.compress(packed, compression, mtime=0))
    return archive
