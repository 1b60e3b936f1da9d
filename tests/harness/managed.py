"""A fleet of real processes, set up with the verbs of the manual. Only paths and timers differ from its files."""
import contextlib
import ssl
import subprocess
import tomllib

from harness import link, readers, toml_text, writers
from harness.fleet_verbs import init_fleet, must
from harness.node import UnixConnection
from harness.pki import Pki
from harness.waiting import patience, wait_until

ASK, ANSWER = 23, 24
CERTIFICATE, STANDING, PROGRESS, DOCUMENT, UPDATE = range(1, 6)
OK, REFUSED, UNAVAILABLE = range(3)
TO_FILES = [{"name": "all", "to": ["files"]}]
RELAYS = [{"name": "relay*", "relays": ["*"]}]
TEMPLATE = """[node]
site = "${value.site}"
[agent]
dir = "${value.folder}"
mode = "spool"
[[upstream]]
name = "datacenter"
addresses = ["${value.address}"]
[[route]]
name = "all"
to = ["datacenter"]
"""


def own_state(node):
    return node.request("GET", "/fleet/self").document


def wait_alarm(node, code, text):
    def alarms():
        return (node.status_or_none() or {}).get("alarms", [])
    wait_until(lambda: any(one["code"] == code and text in one["text"] for one in alarms()), 60,
               lambda: f"{code} with {text!r} at {node.name}: {alarms()}", step=0.2)


def wait_enrolled(*gateways):
    for one in gateways:
        wait_until(lambda: (state := own_state(one))["enrolled"] and state["contact_at"] and not state["trouble"], 90,
                   lambda: str(own_state(one)), step=0.1)


def connect(node, tls=None):
    """Returns a connection to the link port with the certificate of a table [tls], or without one."""
    context = ssl.create_default_context(cafile=node.tables["tls"]["ca"])
    if tls:
        context.load_cert_chain(tls["cert"], tls["key"])
    peer = link.Peer(node.link_port, patience(30))
    peer.socket = context.wrap_socket(peer.socket, server_hostname="127.0.0.1")
    return peer


def ask(peer, kind, origin, body, hops=0):
    """Returns status and body of the answer."""
    peer.send(link.frame(ASK, bytes([1, kind, hops]) + link.sized(origin) + link.sized(body)))
    answer = link.Reader(peer.wait_for(ANSWER)[1][1:])
    return answer.fixed("B"), answer.sized()


def ask_as_agent(node, kind, body):
    """Returns status and body of the HTTP response."""
    with contextlib.closing(UnixConnection(node.tables["api"]["socket"], patience(60))) as api:
        api.request("POST", "/api/v5/fleet/self/requests", bytes([kind]) + link.sized(body) + b"\0")
        response = api.getresponse()
        return response.status, response.read()


def files_of(gateway):
    return {"cert": gateway.data / "fleet/node.crt", "key": gateway.data / "fleet/node.key"}


