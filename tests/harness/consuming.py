"""A node that stores lines, and the commands of its consumers."""
import contextlib
import select
import signal
import subprocess

from harness import writers
from harness.waiting import patience, wait_until


def start(net, category=None, tls=None, system=None, **receiver):
    """Returns a node that stores the lines of its own source files."""
    port = net.ports.take()
    more = {name: table for name, table in (("tls", tls), ("system", system)) if table}
    node = net.node("dc", agent={}, receiver={"category": [{"match": ["*"], **(category or {})}], **receiver},
                    routes=[{"name": "all", "to": ["files"]}], api={"bind": f"127.0.0.1:{port}"}, **more).start()
    node.api_port = port
    return node


def store(node, lines, category="clicks"):
    """Returns when the lines are committed."""
    expected = node.status()["files"]["events"] + lines.count(b"\n")
    writers.append(node.source_dir / category / "a.log", lines)
    wait_until(lambda: node.status()["files"]["events"] == expected, 30)


def wait_closed(node):
    current = node.events_dir / "clicks/clicks_current"
    wait_until(lambda: current.exists() and current.stat().st_size == 0, 30, "the last chunk with lines is closed")


def numbered(first, count, size=100):
    return b"".join(writers.line("a", n, size) for n in range(first, first + count))


def command_line(node, *arguments):
    return [str(word) for word in (node.program, "events", *arguments, "-c", node.config_path)]


def events(node, *arguments):
    return subprocess.run(command_line(node, *arguments), capture_output=True, timeout=patience(60), cwd=node.folder)


def output(node, *arguments):
    done = events(node, *arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


def batches(text):
    """Returns (position, lines) of each batch."""
    out, lines = [], iter(text.splitlines(keepends=True))
    for head in lines:
        position, count = head.split()
        out.append((position.decode(), b"".join(next(lines) for _ in range(int(count)))))
    return out


def unconfirmed(node, name):
    return b"".join(lines for _, lines in batches(output(node, "read", "clicks", "--consumer", name)))


def row_of(node, name):
    return next(row for row in node.status()["consumers"] if row["consumer"] == name)


def alarms(node):
    return {alarm["code"] for alarm in node.status()["alarms"]}


def reload(node):
    before = node.status()["configuration"]["reloads"]
    node.write_config()
    node.process.send_signal(signal.SIGHUP)
    wait_until(lambda: node.status()["configuration"] == {"reloads": before + 1, "error": ""}, 30)


@contextlib.contextmanager
def running(command, **more):
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0, **more) as process:
        try:
            yield process
        finally:
            process.kill()


def next_line(process):
    assert select.select([process.stdout], [], [], patience(30))[0], "no line came"
    return process.stdout.readline()


def curl(node, key, path, *more):
    return ["curl", "-sSN", "-u", ":".join(key), *more, f"http://127.0.0.1:{node.api_port}/api/v5{path}"]


def consumer_key(node, name, *masks):
    categories = [word for mask in masks for word in ("--category", mask)]
    done = node.command("api-keys", "add", *categories, name, "--role", "consumer", "-c", str(node.config_path))
    assert done.returncode == 0, done.stderr
    return name, done.stdout.strip()
