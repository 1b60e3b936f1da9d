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
# nsswitch.conf can name these modules. They use private interfaces of glibc, so those of the host may not fit.
GLIBC_MODULES = ["libnss_compat.so.2", "libnss_hesiod.so.2"]


def libraries(root: DebianRoot, program: pathlib.Path) -> dict[str, str]:
    """Returns the loader and all libraries of the program, each with its path without links."""
    folder = elf.LIBRARY_FOLDERS[elf.architecture(program)]
    return contents.with_libraries(root, [*elf.needed_by_posthouse(program), *(f"{folder}/{name}" for name in GLIBC_MODULES)])


def program_files(root: DebianRoot, program: pathlib.Path, bundled: dict[str, str], home: str) -> Layer:
    """Returns the folders bin and lib for `home`, with a program that prefers the bundled ones of libraries().

    Unlike RUNPATH, RPATH also applies to the libraries of libraries, and to those that dlopen() brings. $ORIGIN lets install.sh
    try the program in another folder, but needs /proc."""
    loader = elf.needed(program)[0]
    own_loader = ["--set-interpreter", f"{home}/lib/{os.path.basename(loader)}"] if loader in bundled else []
    with tempfile.NamedTemporaryFile() as changed:
        subprocess.run(["patchelf", *own_loader, "--force-rpath", "--set-rpath", f"$ORIGIN/../lib:{home}/lib",
                        "--output", changed.name, program], check=True)
        return {"/bin/posthouse": Entry(pathlib.Path(changed.name).read_bytes(), 0o755),
                **{f"/lib/{os.path.basename(name)}": Entry(root.outside(real), 0o755) for name, real in bundled.items()}}


def files(root: DebianRoot, program: pathlib.Path, licences: Layer) -> Layer:
    """Returns the files below the archive's folder. `licences` are those of the compiled-in code."""
    bundled = libraries(root, program)
    notices = licences | contents.notices(root, set(map(root.owner, bundled.values())))
    contents.copy(root, "/usr/share/common-licenses", notices)
    return {
        "/install.sh": Entry(TREE / "firmware/portable/install.sh", 0o755),
        **program_files(root, program, bundled, HOME),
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
