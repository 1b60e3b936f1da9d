"""For peers.py: lines of 300 bytes from a file of an edge to a synced file of a receiver, with posthouse and with rsyslog."""
import functools
import subprocess
import time

from servers import Absent, Server, find
from harness.waiting import wait_until

SIZE = 300
FORM = b"%012d" + b"x" * (SIZE - 13) + b"\n"
ROUND_MIN, ROUND_MAX, RUN_MAX = 1000, 128_000, 1_000_000  # lines


class Lines:
    """Appends numbered lines to `source`, and looks for each of them in the files of `folder`."""

    def __init__(self, source, folder):
        self.source, self.folder, self.written, self.offsets = source, folder, 0, {}

    def new_lines(self):
        for path in self.folder.glob("*"):
            if path.is_file() and not path.is_symlink():
                with open(path, "rb") as file:
                    file.seek(self.offsets.get(path, 0))
                    data = file.read()
                    data = data[:data.rfind(b"\n") + 1]
                self.offsets[path] = self.offsets.get(path, 0) + len(data)
                yield from data.splitlines(keepends=True)

    def round(self, count):
        """Returns the number of lines that have arrived, with duplicates."""
        lines = [FORM % number for number in range(self.written, self.written + count)]
        missing, received = set(lines), 0
        self.written += count
        with open(self.source, "ab") as source:
            source.write(b"".join(lines))

        def complete():
            nonlocal received
            arrived = list(self.new_lines())
            received += len(arrived)
            missing.difference_update(arrived)
            return not missing
        wait_until(complete, 90, lambda: f"{len(missing):,} of {count:,} lines are missing")
        return received

    def run(self, seconds):
        """The rounds double, because the rates of the systems differ by orders of magnitude."""
        delivered, received, begun = 0, 0, time.monotonic()
        while not delivered or (time.monotonic() - begun < seconds and delivered < RUN_MAX):
            count = min(max(delivered, ROUND_MIN), ROUND_MAX)
            received += self.round(count)
            delivered += count
        took = time.monotonic() - begun
        return {"delivered": delivered, "duplicates": received - delivered, "delivered_per_s": delivered / took}


def warm_rows(asked, source, folder):
    lines = Lines(source, folder)
    lines.round(100)
    return {"edge and receiver": functools.partial(lines.run, asked.seconds)}


def posthouse(asked, net, stack):
    far = net.receiver().start()
    edge = net.edge("edge", [far], upstream={"compress": "none"}).start()
    (edge.source_dir / "clicks").mkdir()
    return [far.pid, edge.pid], warm_rows(asked, edge.source_dir / "clicks/202611300900.log", far.events_dir / "clicks")


DIRECT = 'queue.type="Direct"'
MEMORY = 'queue.type="FixedArray" queue.size="200000" queue.dequeueBatchSize="8192" queue.timeoutEnqueue="90000"'
DISK = ('queue.type="Disk" queue.filename="queue" queue.syncQueueFiles="on" queue.checkpointInterval="1" '
        'queue.size="200000" queue.dequeueBatchSize="1024" queue.timeoutEnqueue="90000"')


def rsyslog(asked, net, stack, edge_queue, far_queue):
    """RELP acknowledges a line when the receiver's queue has taken it. A direct queue has then synced the file."""
    program, port = find("rsyslogd", "BENCH_RSYSLOG"), net.ports.take()
    source, out = net.folder / "source.log", net.folder / "out"
    source.touch()

    def start(name, config):
        folder = net.folder / name
        folder.mkdir()
        (folder / "conf").write_text(f'global(workDirectory="{folder}" net.enableDNS="off")\n{config}\n')
        command = [program, "-n", "-f", folder / "conf", "-i", folder / "pid"]
        check = subprocess.run([*command, "-N1"], capture_output=True, text=True, timeout=30)
        if "could not load module" in check.stderr:
            raise Absent("rsyslog lacks the modules for RELP (package rsyslog-relp)")
        assert check.returncode == 0, check.stderr
        return Server(stack, folder / "log", command)

    far = start("far", f"""
        module(load="imrelp")
        template(name="line" type="string" string="%rawmsg%\\n")
        ruleset(name="store" {far_queue}) {{
            action(type="omfile" file="{out}/lines" template="line" sync="on" ioBufferSize="4m")
        }}
        input(type="imrelp" address="127.0.0.1" port="{port}" ruleset="store")""").wait_port(port)
    edge = start("edge", f"""
        module(load="imfile")
        module(load="omrelp")
        template(name="line" type="string" string="%rawmsg%")
        ruleset(name="forward" {edge_queue}) {{
            action(type="omrelp" target="127.0.0.1" port="{port}" template="line" windowSize="1024" action.resumeRetryCount="-1")
        }}
        input(type="imfile" file="{source}" tag="clicks" ruleset="forward")""")
    return [far.pid, edge.pid], warm_rows(asked, source, out)


SYSTEMS = {"posthouse": posthouse,
           "rsyslog, synced disk queue": functools.partial(rsyslog, edge_queue=DISK, far_queue=DIRECT),
           "rsyslog, no queues, synced file": functools.partial(rsyslog, edge_queue=DIRECT, far_queue=DIRECT),
           "rsyslog, memory queues (weaker)": functools.partial(rsyslog, edge_queue=MEMORY, far_queue=MEMORY)}
