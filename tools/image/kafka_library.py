"""The librdkafka of packages, portable archive, container and images: a pinned package of a later Debian suite.

The version of Debian 13 crashes the node. appliance/service/kafka/docs/README.md has the decision.
"""
import hashlib
import pathlib
import subprocess
import tempfile

import roots

PACKAGE = "librdkafka1"
VERSION = "2.14.2-1"
SHA256 = {"amd64": "85e44e49d40c24de8f812896f34a27a266b77360a34191781065afa77841e928",
          "arm64": "dfb34254cdc0e43103af358a223ff58eb9af560cde7c196fc413b4f2e8ecea5b"}
REPAIRED_SINCE = "2.10"  # as in appliance/io/kafka/library.cc


def download(file: pathlib.Path) -> None:
    """Fetches the package from this machine's mirror. apt does that, so that its proxy and credentials apply."""
    address = f"{roots.sources()[0].split()[2]}/pool/main/libr/librdkafka/{file.name}"
    with tempfile.TemporaryDirectory(dir=roots.CACHE) as folder:
        fresh = pathlib.Path(folder, file.name)
        done = subprocess.run(["/usr/lib/apt/apt-helper", "download-file", address, fresh], capture_output=True, text=True)
        if done.returncode:
            raise SystemExit(f"tools/dev: cannot download {address}\n{done.stderr}"
                             "Mirrors drop a version when a later one replaces it. Pin that one in tools/image/kafka_library.py, "
                             f"or copy the file from Debian's snapshot archive to {file}.")
        fresh.replace(file)


def package(architecture: str) -> pathlib.Path:
    """Returns the verified package, which the cache keeps. Its folder has no other file, so it can serve as a repository."""
    debian = roots.DEBIAN[architecture]
    file = roots.CACHE / "pinned" / f"{PACKAGE}_{VERSION}_{debian}" / f"{PACKAGE}_{VERSION}_{debian}.deb"
    with roots.locked("pinned"):
        file.parent.mkdir(parents=True, exist_ok=True)
        if not file.exists():
            download(file)
    if (found := hashlib.sha256(file.read_bytes()).hexdigest()) != SHA256[debian]:
        raise SystemExit(f"tools/dev: {file} has the SHA-256 {found}, not the pinned {SHA256[debian]}; "
                         "delete it to download it again")
    return file


def install(root: pathlib.Path, architecture: str) -> None:
    """Installs the package in a folder of roots.make(), with the libraries that it needs from Debian 13."""
    file = package(architecture)
    script = 'apt-get -qq update --error-on=any; apt-get -qq install "$1" >/dev/null'
    roots.run_in(root, ["sh", "-ec", script, "sh", f"/pinned/{file.name}"], [(file.parent, "/pinned", False)],
                 {"DEBIAN_FRONTEND": "noninteractive"})


def require_repaired(installed: dict[str, str]) -> None:
    """Ends the build unless these packages, with their versions, include a librdkafka without the known crashes."""
    version = installed.get(PACKAGE, "")  # dpkg orders the empty version before all others
    if subprocess.run(["dpkg", "--compare-versions", version, "ge", REPAIRED_SINCE], check=False).returncode:
        raise SystemExit(f"tools/dev: the build has {PACKAGE} {version or 'not at all'}, and needs {REPAIRED_SINCE} or later, "
                         "because earlier versions crash the node")
