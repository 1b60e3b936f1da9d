"""[[input]] with the protocol syslog (docs/inputs.md), with the real logger and rsyslog."""
import concurrent.futures
import json
import socket
import subprocess
import time

import pytest

from harness import readers, writers
from harness.disk_faults import disk  # noqa: F401
from harness.disks import alarm_codes, fill, needs_root, small_disk  # noqa: F401
from harness.senders import check_audit, connect, input_node, numbers, port_of, reload, stored, wait_number
from harness.tls_gateway import authority  # noqa: F401
from harness.waiting import eventually, wait_until


def send_datagrams(node, datagrams, source="127.0.0.1"):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.bind((source, 0))
        for datagram in datagrams:
            sender.sendto(datagram, ("127.0.0.1", port_of(node)))


def messages(program, source, count):
    return b"".join(b"<13>%s: %s" % (program.encode(), writers.line(source, number)) for number in range(count))


def texts(lines):
    return [line.split(b": ", 1)[1] for line in lines]


def test_a_line_that_is_not_syslog_stays_whole(net):
    node = input_node(net, "syslog", format="json").start()
    whole = ["2027-01-02 03:04:05 INFO started the worker", "2027-01-02T03:04:05Z request failed: timeout",
             "Jan  2 03:04:05 started the worker", "ValueError: no number"]
    headers = ["Jan  2 03:04:05 nas backup: done", "2027-01-02T03:04:05+01:00 nas backup[4]: done"]
    with connect(node) as sender:
        sender.sendall("".join(f"{line}\n" for line in whole + headers).encode())
    events = [json.loads(line) for line in stored(node, "in", len(whole + headers))]
    assert [(one["message"], one.get("unparsed"), one.get("host"), one.get("program")) for one in events] == [
        *((line, True, None, None) for line in whole), *[("done", None, "nas", "backup")] * len(headers)]


def test_logger_sends_each_format_over_each_transport(net):
    node = input_node(net, "syslog", format="json", category="{program}_{facility}").start()
    ways = [[*transport, form] for transport in (["--udp"], ["--tcp"], ["--tcp", "--octet-count"])
            for form in ("--rfc3164", "--rfc5424")]
    for count, way in enumerate(ways, 1):
        subprocess.run(["logger", "-n", "127.0.0.1", "-P", str(port_of(node)), "-t", "app", "--id=7", "-p", "local3.err", *way,
                        f'say "grün" {count}'], check=True)
        event = json.loads(stored(node, "app_local3", count)[-1])
        assert (event["message"], event["severity"], event["pid"], event["peer"]) == (
            f'say "grün" {count}', "err", "7", "127.0.0.1")
        assert socket.gethostname().startswith(event["host"]) and ("data" in event) == ("--rfc5424" in way)
    check_audit(node)


@pytest.mark.parametrize("framing, tls", [("traditional", False), ("octet-counted", False), ("octet-counted", True)])
def test_rsyslog_forwards_its_messages(net, authority, tmp_path, framing, tls):  # noqa: F811
    server, client = authority.issue("gw"), authority.issue("relay")
    node = input_node(net, "syslog", format="json", category="{host}",
                      **({"tls": True, "cert": server[0], "key": server[1], "ca": authority.ca} if tls else {})).start()
    (tmp_path / "source.log").write_bytes(b"".join(writers.line("a", number) for number in range(5000)))
    driver = ('StreamDriver="gtls" StreamDriverMode="1" StreamDriverAuthMode="x509/certvalid" '
              'template="RSYSLOG_SyslogProtocol23Format"')
    (tmp_path / "rsyslog.conf").write_text(f"""
        global(workDirectory="{tmp_path}" localHostname="switch-1" defaultNetstreamDriverCAFile="{authority.ca}"
               defaultNetstreamDriverCertFile="{client[0]}" defaultNetstreamDriverKeyFile="{client[1]}")
        module(load="imfile")
        input(type="imfile" file="{tmp_path}/source.log" tag="app:" ruleset="out")
        ruleset(name="out") {{
            action(type="omfwd" target="127.0.0.1" port="{port_of(node)}" protocol="tcp" TCP_Framing="{framing}"
                   {driver if tls else ""})
        }}""")
    with subprocess.Popen(["/usr/sbin/rsyslogd", "-n", "-f", tmp_path / "rsyslog.conf", "-i", tmp_path / "pid"]) as rsyslog:
        try:
            lines = stored(node, "switch-1", 5000)
        finally:
            rsyslog.kill()
    readers.check_once([[json.loads(line)["message"].encode() for line in lines]], {"a": 5000})


def test_a_zero_byte_ends_only_the_messages_of_senders_that_frame_with_it(net):
    node = input_node(net, "syslog").start()
    with connect(node) as sender:
        sender.sendall(b"<13>app: a\0b\n<13>one\0<13>two\0")
        assert stored(node, "in", 3) == [b"<13>app: a\0b", b"<13>one", b"<13>two"]  # while the connection is open


