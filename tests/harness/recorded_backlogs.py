"""Recordings of further kinds of data, each in one archive. One program records them, and another one continues."""
import contextlib
import json

from harness import previous, recorded_copies, recorded_events, recorded_messages, recorded_operations

FIRST_PORT = 14940
# By the path of the archive within the folder of a release.
BACKLOGS = {
    "backlogs/tailed-log": recorded_events.TailedLog,
    "backlogs/chunks": recorded_events.Chunks,
    "backlogs/outputs": recorded_events.Outputs,
    "backlogs/requests": recorded_events.Requests,
    "backlogs/commands": recorded_messages.Commands,
    "backlogs/moves": recorded_messages.Peers,
    "backlogs/mirror": recorded_messages.Mirror,
    "operations/evacuation": recorded_messages.Evacuation,
    "operations/repairs": recorded_operations.Repairs,
    "operations/logins": recorded_operations.Logins,
    "operations/diagnostics": recorded_operations.Manager,
    "copies/letters": recorded_copies.Letters,
    "copies/doubts": recorded_copies.Doubts,
    "copies/failover": recorded_copies.Failover,
    "copies/wills": recorded_copies.Wills,
    "copies/bridge": recorded_copies.Bridge,
    "copies/takeover": recorded_copies.Takeover,
}


def of(release):
    """Returns the names of the backlogs that a release has recorded."""
    return [name for name in BACKLOGS if not {name, name.split("/")[0]} & set(release.lacks)]


@contextlib.contextmanager
def backlog_of(net, program, name, now):
    """`net` is one of previous.neutral_net(), with the program under test. The nodes run `program`."""
    library, net.program = net.program.parent / "tests/libfixed_identity.so", program
    with previous.fixed_ports(net, FIRST_PORT), previous.clock_at(now), contextlib.ExitStack() as servers:
        yield BACKLOGS[name](net, servers, now, library)


def record(net, program, name, folder, at):
    with backlog_of(net, program, name, at) as backlog:
        facts = {"facts": backlog.fill(), "time": int(backlog.now)}
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / f"{name}.json").write_text(json.dumps(facts) + "\n")
        previous.pack(folder / f"{name}.tar.xz", net.folder, backlog.places())


def check(net, program, name, folder):
    recorded = json.loads((folder / f"{name}.json").read_text())
    previous.unpack(folder / f"{name}.tar.xz", net.folder)
    with backlog_of(net, program, name, recorded["time"] + 600) as backlog:
        backlog.check(recorded["facts"])
        net.stop()
