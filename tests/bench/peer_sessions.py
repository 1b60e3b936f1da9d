"""For peers.py: durable sessions with three copies on three nodes of posthouse, NATS and RabbitMQ."""
import functools
import json
import os
import re
import secrets
import subprocess

import jetstream
from harness.cluster import Cluster
from servers import Absent, Server, find
from two_nodes import BROKER

INFLIGHT = 32  # unacknowledged messages to a subscriber: the default of posthouse, for all systems


def output_of(*command, environment=None, seconds=60):
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, env=environment, timeout=seconds)
    assert done.returncode == 0, done.stderr[-1000:]
    return done.stdout


def mqtt_load(asked, port, messages, seconds, offline):
    words = output_of(asked.load, f"127.0.0.1:{port}", f"pairs={asked.pairs}", f"window={asked.window}", f"messages={messages}",
                      f"payload={asked.payload}", f"ms={seconds * 1000:.0f}", f"offline={offline:d}",
                      seconds=seconds + 400).split()
    return dict(zip(words[::2], map(float, words[1::2])))


def warm_rows(asked, load):
    """Creates the sessions with a short run of `load`, and returns the rows."""
    load(asked.window, 0.3, False)
    return {title: functools.partial(load, asked.messages, asked.seconds, offline)
            for title, offline in (("connected", False), ("offline, then drain", True))}


def posthouse(asked, net, stack):
    cluster = Cluster(net, "abc", etcd=True, broker=BROKER | {"inflight_max": INFLIGHT}, cluster={"replicas": 2}).start()
    rows = warm_rows(asked, functools.partial(mqtt_load, asked, cluster.nodes[0].mqtt_port))
    return [node.pid for node in cluster.wait_replicas()], rows


def nats(asked, net, stack, sync):
    program = find("nats-server", "BENCH_NATS")
    version = output_of(program, "--version").strip()
    if [int(number) for number in re.findall(r"\d+", version)[:2]] < [2, 10]:
        raise Absent(f"{version} lacks sync_interval; set BENCH_NATS to 2.10 or later")
    ports, routes, mqtt_ports = ([net.ports.take() for _ in range(3)] for _ in range(3))
    servers = []
    for n in range(3):
        config = {"server_name": f"n{n}", "listen": f"127.0.0.1:{ports[n]}",
                  "jetstream": {"store_dir": str(net.folder / f"n{n}"), **({"sync_interval": "always"} if sync else {})},
                  "cluster": {"name": "bench", "listen": f"127.0.0.1:{routes[n]}",
                              "routes": [f"nats://127.0.0.1:{port}" for port in routes if port != routes[n]]}}
        if asked.nats_mqtt:
            config["mqtt"] = {"listen": f"127.0.0.1:{mqtt_ports[n]}", "stream_replicas": 3, "max_ack_pending": INFLIGHT}
        (net.folder / f"n{n}.conf").write_text(json.dumps(config, indent=1))
        servers.append(Server(stack, net.folder / f"n{n}.log", [program, "-c", f"n{n}.conf"]).wait_port(ports[n]))
    leader = jetstream.create_stream(ports[0])  # also with MQTT, because it waits for the cluster
    if asked.nats_mqtt:
        rows = warm_rows(asked, functools.partial(mqtt_load, asked, mqtt_ports[0]))
        jetstream.replicated(ports[0], "STREAM.INFO.$MQTT_msgs")
    else:
        jetstream.create_consumers(ports[0], asked.pairs, INFLIGHT)
        rows = warm_rows(asked, functools.partial(jetstream.load, asked, ports[int(leader[1:])]))
    return [server.pid for server in servers], rows


def rabbitmq_node(net, name, names, port):
    """Writes the files of a node, and returns its environment variables."""
    (net.folder / "plugins").write_text("[rabbitmq_mqtt].\n")
    config = {"listeners.tcp": "none", "distribution.listener.interface": "127.0.0.1", "log.console": "true", "log.file": "false",
              "log.console.level": "warning", "mqtt.listeners.tcp.1": f"127.0.0.1:{port}", "mqtt.allow_anonymous": "true",
              "mqtt.durable_queue_type": "quorum", "mqtt.prefetch": INFLIGHT,
              "cluster_formation.peer_discovery_backend": "classic_config",
              **{f"cluster_formation.classic_config.nodes.{n}": each for n, each in enumerate(names, 1)}}
    (net.folder / f"{name}.conf").write_text("".join(f"{key} = {value}\n" for key, value in config.items()))
    files = {"CONFIG_FILE": f"{name}.conf", "MNESIA_BASE": name, "LOG_BASE": "logs", "ENABLED_PLUGINS_FILE": "plugins"}
    return {"RABBITMQ_NODENAME": name, "RABBITMQ_DIST_PORT": str(net.ports.take()),
            **{f"RABBITMQ_{key}": str(net.folder / file) for key, file in files.items()}}


def rabbitmq(asked, net, stack):
    # Debian's wrapper on PATH changes to another user, so the script behind it comes first.
    program = find("rabbitmq-server", "BENCH_RABBITMQ", "/usr/lib/rabbitmq/bin")
    epmd_port = net.ports.take()
    environment = {
        "PATH": f"{program.parent}:{os.environ['PATH']}", "HOME": str(net.folder), "LANG": "C.UTF-8",
        "ERL_EPMD_ADDRESS": "127.0.0.1", "ERL_EPMD_PORT": str(epmd_port),
        "RABBITMQ_CONF_ENV_FILE": str(net.folder / "none"), "RABBITMQ_ADVANCED_CONFIG_FILE": str(net.folder / "none.config"),
        # The syslog client opens a UDP socket during the start, even if it is not used.
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-syslog protocol {rfc3164,udp,[{ip,{127,0,0,1}}]}",
        # For each Erlang process, also that of rabbitmqctl. Busy waiting of the schedulers would count as CPU time.
        "ERL_ZFLAGS": "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1} +sbwt none +sbwtdcpu none +sbwtdio none"}
    (net.folder / ".erlang.cookie").touch(0o600)
    (net.folder / ".erlang.cookie").write_text(secrets.token_hex())
    epmd = Server(stack, net.folder / "epmd.log", ["epmd"], environment).wait_port(epmd_port)
    control = functools.partial(output_of, program.with_name("rabbitmqctl"), environment=environment)
    ports = {f"r{n}@localhost": net.ports.take() for n in range(3)}
    first = next(iter(ports))
    if int((version := control("-n", first, "version").strip()).split(".")[0]) < 4:
        raise Absent(f"found {version}; set BENCH_RABBITMQ to 4.0 or later")
    servers = [Server(stack, net.folder / f"{name}.log", [program], environment | rabbitmq_node(net, name, ports, port))
               for name, port in ports.items()]
    for server, port in zip(servers, ports.values()):
        server.wait_port(port)
    rows = warm_rows(asked, functools.partial(mqtt_load, asked, ports[first]))
    queues = json.loads(control("-n", first, "list_queues", "type", "online", "--formatter", "json"))
    assert [(queue["type"], len(queue["online"])) for queue in queues] == [("quorum", 3)] * asked.pairs, f"queues: {queues}"
    return [server.pid for server in (epmd, *servers)], rows


SYSTEMS = {"posthouse": posthouse,
           "NATS, sync always": functools.partial(nats, sync=True),
           "NATS, no sync (weaker)": functools.partial(nats, sync=False),
           "RabbitMQ, quorum queues": rabbitmq}
