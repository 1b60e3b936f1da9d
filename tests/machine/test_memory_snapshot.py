"""A machine resumes from a snapshot of its memory and disk. An index stores its new events beside the forgotten ones."""
import shutil
import subprocess

import pytest
from administrator import LIMIT
from machine import SERVERS, free_port

from harness.opensearch_mock import MockOpenSearch

GATEWAY = """[[listener]]
name = "mqtt"
bind = "[::]:1883"
tls = false
allow_anonymous = true
[[upstream]]
name = "index"
protocol = "http"
format = "elasticsearch"
insecure_plain = true
addresses = ["http://{server}/logs/_bulk"]
[[route]]
name = "readings"
topics = ["readings/#"]
to = ["index"]
"""


class Index(MockOpenSearch):
    loses_request = False

    def respond(self, request):
        lost, self.loses_request = self.loses_request, False
        return None if lost else super().respond(request)


@pytest.fixture
def index():
    made = Index(2**24)
    yield made
    made.end()


def deliver(machine, index, word):
    """Publishes ten messages, and waits until the node has sent them."""
    lines = [f"{word} {number}" for number in range(10)]
    requests = len(index.hook.requests)
    subprocess.run(["mosquitto_pub", "-h", "127.0.0.1", "-p", str(machine.ports[1883]), "-q", "1", "-t", "readings/a", "-l"],
                   input="\n".join(lines) + "\n", text=True, check=True, timeout=LIMIT)
    machine.wait(lambda: any(lines[-1].encode() in request.body for request in index.hook.requests[requests:]), "a request",
                 machine.seconds() + LIMIT)
    return lines


def messages(index):
    with index.lock:
        return {document["message"] for document in index.stored["logs"].documents.values()}


def copy(source, target):
    subprocess.run(["cp", "--sparse=always", "--reflink=auto", source, target], check=True)


def test_the_first_events_after_a_resume_are_stored(new_machine, index, tmp_path):
    (tmp_path / "posthouse.toml").write_text(GATEWAY.format(server=f"{SERVERS}:{index.port}"))
    machine = new_machine(files=[tmp_path / "posthouse.toml"], memory=256, shell=False, servers=[index.port],
                          ports={1883: free_port()})
    machine.start().wait_for_mqtt(LIMIT)
    sent = deliver(machine, index, "early")

    machine.monitor("migrate_set_parameter max-bandwidth 10G", f'migrate -d "exec:cat > {tmp_path}/memory"')
    machine.wait(lambda: "postmigrate" in machine.monitor("info status"), "the snapshot", machine.seconds() + LIMIT)
    copy(machine.disk, tmp_path / "disk")
    machine.monitor("cont")
    sent += deliver(machine, index, "forgotten")
    machine.wait(lambda: messages(index) == set(sent), "the documents", machine.seconds() + LIMIT)

    machine.power_cut()
    shutil.move(tmp_path / "disk", machine.disk)
    machine.arguments += ["-incoming", f"exec:cat {tmp_path}/memory"]
    machine.start().wait_for_mqtt(LIMIT)
    assert "BdsDxe" not in machine.serial(), "the machine has booted instead of resuming"
    # The retry of a request is the hard case: the server may have stored its first attempt.
    index.loses_request = True
    sent += deliver(machine, index, "new")
    machine.wait(lambda: messages(index) == set(sent), "the new documents", machine.seconds() + 120)
