"""Appends to source files, and waits for the counters of routes."""
from harness import readers
from harness.waiting import wait_until


def append(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(path, "ab") as file:
        file.write(text if isinstance(text, bytes) else text.encode())


def text_of(lines):
    return "".join(f"{line}\n" for line in lines)


def wait_total(node, field, count, seconds=30):
    wait_until(lambda: node.total(field) == count, seconds,
               lambda: f"{field} is not {count}: {node.status()['routes']}\n{node.log()}")


def wait_lines(node, category, count, seconds=30):
    """Returns the lines of a category when the node has at least this number."""
    found = []

    def complete():
        found[:] = readers.lines_so_far(node.events_dir, category)
        return len(found) >= count
    wait_until(complete, seconds, lambda: f"{category}: {found[-5:]}\n{node.log()}")
    return [line.decode() for line in found]


def alarms(node):
    return {alarm["code"]: alarm["text"] for alarm in node.status()["alarms"]}


def audited(node):
    """Returns the text of an audit whose sums agree. Its exit code must tell whether it lists an open loss."""
    done = node.command("audit", "-c", str(node.config_path))
    assert "on this node, " in done.stdout, done
    lost = "data is lost" in done.stdout
    assert done.returncode in ((1, 3) if lost else (0,)), done
    return done.stdout
