"""Steps of the tests of the path audit, with one origin and the category `orders`."""
import shutil

from harness.deployment_audit import audit
from harness.node import UnixConnection
from harness.waiting import wait_until
from harness.writers import append


def deliver(edge, count):
    """Writes lines, and waits until the next node has them."""
    before = edge.total("delivered")
    append(edge.source_dir / "orders/1.log", b"".join(b"order %d\n" % (before + number) for number in range(count)))
    wait_until(lambda: edge.total("delivered") == before + count, 30, edge.status)


def delete_spare_copies(edge):
    """Deletes the delivered source files, so that the edge cannot repair the loss of a relay."""
    for path in edge.source_dir.glob("*/*"):
        path.unlink(missing_ok=True)
    wait_until(lambda: edge.status()["agent"]["files"] == 0, 30, edge.status)


def wipe(node):
    node.kill()
    for name in ("data", "events"):
        shutil.rmtree(node.folder / name, ignore_errors=True)
    node.start()


def lose(edge, relay, dc, count):
    dc.stop()
    deliver(edge, count)
    delete_spare_copies(edge)
    wipe(relay)
    dc.start()


def metrics(node):
    connection = UnixConnection(node.tables["api"]["socket"], 30)
    connection.request("GET", "/metrics")
    text = connection.getresponse().read().decode()
    connection.close()
    return text


def has_row(receivers, **fields):
    """Waits until the only row of the audit has these values, and returns it."""
    def row():
        rows = audit(receivers)["data"]
        return len(rows) == 1 and {name: rows[0][name] for name in fields} == fields and rows[0]
    return wait_until(row, 60, lambda: f"{fields} in {audit(receivers)}", step=0.2)
