"""Reads images/hardware.toml, the devices of common machines."""
import dataclasses
import pathlib
import tomllib

TABLE = pathlib.Path(__file__).resolve().parents[2] / "images/hardware.toml"


@dataclasses.dataclass(frozen=True)
class Device:
    group: str
    architectures: tuple[str, ...]
    stage: str  # the part of the image that loads its driver: "initrd" or "root"
    name: str
    machines: str
    id: str
    alias: str  # by which the kernel requests a driver
    module: str
    firmware: tuple[str, ...]
    booted: str


def alias(identity: str, device_class: str, subsystem: str) -> str:
    bus, _, rest = identity.partition(":")
    if bus not in ("pci", "usb"):
        if bus == "virtio":
            return f"virtio:d{int(rest):08X}v00001AF4"
        return {"of": f"of:NnodeT(null)C{rest}", "acpi": f"{identity}:"}.get(bus, identity)
    vendor, product = rest.upper().split(":")
    base, sub, interface = (device_class.upper()[at:at + 2] for at in (0, 2, 4))
    if bus == "usb":
        return f"usb:v{vendor}p{product}d0100dc00dsc00dp00ic{base}isc{sub}ip{interface}in00"
    maker, model = subsystem.upper().split(":")
    return f"pci:v0000{vendor}d0000{product}sv0000{maker}sd0000{model}bc{base}sc{sub}i{interface}"


def devices() -> list[Device]:
    return [Device(group["title"], tuple(group["architectures"]), group["stage"], row["name"], row["in"], row["id"],
                   alias(row["id"], row.get("class", "000000"), row.get("subsystem", "0000:0000")), row["module"],
                   tuple(row.get("firmware", ())), row.get("booted", ""))
            for group in tomllib.loads(TABLE.read_text())["group"] for row in group["devices"]]


def firmware() -> list[str]:
    """Returns the patterns of the files below /usr/lib/firmware that the image keeps."""
    return [pattern for device in devices() for pattern in device.firmware]
