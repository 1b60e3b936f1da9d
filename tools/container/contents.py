"""The files and the process of the container image: posthouse, etcd, their libraries and licences, and no other program."""
import pathlib

import elf
from debian_root import DebianRoot, fields
from oci import Entry, Layer

USER = 1883
VOLUME = "/var/lib/posthouse"
PROGRAM = "/usr/bin/posthouse"
ETCD = "/usr/bin/etcd"

PROCESS: dict[str, object] = {
    "User": f"{USER}:{USER}",  # numbers, because Kubernetes cannot check a name for runAsNonRoot
    "Entrypoint": [PROGRAM],
    "Cmd": ["run"],
    "Env": ["PATH=/usr/bin", f"POSTHOUSE_VOLUME={VOLUME}"],
    "WorkingDir": VOLUME,
    "Volumes": {VOLUME: {}},
    "ExposedPorts": {"8883/tcp": {}, "18083/tcp": {}},
    "StopSignal": "SIGTERM",
}

# Files and folders besides programs, with their packages.
DATA = {
    "/etc/ssl/certs/ca-certificates.crt": "ca-certificates",
    "/usr/share/zoneinfo": "tzdata",
    "/usr/share/common-licenses": "base-files",  # the copyright files refer to them
    "/etc/os-release": "base-files",
}
OWN_FILES = {
    "/etc/passwd": Entry(f"root:x:0:0::/:/nonexistent\nposthouse:x:{USER}:{USER}::{VOLUME}:/nonexistent\n".encode()),
    "/etc/group": Entry(f"root:x:0:\nposthouse:x:{USER}:\n".encode()),
    "/etc/nsswitch.conf": Entry(b"passwd: files\ngroup: files\nhosts: files dns\n"),
    "/tmp": Entry(mode=0o1777),
    VOLUME: Entry(mode=0o750, user=USER),  # a new volume gets this owner
}


def copy(root: DebianRoot, path: str, to: Layer, mode: int = 0o644) -> str:
    """Adds a file or a folder, and the links that lead to it. Returns its path without links."""
    real, links = root.resolve(path)
    to.update({link: Entry(link=target) for link, target in links.items()})
    source = root.outside(real)
    for file in [source, *source.rglob("*")]:
        name = f"/{file.relative_to(root.folder)}"
        if file.is_symlink():
            to[name] = Entry(link=str(file.readlink()))
        elif file.is_file():
            to[name] = Entry(file, mode)
    return real


def with_libraries(root: DebianRoot, paths: list[str]) -> dict[str, str]:
    """Returns these files and all that they load, each with its path without links."""
    waiting = list(paths)
    found: dict[str, str] = {}
    while waiting:
        if (path := waiting.pop()) not in found:
            found[path] = root.resolve(path)[0]
            waiting += elf.needed(root.outside(found[path]))
    return found


def notices(root: DebianRoot, used: set[str]) -> Layer:
    """Returns the licences and the list of these packages."""
    names = (fields(root.stanzas[package])["Package"] for package in used)
    layer = {f"/usr/share/doc/{name}/copyright": Entry(root.copyright(name)) for name in names}
    # Scanners for vulnerabilities read this file. It also names the source packages.
    layer["/var/lib/dpkg/status"] = Entry("".join(f"{root.stanzas[package]}\n\n" for package in sorted(used)).encode())
    return layer


def system(root: DebianRoot, posthouse: pathlib.Path) -> Layer:
    """Returns all files but the program."""
    layer = dict(OWN_FILES)
    used = {package for package in root.stanzas if package.partition(":")[0] in DATA.values()}
    for path in DATA:
        copy(root, path, layer)
    for path in with_libraries(root, [ETCD, *elf.needed_by_posthouse(posthouse)]):
        used.add(root.owner(copy(root, path, layer, 0o755)))
    return layer | notices(root, used)


def program(posthouse: pathlib.Path) -> Layer:
    return {PROGRAM: Entry(posthouse, 0o755)}
