"""Folders that hold a Debian 13 each: one with the tools that make images, and one with compilers for each architecture.

A folder is made once and kept in the cache, PH_IMAGE_CACHE or build/image-cache. Worktrees can share a cache.
"""
import contextlib
import fcntl
import hashlib
import json
import os
import pathlib
import shutil
import subprocess
import sys

TREE = pathlib.Path(__file__).resolve().parents[2]
CACHE = pathlib.Path(os.environ.get("PH_IMAGE_CACHE") or TREE / "build/image-cache").resolve()
SUITE = "trixie"
SECURITY_MIRROR = "http://security.debian.org/debian-security"  # if this machine uses none
DEBIAN = {"x86-64": "amd64", "arm64": "arm64"}
NATIVE = "arm64" if os.uname().machine == "aarch64" else "x86-64"

TOOLS = """apt-utils binutils ca-certificates cpio cryptsetup-bin debian-archive-keyring dosfstools e2fsprogs erofs-utils dpkg-dev fdisk
file kmod mkosi mtools openssl python3-pefile qemu-user-static reprepro systemd systemd-boot systemd-boot-efi
systemd-container systemd-repart systemd-sysv systemd-ukify udev uidmap xz-utils zstd""".split()
# Without make, GCC optimizes the program at link time on one core.
COMPILER = "ca-certificates ccache g++ make mold ninja-build pkgconf".split()
LIBRARIES = """libboost1.83-dev libcli11-dev libcrypt-dev libdeflate-dev libfmt-dev libidn-dev libleveldb-dev liblz4-dev libmbedtls-dev
librdkafka-dev libre2-dev libsnappy-dev libprotozero-dev libspdlog-dev libssl-dev libsystemd-dev libtomlplusplus-dev libyaml-dev
libzstd-dev zlib1g-dev""".split()


@contextlib.contextmanager
def locked(part):
    """Holds a part of the cache alone: builds of several worktrees write to the same folders."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / f"{part}.lock", "w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            print(f"Another build uses {CACHE} ({part}); this one waits for its end.", flush=True)
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def apt_options():
    """Transport options of this machine's apt, which the folders and the image need as well: a proxy, mostly."""
    shown = subprocess.run(["apt-config", "dump"], stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines()
    return [line.rstrip(";") for line in shown
            if line.startswith(("Acquire::Check-Valid-Until", "Acquire::Check-Date")) or
            (line.startswith("Acquire::") and "::Proxy " in line)]


def sources():
    """Lines of a sources.list for Debian 13, with the mirrors that this machine uses."""
    listed = subprocess.run(["apt-get", "indextargets", "--format", "$(SITE) $(ORIGIN) $(RELEASE)", "Created-By: Packages"],
                            stdout=subprocess.PIPE, text=True, check=True).stdout
    archive = security = None
    for line in listed.splitlines():
        site, origin, release = (line.split() + ["", "", ""])[:3]
        if origin != "Debian":
            continue
        if "security" in site + release:
            security = security or site
        else:
            archive = archive or site
    if not archive:
        raise SystemExit("tools/dev image: apt on this machine has no Debian mirror (apt-get update)")
    suites = [(archive, SUITE), (archive, f"{SUITE}-updates"), (security or SECURITY_MIRROR, f"{SUITE}-security")]
    key = "[signed-by=/usr/share/keyrings/debian-archive-keyring.gpg]"
    return [f"deb {key} {mirror} {suite} main" for mirror, suite in suites]


def make(name, architectures, packages):
    """Returns the folder `name` with these packages; makes it if it is missing or held others."""
    with locked(name):
        return make_alone(name, architectures, packages)


def make_alone(name, architectures, packages):
    wanted = hashlib.sha256(" ".join([SUITE, *architectures, *sorted(packages)]).encode()).hexdigest()
    root = CACHE / name
    stamp = CACHE / f"{name}.packages"
    if root.is_dir() and stamp.exists() and stamp.read_text() == wanted:
        return root
    print(f"A Debian 13 with {len(packages)} packages is made in {root} (some minutes, once).", flush=True)
    CACHE.mkdir(parents=True, exist_ok=True)
    fresh = CACHE / f"{name}.new"
    for old in (fresh, root):
        shutil.rmtree(old, ignore_errors=True)
    command = ["mmdebstrap", "--mode=root", "--variant=apt", f"--architectures={','.join(architectures)}",
               "--dpkgopt=force-unsafe-io", "--aptopt=APT::Install-Recommends \"false\"", *(f"--aptopt={option}" for option in apt_options()),
               f"--include={','.join(packages)}", SUITE, str(fresh), *sources()]
    with open(CACHE / f"{name}.log", "w") as log:
        if subprocess.run(command, stdout=log, stderr=log).returncode:
            raise SystemExit(f"tools/dev image: mmdebstrap failed, see {log.name}")
    fresh.rename(root)
    stamp.write_text(wanted)
    return root


def tools():
    return make("tools", ["amd64"], TOOLS)


def compiler(architecture):
    if architecture == NATIVE:
        return make(f"compiler-{architecture}", [DEBIAN[architecture]], COMPILER + LIBRARIES)
    if architecture != "arm64":
        raise SystemExit(f"tools/dev: only a machine with {architecture} compiles for it; use --arch {NATIVE}")
    foreign = [package if package == "libcli11-dev" else f"{package}:arm64"  # the same for all architectures
               for package in LIBRARIES + ["libc6-dev", "libstdc++-14-dev"]]
    return make("compiler-arm64", ["amd64", "arm64"], COMPILER + ["g++-aarch64-linux-gnu", *foreign])


def cmake():
    """Returns a folder with the CMake that the project requires, which Debian 13 lacks. It runs wherever it is mounted."""
    required = json.loads((TREE / "CMakePresets.json").read_text())["cmakeMinimumRequired"]
    with locked("cmake"):
        subprocess.run([sys.executable, TREE / "tools/conda.py", CACHE / "cmake", "cmake={major}.{minor}".format(**required)],
                       check=True)
    return CACHE / "cmake"


def run_in(root, command, mounts=(), environment=None):
    """Runs a command in a folder made by make(). Mounts are (source, path in the folder, writable); they end with it."""
    script = ['set -e', 'root=$1; shift', 'mount --make-rprivate /', 'mount --rbind /dev "$root/dev"',
              'mount -t proc proc "$root/proc"', 'mount -t tmpfs tmpfs "$root/tmp"']
    arguments = []
    for source, path, writable in mounts:
        (root / path.lstrip("/")).mkdir(parents=True, exist_ok=True)
        script.append(f'mount --bind "$1" "$root{path}"')
        if not writable:
            script.append(f'mount -o remount,bind,ro "$root{path}"')
        script.append("shift")
        arguments.append(str(source))
    script.append('exec chroot "$root" "$@"')
    clean = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "LC_ALL": "C.UTF-8", **(environment or {})}
    subprocess.run(["unshare", "--mount", "--fork", "--pid", "--kill-child", "--", "/bin/sh", "-c", "\n".join(script), "sh",
                    str(root), *arguments, *command], env=clean, check=True)