def test_routers_have_a_host_and_a_text_that_resembles_a_header_stays_whole(net):
    node = input_node(net, "syslog", format="json").start()
    with connect(node) as sender:
        sender.sendall(b"<187>41: pe1 RP/0/RSP0/CPU0:Jan  2 03:04:05.678 UTC: ifmgr[130]: down\n"
                       b"<188>2027-01-02 03:04:05 sw1 %%01IFNET/4/LINK_STATE(l)[9]:down\n<14>1 job has failed today\n")
    assert [(event.get("host"), event["message"]) for event in map(json.loads, stored(node, "in", 3))] == [
        ("pe1", "down"), ("sw1", "down"), (None, "1 job has failed today")]


def test_no_byte_of_a_connection_is_discarded(net):
    node = input_node(net, "syslog").start()
    long = b"<13>" + b"x" * 100_000
    with connect(node) as sender:
        sender.sendall(b"no header \xff\r\n<13>zero\0" + b"9 <13>a\nb\\n" + long + b"\n50 <13>cut")
    assert stored(node, "in", 6) == [b"no header \xff", b"<13>zero", b"<13>a#012b\\n", long[:65536], long[65536:], b"<13>cut"]
    assert [numbers(node)[key] for key in ("unparsed", "split", "cut")] == [1, 1, 1]


@pytest.mark.parametrize("limit", [{"categories_max": 2}, {"receiver": {"categories_max": 3}}])
def test_lines_beyond_the_limit_of_categories_are_kept(net, limit):
    node = input_node(net, "syslog", category="{host}", **limit)
    node.start()
    hosts = [b"in", b"../../a"] if "categories_max" in limit else [b"in", b"../../a", b"b"]
    for count, host in enumerate(hosts + [b"late"], 1):
        send_datagrams(node, [b"<13>1 - %s - - - - x\n" % host])
        wait_number(node, "stored", count)
    assert readers.lines(node.events_dir, "in")[1:] == [b"<13>1 - late - - - - x"] and readers.lines(node.events_dir, "_._.._a")
    assert numbers(node)["other_category"] == 1
    wait_until(lambda: "input_categories_full" in alarm_codes(node))


def test_allow_from_applies_to_datagrams_and_connections(net):
    node = input_node(net, "syslog", allow_from=["127.0.0.2/31"], category="{peer}").start()
    for source in ("127.0.0.1", "127.0.0.3"):
        send_datagrams(node, [b"<13>udp"], source)
        with connect(node, source) as sender:
            sender.sendall(b"<13>tcp\n")
    assert sorted(stored(node, "127.0.0.3", 2)) == [b"<13>tcp", b"<13>udp"]
    wait_number(node, "refused_senders", 2)


@pytest.mark.parametrize("keys, peer", [({}, "127.0.0.1"), ({"proxy_protocol": True, "transport": "tcp"}, "192.0.2.7")],
                         ids=["ignored", "trusted"])
