"""tools/dev container: builds the container image without a container engine, and tests it.

  build   writes to build/container: `oci`, an OCI image layout with all architectures, and for each of them
          posthouse_VERSION_ARCH.tar for `docker load` and `podman load`
  test    runs the image of this machine's architecture in namespaces (tests/integration/test_container.py); builds it
          if there is none
  portable  writes the same program and libraries as archives to build/portable (`tools/dev package --portable`)
  debian  writes them as Debian packages to build/package, for the architecture of this machine (`tools/dev package`)
"""
import argparse
import os
import pathlib
import platform
import subprocess
import sys

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "image"))

import build  # noqa: E402
import contents  # noqa: E402
import debian_package  # noqa: E402
import elf  # noqa: E402
import oci  # noqa: E402
import packages  # noqa: E402
import portable  # noqa: E402
import program  # noqa: E402
import roots  # noqa: E402

BYTES_MAX = 35_000_000  # compressed, for each architecture
OUTPUTS = {"portable": roots.TREE / "build/portable", "debian": roots.TREE / "build/package"}


def programs_of(options: argparse.Namespace) -> dict[str, pathlib.Path]:
    """Returns the program of each architecture."""
    found: dict[str, pathlib.Path] = {}
    for path in options.program:
        if found.setdefault(elf.architecture(path), path) != path:
            raise SystemExit(f"tools/dev container: {path} is the second program for {elf.architecture(path)}")
    for architecture in options.arch or ([] if found else roots.DEBIAN):
        if architecture not in found:
            with roots.locked(architecture):
                found[architecture] = program.build(architecture, build.version())
    return found


def verb_build(options: argparse.Namespace) -> None:
    layout = oci.Layout(options.output, build.version(), build.commit_time())
    sizes = {}
    for architecture, path in programs_of(options).items():
        with packages.fresh_root(architecture) as root:
            system = contents.system(root, path) | packages.compiled_in_licences(root)
            sizes[architecture] = layout.add(roots.DEBIAN[architecture], [system, contents.program(path)], contents.PROCESS)
    layout.finish()
    for architecture, size in sizes.items():
        layout.validate(roots.DEBIAN[architecture])
        print(f"{architecture}: {size / 1e6:.1f} MB compressed, {layout.archive(roots.DEBIAN[architecture])}")
    if max(sizes.values()) > BYTES_MAX:
        raise SystemExit(f"tools/dev container: the maximum is {BYTES_MAX / 1e6:.0f} MB")


def verb_portable(options: argparse.Namespace) -> None:
    archives = []
    for architecture, path in programs_of(options).items():
        with packages.fresh_root(architecture) as root:
            files = portable.files(root, path, packages.compiled_in_licences(root, etcd=False))
            name = f"posthouse_{build.version()}_{architecture}"
            archives.append(portable.write(files, options.output, name, build.commit_time()))
        print(f"{architecture}: {archives[-1].stat().st_size / 1e6:.1f} MB, {archives[-1]}", flush=True)
    if options.try_archives:
        raise SystemExit(subprocess.run([sys.executable, roots.TREE / "tests/package/try_portable.py", *archives]).returncode)


def verb_debian(options: argparse.Namespace) -> None:
    system = platform.freedesktop_os_release()
    releases = options.debian or [system.get("VERSION_ID") if system["ID"] == "debian" else None]
    if not set(releases) <= set(debian_package.RELEASES):
        raise SystemExit("tools/dev package: this is neither Debian 12 nor 13; choose one with --debian, or use --portable")
    if options.output != OUTPUTS["debian"] or {*options.arch, *map(elf.architecture, options.program)} - {roots.NATIVE}:
        raise SystemExit(f"tools/dev package: a Debian package goes to build/package, and is for this machine's {roots.NATIVE}")
    options.arch = [roots.NATIVE]
    path = programs_of(options)[roots.NATIVE]
    for old in options.output.glob("*.deb"):  # the manual installs them by a pattern
        old.unlink()
    with packages.fresh_root(roots.NATIVE) as root:
        licences = packages.compiled_in_licences(root, etcd=False)
        for release in releases:
            files = debian_package.files(root, path, licences, release, build.version())
            print(debian_package.write(files, options.output, build.commit_time()), flush=True)


def verb_test(options: argparse.Namespace) -> None:
    layout = options.output.resolve() / "oci"
    if not (layout / "index.json").exists():
        options.arch = options.arch or [elf.architecture(pathlib.Path(sys.executable))]
        verb_build(options)
    command = [sys.executable, "-m", "pytest", "-v", str(roots.TREE / "tests/integration/test_container.py")]
    raise SystemExit(subprocess.run(command, env={**os.environ, "PH_CONTAINER": str(layout)}).returncode)


def main() -> None:
    parser = argparse.ArgumentParser(prog="tools/dev container", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    verbs = {"build": verb_build, "test": verb_test, "portable": verb_portable, "debian": verb_debian}
    parser.add_argument("verb", nargs="?", choices=verbs, default="build")
    parser.add_argument("--arch", action="append", choices=sorted(roots.DEBIAN), default=[],
                        help="may be repeated; default: those of --program, or else both")
    parser.add_argument("--program", action="append", type=pathlib.Path, default=[], metavar="FILE",
                        help="a posthouse that was compiled for Debian 13, instead of compiling one; may be repeated")
    parser.add_argument("--debian", action="append", choices=debian_package.RELEASES,
                        help="debian: the release; may be repeated; default: that of this machine")
    parser.add_argument("--output", type=pathlib.Path, help="default: build/container, or build/portable")
    parser.add_argument("--try", dest="try_archives", action="store_true", help="portable: then test the archives")
    options = parser.parse_args()
    options.output = options.output or OUTPUTS.get(options.verb, roots.TREE / "build/container")
    if os.geteuid():  # for the package scripts, and for namespaces
        kept = [f"{name}={value}" for name, value in os.environ.items() if name.startswith("PH_")]
        os.execvp("sudo", ["sudo", *kept, f"PATH={os.environ['PATH']}:/usr/sbin:/sbin", sys.executable, *sys.argv])
    verbs[options.verb](options)


main()
