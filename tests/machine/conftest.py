"""Machines for the tests of the appliance: `tools/dev image test`. PH_IMAGE is the raw image to boot, PH_IMAGE_ARM64 that for ARM64.

`new_machine` starts the whole disk in QEMU, for loader, updates and partitions. `new_container` starts the image's root file system
natively, for everything that systemd starts."""
import os
import pathlib
import subprocess
import sys

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tools/image"))
import build  # noqa: E402
import container  # noqa: E402
import machine as virtual  # noqa: E402
import program  # noqa: E402
import roots  # noqa: E402
import settings_partition  # noqa: E402
from administrator import Administrator, create_key  # noqa: E402
from updates import VERSION  # noqa: E402

IMAGES = {"x86-64": "PH_IMAGE", "arm64": "PH_IMAGE_ARM64"}


TOOLS = pathlib.Path(__file__).resolve().parents[2] / "tools/image"
# Key and certificate that the variables of machine.SECURE_FIRMWARE contain.
SNAKEOIL = "/usr/share/ovmf/PkKek-1-snakeoil"


def pytest_collection_modifyitems(items):
    for item in items:
        architecture = "arm64" if "[arm64" in item.name else "x86-64"
        if IMAGES[architecture] not in os.environ:
            reason = f"{IMAGES[architecture]} is not set: run `tools/dev image build --arch {architecture}` and `tools/dev image test`"
            item.add_marker(pytest.mark.skip(reason=reason))


def pytest_runtest_logreport(report):
    """Prints a failure at once, because the summary can be hours away."""
    if report.failed:
        print(f"\n{report.longreprtext}", flush=True)


@pytest.fixture(scope="module")
def new_machine(tmp_path_factory):
    """Makes machines over their own copies of the image. Options are those of `kind`; `files` go to the FAT
    partition before the first start."""
    made = []

    def make(size="4G", files=(), image=None, architecture="x86-64", kind=virtual.Machine, **options):
        folder = tmp_path_factory.mktemp("machine")
        image = pathlib.Path(image or os.environ[IMAGES[architecture]]).resolve()
        disk = folder / "disk.raw"
        subprocess.run(["cp", "--sparse=always", "--reflink=auto", image, disk], check=True)
        os.truncate(disk, int(size.rstrip("G")) << 30)
        if files:
            settings_partition.write(disk, files)
        made.append(kind(disk, folder, architecture, **{"shell": True, **options}))
        return made[-1]

    yield make
    for machine in made:
        machine.power_cut()
        machine.disk.unlink()


def build_signed(folder, *options):
    key = folder / "secure-boot.key"
    subprocess.run(["openssl", "pkey", "-in", SNAKEOIL + ".key", "-passin", "pass:snakeoil", "-out", key], check=True)
    with roots.locked("x86-64"):
        binary = program.build("x86-64", build.version())
    subprocess.run([sys.executable, TOOLS, "build", "--secure-boot", key, SNAKEOIL + ".pem", "--output", folder, "--program", binary,
                    *options], check=True, timeout=1800)


@pytest.fixture(scope="session")
def signed(tmp_path_factory):
    """An image with signatures. PH_SIGNED_IMAGE names one that exists already."""
    if "PH_SIGNED_IMAGE" in os.environ:
        return pathlib.Path(os.environ["PH_SIGNED_IMAGE"])
    folder = tmp_path_factory.mktemp("signed")
    build_signed(folder)
    return next(folder.glob("*.raw"))


@pytest.fixture(scope="session")
def signed_update(tmp_path_factory):
    """An update to version 99.0.0 with the same signatures. PH_SIGNED_UPDATE names one that exists already."""
    if "PH_SIGNED_UPDATE" in os.environ:
        return pathlib.Path(os.environ["PH_SIGNED_UPDATE"])
    folder = tmp_path_factory.mktemp("signed_update")
    build_signed(folder, "--version", "99.0.0")
    return next(folder.glob("*.update"))


@pytest.fixture(scope="session")
def driverless_update(tmp_path_factory):
    """An update to version 99.0.0 that loads no driver for the network card. PH_DRIVERLESS_UPDATE names one that exists already."""
    if "PH_DRIVERLESS_UPDATE" in os.environ:
        return pathlib.Path(os.environ["PH_DRIVERLESS_UPDATE"])
    folder = tmp_path_factory.mktemp("driverless")
    (folder / "extra/etc/modprobe.d").mkdir(parents=True)
    (folder / "extra/etc/modprobe.d/test.conf").write_text("blacklist virtio_net\n")
    with roots.locked("x86-64"):
        binary = program.build("x86-64", build.version())
    subprocess.run([sys.executable, TOOLS, "build", "--version", "99.0.0", "--output", folder, "--extra", folder / "extra",
                    "--program", binary], check=True, timeout=1800)
    return next(folder.glob("*.update"))


@pytest.fixture(scope="session")
def update(tmp_path_factory):
    """An update with a program that is compiled anew. PH_SMALL_UPDATE names one that exists already."""
    if "PH_SMALL_UPDATE" in os.environ:
        return pathlib.Path(os.environ["PH_SMALL_UPDATE"])
    folder = tmp_path_factory.mktemp("small")
    subprocess.run([sys.executable, TOOLS, "build", "--version", VERSION, "--output", folder], check=True, timeout=3600)
    return next(folder.glob("*.update"))


@pytest.fixture(scope="module")
def network():
    made = container.Network()
    yield made
    made.end()


@pytest.fixture(scope="module")
def new_container(tmp_path_factory, network):
    """Makes containers. Options are those of container.Container; a new one ends the previous one with its address. `settings`
    are texts of files that the first start imports."""
    made = {}

    def make(settings=None, host=15, **options):
        if host in made:
            made.pop(host).power_cut()
        folder = tmp_path_factory.mktemp("container")
        files = []
        for name, text in (settings or {}).items():
            files.append(folder / name)
            files[-1].write_text(text)
        over = [folder for folder in os.environ.get("PH_IMAGE_OVER", "").split(":") if folder]
        made[host] = container.Container(pathlib.Path(os.environ["PH_IMAGE"]).resolve(), folder, network, host, files, over, **options)
        return made[host]

    yield make
    for one in made.values():
        one.power_cut()


@pytest.fixture(scope="module")
def key(tmp_path_factory):
    """Path of an administrator's private SSH key."""
    return create_key(tmp_path_factory.mktemp("key") / "admin")


@pytest.fixture(scope="module")
def new_gateway(new_container, key):
    """Makes containers that an administrator reaches over SSH, and starts them. Returns the administrator."""

    def make(configuration=None, **options):
        settings = {"authorized_keys": key.with_suffix(".pub").read_text(), **({"posthouse.toml": configuration} if configuration else {})}
        gateway = new_container(settings, **options)
        gateway.start().wait_for_mqtt()
        return Administrator(gateway, key).wait()

    return make