def test_a_proxy_header_is_no_event(net, keys, peer):
    node = input_node(net, "syslog", category="{peer}", **keys).start()
    for header in (b"PROXY TCP4 192.0.2.7 192.0.2.1 5000 514\r\n",
                   b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c" + bytes([192, 0, 2, 7, 192, 0, 2, 1, 19, 136, 2, 2])):
        with connect(node) as sender:
            sender.sendall(header + b"<13>text\n")
    assert stored(node, peer, 2) == [b"<13>text"] * 2
    assert ("proxy_header_ignored" in node.log()) == (not keys)


def test_datagrams_that_the_kernel_drops_are_counted(net):
    node = input_node(net, "syslog").start()
    node.freeze()
    send_datagrams(node, [b"<13>" + b"x" * 1000] * 20_000)
    node.thaw()
    wait_until(lambda: (now := numbers(node))["stored"] + now["dropped_kernel"] == 20_000, 30, lambda: str(numbers(node)))

    @eventually
    def _():
        assert 0 < len(readers.lines(node.events_dir, "in")) == 20_000 - numbers(node)["dropped_kernel"] < 20_000
    wait_until(lambda: "input_drops" in alarm_codes(node))
    check_audit(node)


def test_a_reload_closes_no_socket_and_loses_no_line(net):
    node = input_node(net, "syslog").start()
    sent = 0
    with connect(node) as sender, concurrent.futures.ThreadPoolExecutor(1) as pool:
        for turn in range(5):
            node.tables["receiver"]["categories_max"] = 100 + turn
            reloaded = pool.submit(reload, node)
            while not reloaded.done():
                sender.sendall(b"<13>app: " + writers.line("tcp", sent))
                send_datagrams(node, [b"<13>app: " + writers.line("udp", sent)])
                sent += 1
                time.sleep(0.002)
            assert reloaded.result() is None
    readers.check_once([texts(stored(node, "in", 2 * sent))], {"tcp": sent, "udp": sent})


def test_an_input_that_cannot_listen_leaves_the_previous_one_running(net):
    node = input_node(net, "syslog").start()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken, connect(node) as sender:
        taken.bind(("127.0.0.1", net.ports.take()))
        node.tables["input"].append({"name": "second", "protocol": "syslog", "bind": f"127.0.0.1:{taken.getsockname()[1]}"})
        assert "net.in_use" in reload(node)
        sender.sendall(b"<13>still\n")
        assert stored(node, "in", 1) == [b"<13>still"]
    assert reload(node) is None
    del node.tables["input"][0]
    assert reload(node) is None and [row["name"] for row in node.status()["inputs"]] == ["second"]


def test_an_input_keeps_its_name_while_its_lines_wait_and_a_new_name_changes_no_total(net):
    node = input_node(net, "syslog", category="q", receiver={"category": [{"match": ["q"], "quota": "4KiB"}]}).start()
    send_datagrams(node, [b"<13>" + b"x" * 5000])
    wait_number(node, "stored", 1)
    send_datagrams(node, [b"<13>waits"])
    wait_until(lambda: "input_blocked" in alarm_codes(node), 30)
    node.tables["input"][0]["name"] = "new"
    assert "input in has lines in memory that wait" in reload(node)
    node.tables["input"][0]["name"] = "in"
    del node.tables["receiver"]["category"]
    assert reload(node) is None and stored(node, "q", 2)[1] == b"<13>waits"
    node.tables["input"][0]["name"] = "new"
    assert reload(node) is None and node.route("all")["delivered"] == 2


def test_a_stop_stores_the_lines_that_have_arrived(net):
    node = input_node(net, "syslog").start()
    with connect(node) as sender:
        sender.sendall(b"<13>first\n<13>incomplete")
        wait_number(node, "stored", 1)
        node.freeze(mid_flight=True)
        send_datagrams(node, [b"<13>queued"] * 50)
        node.process.terminate()
        node.thaw()
        node.stop()
    node.start()
    assert sorted(readers.lines(node.events_dir, "in")) == [b"<13>first", b"<13>incomplete"] + [b"<13>queued"] * 50


def test_a_full_spool_holds_only_the_connections_of_its_categories(net):
    far = net.receiver()
    node = input_node(net, "syslog", category="{program}", memory_max="2MiB", tables={"upstreams": {"far": [far.link]}}, routes=[
        {"name": "up", "categories": ["up"], "to": ["far"], "spool": {"size_max": "1MiB"}},
        {"name": "all", "to": ["files"]}]).start()
    with connect(node) as held, connect(node) as other, concurrent.futures.ThreadPoolExecutor(1) as pool:
        held.settimeout(120)
        sending = pool.submit(held.sendall, messages("up", "a", 100_000))
        wait_until(lambda: "input_blocked" in alarm_codes(node) and numbers(node)["waiting_bytes"] >= 1 << 20, 30)
        other.sendall(messages("other", "b", 30_000))
        wait_until(lambda: node.route("all")["delivered"] == 30_000, 30)
        send_datagrams(node, [b"<13>up: dropped"])
        wait_number(node, "dropped_full", 1)
        assert numbers(node)["waiting_bytes"] < 2 << 20  # once
        check_audit(node)
        far.start()
        sending.result()
        wait_number(node, "stored", 130_000, 60)
    net.wait_drained(flush=False)
    readers.check_once([texts(readers.lines(far.events_dir, "up"))], {"a": 100_000})


@needs_root
def test_connections_wait_for_a_full_disk_and_lose_nothing(net, small_disk):  # noqa: F811
    node = input_node(net, "syslog", memory_max="1MiB")
    small_disk(node.events_dir, "64m")
    node.start()
    fill(node.events_dir / ".ballast")

    def send(source):
        with connect(node) as sender:
            sender.settimeout(120)
            sender.sendall(messages("app", source, 5000))
    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        sending = [pool.submit(send, f"s{number}") for number in range(12)]
        wait_until(lambda: "input_blocked" in alarm_codes(node) and numbers(node)["waiting_bytes"] >= 1 << 19, 30)
        assert numbers(node)["waiting_bytes"] < 3 << 19  # once
        (node.events_dir / ".ballast").unlink()
        assert [one.result() for one in sending] == [None] * 12
    readers.check_once([texts(stored(node, "in", 60_000))], {f"s{number}": 5000 for number in range(12)})
    check_audit(node)


def test_the_lines_of_a_failed_commit_are_written_again_in_order(net, disk):  # noqa: F811
    node = input_node(net, "syslog")
    failing = disk(node)
    failing.start()
    lines = messages("app", "a", 3000).splitlines(keepends=True)
    with connect(node) as sender:
        sender.sendall(b"".join(lines[:1000]))
        wait_number(node, "stored", 1000)
        failing.fail("write", node.events_dir)
        sender.sendall(b"".join(lines[1000:2000]))
        wait_until(lambda: "input_blocked" in alarm_codes(node), 30)
        sender.sendall(b"".join(lines[2000:]))
        wait_number(node, "waiting", 2000)
        failing.heal()
    readers.check_once([texts(stored(node, "in", 3000))], {"a": 3000})
    check_audit(node)
