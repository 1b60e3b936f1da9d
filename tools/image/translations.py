"""Makes QEMU drop its translated code when an emulated machine restarts.

QEMU 7.2 keeps the translated code of the previous system, and checks it for each byte that the firmware unpacks into the same
pages (`page_collection_lock` in a profile). That can take minutes. The monitor has no command that drops the code, but a single
step of a debugger has this effect."""
import contextlib
import json
import pathlib
import socket
import threading


def arguments(folder: pathlib.Path) -> list[str]:
    """Returns the arguments of QEMU that drop_at_each_reset() needs."""
    return ["-qmp", f"unix:{folder}/events,server=on,wait=off", "-gdb", f"unix:{folder}/debugger,server=on,wait=off"]


def step(folder: pathlib.Path) -> None:
    """Runs one instruction through the remote protocol of GDB, and lets the machine continue."""
    with socket.socket(socket.AF_UNIX) as debugger:
        debugger.connect(f"{folder}/debugger")
        for packet, answer in ((b"$s#73", b"$T05"), (b"+$D#44", b"$OK")):
            debugger.sendall(packet)
            received = b""
            while answer not in received:
                if not (part := debugger.recv(4096)):
                    return
                received += part


def drop_at_each_reset(events: socket.socket, folder: pathlib.Path) -> None:
    """Starts a thread that ends with QEMU. `events` is connected to the socket of that name, and belongs to the thread."""
    def follow() -> None:
        with events, events.makefile("rb") as lines, contextlib.suppress(ConnectionError):
            events.sendall(b'{"execute": "qmp_capabilities"}\n')
            for line in lines:
                if json.loads(line).get("event") == "RESET":
                    step(folder)

    threading.Thread(target=follow, daemon=True).start()
