"""The Debian packages: the files that firmware/CMakeLists.txt installs, and the program of the portable archive.

The package for Debian 12 has all libraries of that archive, because those of Debian 12 are too old for the program. The package
for Debian 13 has only the pinned librdkafka, and depends on the others. firmware/README.md has the reasons.
"""
import gzip
import io
import os
import pathlib
import subprocess
import tarfile
import tempfile

import elf
import kafka_library
import oci
import portable
import roots
from debian_root import DebianRoot, fields
from oci import Entry, Layer

RELEASES = ("12", "13")
OF_THE_COMPILER = "13"  # the release whose libraries the program is compiled for
HOME = "/usr/lib/posthouse"
FIRMWARE = roots.TREE / "firmware"


def installed_files() -> Layer:
    with tempfile.TemporaryDirectory() as folder:
        prefix = pathlib.Path(folder, "usr")
        for arguments in (["-G", "Ninja", "-S", FIRMWARE, "-B", folder],
                          ["--install", folder, "--prefix", prefix, "--component", "Unspecified"]):
            subprocess.run(["cmake", *map(str, arguments)], check=True, stdout=subprocess.DEVNULL)
        return {f"/{file.relative_to(folder)}": Entry(file.read_bytes()) for file in prefix.rglob("*") if file.is_file()}


def output_in(root: DebianRoot, program: pathlib.Path, script: str) -> bytes:
    """Runs a script in the root, in a folder that has the program, and returns its output."""
    with tempfile.TemporaryDirectory() as folder:
        copy = pathlib.Path(folder, "posthouse")
        copy.write_bytes(program.read_bytes())
        copy.chmod(0o755)
        roots.run_in(root.folder, ["sh", "-ec", f"cd /program; exec >output; {script}"], [(folder, "/program", True)],
                     {"DEBIAN_FRONTEND": "noninteractive"})
        return pathlib.Path(folder, "output").read_bytes()


def dependencies(root: DebianRoot, program: pathlib.Path, libraries: list[str]) -> str:
    """Returns the packages of Debian 13 that the program and these libraries need, each with its oldest usable version."""
    script = ("apt-get -qq install dpkg-dev >/dev/null; mkdir debian; echo 'Source: posthouse' >debian/control; "
              f"dpkg-shlibdeps -O posthouse {' '.join(libraries)} 2>log || {{ cat log >&2; exit 1; }}")
    return output_in(root, program, script).decode().strip().removeprefix("shlibs:Depends=")


def sources_of(root: DebianRoot, packages: set[str]) -> str:
    """Returns the value of Built-Using, in which a scanner for vulnerabilities finds the bundled libraries."""
    sources = set()
    for found in (fields(root.stanzas[package]) for package in packages):
        name, _, version = found.get("Source", found["Package"]).partition(" ")
        sources.add(f"{name} (= {version.strip('()') or found['Version']})")
    return ", ".join(sorted(sources))


def text_of(entry: Entry) -> bytes:
    return entry.content.read_bytes() if isinstance(entry.content, pathlib.Path) else entry.content or b""


def copyright_file(root: DebianRoot, packages: set[str], compiled_in: Layer) -> bytes:
    notices = {path.split("/")[-2]: text_of(entry) for path, entry in compiled_in.items()}
    notices |= {name: root.copyright(name).read_bytes() for name in (package.partition(":")[0] for package in packages)}
    head = f"posthouse contains the following software, in its program or in {HOME}/lib.\n".encode()
    return head + b"".join(f"\n======== {name}\n\n".encode() + text for name, text in sorted(notices.items()))


def control_files(layer: Layer, values: dict[str, str]) -> Layer:
    """Fills in the templates of firmware/debian for a package with the files of `layer`."""
    units = sorted(os.path.basename(path) for path, entry in layer.items()
                   if path.startswith("/usr/lib/systemd/system/") and b"\n[Install]\n" in text_of(entry))
    size = sum(len(text_of(entry)) // 1024 + 1 for entry in layer.values())
    files = {}
    for template in (FIRMWARE / "debian").iterdir():
        text = template.read_text()
        for name, value in {**values, "UNITS": " ".join(units), "KIB": str(size)}.items():
            text = text.replace(f"@PH_{name}@", value)
        files[f"/DEBIAN/{template.name}"] = Entry(text.encode(), 0o755 if text.startswith("#!") else 0o644)
    return files


def files(root: DebianRoot, program: pathlib.Path, compiled_in: Layer, release: str, version: str) -> Layer:
    """Returns the content of the package with its control files. `compiled_in` are the licences of the code in the program."""
    libraries = portable.libraries(root, program)
    depends = ""
    if release == OF_THE_COMPILER:
        libraries = {name: real for name, real in libraries.items() if root.owner(real).startswith(f"{kafka_library.PACKAGE}:")}
        depends = f", {dependencies(root, program, list(libraries))}"
    packages = set(map(root.owner, libraries.values()))
    layer = {
        **installed_files(),
        **{f"{HOME}{path}": entry for path, entry in portable.program_files(root, program, libraries, HOME).items()},
        "/usr/bin/posthouse": Entry(link=os.path.relpath(f"{HOME}/bin/posthouse", "/usr/bin")),
        "/usr/share/man/man1/posthouse.1.gz": Entry(gzip.compress(output_in(root, program, "./posthouse manual"), mtime=0)),
        "/usr/share/bash-completion/completions/posthouse": Entry(output_in(root, program, "./posthouse completion bash")),
        "/usr/share/doc/posthouse/copyright": Entry(copyright_file(root, packages, compiled_in)),
    }
    # +deb12 is older than +deb13, so an upgrade of Debian replaces the package.
    return layer | control_files(layer, {"VERSION": f"{version}+deb{release}", "LIBRARIES": depends,
                                         "ARCHITECTURE": roots.DEBIAN[elf.architecture(program)],
                                         "SOURCES": sources_of(root, packages)})


def write(layer: Layer, output: pathlib.Path, epoch: int) -> pathlib.Path:
    """Writes the package under its usual name, and returns its path."""
    control = fields(text_of(layer["/DEBIAN/control"]).decode())
    package = output / "{Package}_{Version}_{Architecture}.deb".format_map(control)
    output.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as folder, tarfile.open(fileobj=io.BytesIO(oci.tar(layer, epoch))) as archive:
        archive.extractall(folder, filter="fully_trusted")  # keeps the modes of the layer, without the umask
        os.chmod(folder, 0o755)
        subprocess.run(["dpkg-deb", "--root-owner-group", "-Zgzip", "-z6", "--build", folder, package], check=True,
                       stdout=subprocess.DEVNULL, env={**os.environ, "SOURCE_DATE_EPOCH": str(epoch)})
    return package
