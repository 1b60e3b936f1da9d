"""The packages of Debian 13 from which the container image takes its files, and the licences of compiled-in code."""
import contextlib
import pathlib
import re
import subprocess
import tarfile
from collections.abc import Iterator

import contents
import kafka_library
import roots
from debian_root import DebianRoot, fields
from oci import Entry, Layer

LIBRARIES = """libcrypt1 libdeflate0 libfmt10 libidn12 libleveldb1d liblz4-1 libmbedtls21 libre2-11 libsnappy1v5 libspdlog1.15
libssl3t64 libstdc++6 libsystemd0 libtomlplusplus3t64 libyaml-0-2 libzstd1 zlib1g""".split()
# Libraries whose code is in the program: those that are only headers, and those of the dashboard.
HEADERS = ["libboost1.83-dev", "libcli11-dev", "libprotozero-dev"]
MODULES = ["preact", "uplot", "vite"]


@contextlib.contextmanager
def fresh_root(architecture: str) -> Iterator[DebianRoot]:
    """Installs the packages anew for each image, so that it has Debian's security updates. Runs no ARM64 program."""
    name, debian = f"container-{architecture}", roots.DEBIAN[architecture]
    wanted = ["ca-certificates", "tzdata", *(f"{package}:{debian}" for package in ["etcd-server", *LIBRARIES])]
    with roots.locked(name):
        (roots.CACHE / f"{name}.packages").unlink(missing_ok=True)
        folder = roots.make_alone(name, sorted({roots.DEBIAN[roots.NATIVE], debian}), wanted)
        kafka_library.install(folder, architecture)
        root = DebianRoot(folder)
        kafka_library.require_repaired({found["Package"]: found["Version"] for found in map(fields, root.stanzas.values())})
        yield root


def packages_in_etcd(root: DebianRoot) -> list[str]:
    """Returns a binary package of each source package that is linked into etcd."""
    etcd = fields(root.stanzas[root.owner(contents.ETCD)])
    sources = set(re.findall(r"([^\s,]+) \(", f"{etcd.get('Built-Using', '')}, {etcd.get('Static-Built-Using', '')}"))
    roots.run_in(root.folder, ["sh", "-ec", "apt-cache dumpavail >/available"])
    smallest: dict[str, tuple[int, str]] = {}
    for stanza in root.outside("/available").read_text().strip().split("\n\n"):
        found = fields(stanza)
        if (source := found.get("Source", found["Package"]).split()[0]) in sources:
            candidate = int(found["Size"]), found["Package"]
            smallest[source] = min(candidate, smallest.get(source, candidate))
    if missing := sources - smallest.keys():
        raise SystemExit(f"tools/dev container: etcd contains {', '.join(sorted(missing))}, for which Debian has no package")
    return sorted(name for _, name in smallest.values())


def copyright_in(package: pathlib.Path) -> bytes:
    name = package.name.partition("_")[0]
    with subprocess.Popen(["dpkg-deb", "--fsys-tarfile", package], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as unpacked:
        with tarfile.open(fileobj=unpacked.stdout, mode="r|") as files:
            for member in files:
                if member.name == f"./usr/share/doc/{name}/copyright" and member.isfile() and (text := files.extractfile(member)):
                    return text.read()
    raise SystemExit(f"tools/dev container: {package} has no copyright file")


def module_licences() -> Layer:
    folder = roots.CACHE / "container-dashboard"
    with roots.locked(folder.name):
        subprocess.run(["cmake", f"-DFOLDER={folder}", "-P", roots.TREE / "tools/dashboard.cmake"], check=True,
                       stdout=subprocess.DEVNULL)
        return {f"/usr/share/doc/{name}/copyright": Entry(next((folder / "node_modules" / name).glob("LICENSE*")).read_bytes())
                for name in MODULES}


def compiled_in_licences(root: DebianRoot, etcd: bool = True) -> Layer:
    """Returns the licences of the code in posthouse and etcd that has no file of its own."""
    roots.run_in(root.folder, ["apt-get", "-qq", "update"])
    names = [*HEADERS, *(packages_in_etcd(root) if etcd else [])]
    roots.run_in(root.folder, ["sh", "-ec", 'mkdir -m 777 /licences; cd /licences; apt-get -qq download "$@"', "sh", *names])
    return module_licences() | {f"/usr/share/doc/{package.name.partition('_')[0]}/copyright": Entry(copyright_in(package))
                                for package in root.outside("/licences").glob("*.deb")}