class Fleet:
    def __init__(self, net, *names):
        """`names` are further options of `pki issue` for manager and relays."""
        self.names = names
        self.net, self.folder = net, net.folder / "operator"
        self.table = init_fleet(net, "operator")
        self.pki = self.manager = None
        self.agents, self.written = {}, {}

    def end(self):
        for name in list(self.agents):
            self.kill_agent(name)
            print(f"--- agent of {name}\n" + (self.net.folder / name / "agent.log").read_text()[-2500:])

    # --- nodes

    def add_manager(self, manager=None, **tables):
        self.pki = Pki(self.net, "pki")
        table = {**self.table, "manager": {**self.table["manager"], **(manager or {})}}
        self.manager = self.net.node("fra", receiver={"peer": RELAYS}, routes=TO_FILES, tls=self.pki.issue("fra", *self.names),
                                     fleet=table, **tables)
        return self.manager

    def add_managers(self, make_cluster):
        cluster = make_cluster("abc", etcd=True, route=TO_FILES, fleet=self.table)
        for node in cluster:
            node.tables["receiver"] = {"link": f"127.0.0.1:{self.net.ports.take()}", "dir": node.folder / "events"}
            node.write_config()
        self.manager = cluster.nodes[0]
        return cluster.start()

    def add_relay(self, name="relay", upstream=None, **keys):
        table = tomllib.loads((self.folder / "relay.toml").read_text())["fleet"]
        return self.net.relay(name, [self.manager], upstream=upstream, tls=self.pki.issue(name, *self.names),
                              fleet={**table, "upstream": "far", "poll": "1s", **keys})

    def invite(self, names, *options, via=None):
        return must(self.manager, "fleet", "invite", names, "--address", (via or self.manager).link, *options)

    def add_gateway(self, name, *options, via=None, invitation=None, folder=None, **keys):
        invitation = invitation or self.invite(name, *options, via=via)
        seed = tomllib.loads(invitation["configuration"])
        if via:
            seed["upstream"][0]["addresses"] = [via.link]
        authority = self.net.folder / (folder or name) / "ca.crt"
        agent = {key: value for key, value in seed["agent"].items() if key != "dir"}
        node = self.net.node(folder or name, node={"name": name}, agent=agent, upstream=seed["upstream"], routes=seed["route"],
                             tls={**seed["tls"], "ca": authority}, fleet={**seed["fleet"], "poll": "1s", **keys})
        authority.write_text(invitation["authorities"])
        return node

    def start_gateways(self, *names, allow="config", via=None):
        """Returns enrolled gateways whose agents run."""
        gateways = [self.add_gateway(name, "--allow", allow, via=via).start() for name in names]
        wait_enrolled(*gateways)
        for one in gateways:
            self.start_agent(one)
        return gateways

    def start_agent(self, node):
        with open(node.folder / "agent.log", "ab") as log:
            self.agents[node.name] = subprocess.Popen([node.program, "fleet", "agent", "-c", node.config_path],
                                                      stdout=log, stderr=log)

    def kill_agent(self, name):
        agent = self.agents.pop(name)
        agent.kill()
        agent.wait()

    # --- events

    def write(self, *gateways, count=100):
        for one in gateways:
            first = self.written.get(one.name, 0)
            writers.append_lines(one.source_dir / "clicks/1.log", one.name, first, count)
            self.written[one.name] = first + count

    def received(self):
        return readers.lines_so_far(self.manager.events_dir, "clicks")

    def check_delivered(self):
        wait_until(lambda: len(self.received()) >= sum(self.written.values()), 120, "all events", step=0.1)
        readers.check_once([self.received()], self.written)

    # --- plans

    def describe(self, gateways, template=TEMPLATE, site="planned", address=None, **keys):
        rows = [f"{one.name};{site};{one.source_dir};{address or one.tables['upstream'][0]['addresses'][0]}" for one in gateways]
        (self.folder / "gateways.csv").write_text(
            "\r\n".join(["\ufeffShops;;;", ";;;", "Name;Site;Folder;Address", *rows, ";;;", ""]))
        (self.folder / "gateway.toml").write_text(template or "")
        group = {"name": "shops", "gateways": "gateways.csv", "template": template and "gateway.toml", "soak": "0s", **keys}
        (self.folder / "fleet.toml").write_text(toml_text.document({"group": [group]}))

    def sign(self, *options):
        return subprocess.run([self.net.program, "fleet", "sign", self.folder, *options], capture_output=True, text=True)

    def apply(self, *options):
        signed = self.sign(*options)
        assert signed.returncode == 0, signed.stderr
        must(self.manager, "fleet", "apply", text=signed.stdout)
        return signed.stdout

    def roll_out(self, gateways, *options, **keys):
        self.describe(gateways, **keys)
        return self.apply(*options)

    def rollout(self):
        return self.manager.request("GET", "/fleet/rollouts").document["data"][0]

    def places(self):
        return self.manager.request("GET", "/fleet/rollouts/shops/gateways").document["data"]

    def phases(self):
        return sorted(row["phase"] for row in self.places())

    def wait_phases(self, *phases, seconds=90):
        """Returns the row with the most trouble."""
        wait_until(lambda: self.phases() == sorted(phases), seconds, lambda: f"{phases}: {self.places()}", step=0.1)
        return self.places()[0]
