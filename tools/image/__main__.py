"""tools/dev image: builds the appliance's image, and runs and tests it in virtual machines.

  build     a raw image, a qcow2 image, manifest, SPDX document and signed digests in build/image
  run       boots the image in QEMU with forwarded ports, and prints how to connect
  seed      copies configuration and SSH keys to the FAT partition of a raw image, without root
  convert   writes the image for another hypervisor or cloud: vhd, vhdx, vmdk, gcp, qcow2
  test      starts the image in containers and virtual machines and checks it (tests/machine); builds it if there is none
"""
import argparse
import os
import pathlib
import subprocess
import sys
import tempfile

import build
import demo
import program
import release
import roots
import settings_partition

FORMATS = ("qcow2", "vhd", "vhdx", "vmdk", "gcp")


def images(architecture):
    """Returns the images of the architecture in build/image, the newest one last."""
    return sorted(build.OUTPUT.glob(f"posthouse_*_{architecture}.raw"), key=lambda path: path.stat().st_mtime)


def newest(architecture="x86-64"):
    if not images(architecture):
        raise SystemExit(f"tools/dev image: there is no image; build one with `tools/dev image build --arch {architecture}`")
    return images(architecture)[-1]


def as_root():
    """Starts this program again through sudo if it does not run as root: package folders contain other users' files."""
    if os.geteuid():
        kept = [f"{name}={value}" for name, value in os.environ.items() if name.startswith("PH_")]
        os.execvp("sudo", ["sudo", *kept, f"PATH={os.environ['PATH']}:/usr/sbin:/sbin", sys.executable, *sys.argv])


def verb_build(options):
    as_root()
    with roots.locked(options.arch):
        print(f"\n{build.build(options)}")


def verb_run(options):
    demo.run(pathlib.Path(options.image or newest(options.arch)), options.arch, options.memory, options.size)


def verb_convert(options):
    print(release.convert(pathlib.Path(options.image or newest()), options.format))


def verb_seed(options):
    settings_partition.write(options.image, options.files)


def verb_test(options):
    as_root()
    if not options.image and not any(map(images, roots.DEBIAN)):
        subprocess.run([sys.executable, roots.TREE / "tools/image", "build"], check=True)
    tests = roots.TREE / "tests/machine"
    command = [sys.executable, "-m", "pytest", "-v", "--durations=0", "-rP", str(tests)]
    if options.filters:
        command += ["-k", " or ".join(options.filters)]
    environment = dict(os.environ)
    if options.image or images("x86-64") or not images("arm64"):  # an ARM64 image alone is enough for its tests
        environment["PH_IMAGE"] = str(options.image or newest())
    if images("arm64"):
        environment["PH_IMAGE_ARM64"] = str(newest("arm64"))
    with tempfile.TemporaryDirectory(prefix="posthouse-tree-") as name:
        if options.tree:
            staged = pathlib.Path(name) / "root"
            with roots.locked("x86-64"):
                build.stage(staged, program.build("x86-64", build.version()), [])
            environment["PH_IMAGE_OVER"] = f"{staged}:{roots.TREE}/firmware/system"
        raise SystemExit(subprocess.run(command, env=environment).returncode)


def main():
    parser = argparse.ArgumentParser(prog="tools/dev image", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    verbs = parser.add_subparsers(required=True, metavar="COMMAND")

    verb = verbs.add_parser("build")
    verb.add_argument("--arch", choices=sorted(roots.DEBIAN), default="x86-64")
    verb.add_argument("--version", help="instead of the project's version, to test updates")
    verb.add_argument("--key", help="EC key (P-256, PEM) that signs digests and updates; default: one below build/keys")
    verb.add_argument("--next-key", action="append", default=[], help="a second key whose updates the image accepts")
    verb.add_argument("--secure-boot", nargs=2, metavar=("KEY", "CERTIFICATE"),
                      help="RSA key and self-signed certificate (PEM) that sign loader, kernel image and PCR policy")
    verb.add_argument("--program", help="a posthouse that was compiled for Debian 13, instead of compiling one")
    verb.add_argument("--extra", help="folder that is copied over the root; for tests")
    verb.add_argument("--output", help="folder for the results; default: build/image")
    verb.set_defaults(run=verb_build)

    verb = verbs.add_parser("run")
    verb.add_argument("--arch", choices=sorted(roots.DEBIAN), default="x86-64")
    verb.add_argument("--image", help="default: the newest one in build/image")
    verb.add_argument("--memory", type=int, default=1024, help="MiB")
    verb.add_argument("--size", default="4G", help="size of the machine's disk")
    verb.set_defaults(run=verb_run)

    verb = verbs.add_parser("seed")
    verb.add_argument("image")
    verb.add_argument("files", nargs="+", metavar="FILE",
                      help="posthouse.toml, authorized_keys, *.network, ca.crt, node.crt, node.key, force")
    verb.set_defaults(run=verb_seed)

    verb = verbs.add_parser("convert")
    verb.add_argument("format", choices=FORMATS)
    verb.add_argument("image", nargs="?", help="a raw image; default: the newest one in build/image")
    verb.set_defaults(run=verb_convert)

    verb = verbs.add_parser("test")
    verb.add_argument("--image", help="default: the newest one in build/image")
    verb.add_argument("--tree", action="store_true", help="containers use program and units of the work tree, so a change needs no new image")
    verb.add_argument("filters", nargs="*", metavar="TEST", help="names of tests, or parts of them")
    verb.set_defaults(run=verb_test)

    options = parser.parse_args()
    options.run(options)


main()
