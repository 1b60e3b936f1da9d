"""The page of the settings: the common ones first, then each table, with its tuning keys apart.

The texts come from `posthouse config reference`. A setting that neither list names appears as an ordinary one.
"""
import dataclasses
import re

from pages import NOTICE, plain, table

# The settings that a first installation needs, by task. Their texts are for a newcomer; the program's own cover all cases.
COMMON = {
    "Every node": {
        "node.name": "The node's unique name, by default the host name. With TLS, its certificate must have this name.",
        "node.data_dir": "Where queues and sessions are stored. Put it on a disk that can hold your longest outage.",
        "tls.ca": "The CA of all nodes. Links between machines need [TLS](../certificates.md).",
        "tls.cert": "This node's certificate.",
        "tls.key": "Its private key.",
        "api.bind": "The address of [the dashboard](../dashboard.md), the API and the metrics. Without it, they have no port."},
    "Serve MQTT clients": {
        "listener.bind": "The address for MQTT clients. Except on loopback, they need [a login](../access.md).",
        "listener.tls": "Use TLS on that address.",
        "broker.session_expiry": "How long an offline MQTT 3 client keeps its session and messages. Default: no limit."},
    "Collect logs": {
        "agent.dir": "Where your programs [append lines to files](../files.md). The node deletes the files after delivery.",
        "agent.directory.dir": "A directory of existing logs [to tail](../agent.md). The node only reads them.",
        "input.protocol": "`http`, `syslog` or `otlp`, to accept [logs over the network](../inputs.md).",
        "input.bind": "The address of that input."},
    "Send events on": {
        "route.categories": "The categories that [a route](../routes.md) takes. A route without a selection takes the rest.",
        "route.topics": "The MQTT topics that it takes.",
        "route.to": "Its targets: `\"files\"`, local MQTT subscribers, or the names of upstreams.",
        "route.spool.size_max": "The limit of [its queue](../buffering.md). Without it, the queue can fill the disk.",
        "upstream.addresses": "The remote nodes or servers of an upstream.",
        "upstream.protocol": "`link` for other nodes, or the protocol of [another system](../outputs.md)."},
    "Receive and store events": {
        "receiver.link": "The address at which this node accepts events from other nodes.",
        "receiver.dir": "Where routes to `\"files\"` write the events, for [consumers](../consumers.md) to read.",
        "receiver.retain_age": "Delete stored events after this time.",
        "receiver.retain_size": "Delete the oldest ones above this size. Without either setting, the node deletes none."},
}

# Timers, buffers and internal limits, by table. A choice between behaviours is not a tuning key, however rare it is.
ADVANCED = {
    "node": "disk_reserve sync_interval",
    "agent": "rotate_size rotate_age rescan_interval owner_categories_max delete_grace sync",
    "agent.category": "multiline_lines multiline_bytes multiline_timeout",
    "receiver": "connections_max categories_max peer_categories_max memory_max staging_max stream_ttl",
    "input": "categories_max request_max request_timeout memory_max connections_max idempotency_ttl idempotency_keys_max",
    "upstream": "window_max connections connect_timeout request_timeout resume_timeout strict_give_up keep_alive "
                "bridge_flag inflight_max batch_max batch_interval",
    "broker": "workers connect_timeout keep_alive_max inflight_max topic_levels_max wildcard_levels_max topic_alias_max "
              "client_id_max awaiting_rel_max sessions_per_user_max sessions_per_address_max subscriptions_max delayed_max "
              "sys_interval retained_per_user_max",
    "broker.jwt": "jwks_refresh",
    "broker.http": "request_timeout requests_max",
    "broker.http_authz": "request_timeout requests_max cache_ttl cache_max",
    "broker.overload_protection": "lag_max",
    "cluster": "spool_max replicant_expiry peer_timeout imbalance_after imbalance_connections_min",
    "cluster.store": "heartbeat_interval election_timeout quota",
    "fleet": "gateways_max poll updates_max",
    "fleet.manager": "certificate_life absent_max",
    "system": "uplink_check",
}

HEAD = """# Settings

Begin with [the common settings](#common-settings). They are enough for a first broker, edge, relay or receiver, if you also give
each route, upstream and input a `name`. [All settings](#all-settings) follow by table. Those marked **advanced** are timers,
buffers and internal limits. Change them only if an alarm, a measurement or a page of this manual gives you a reason.

Write sizes as `"10MiB"` or `"10MB"`, durations as `"30s"` or `"7d"`, and rates as `"8MiB/s"`. A table in double brackets may be
repeated. [A reload applies a change](../configuration.md), except where a row notes a restart.
`posthouse config reference` prints the same settings as [a file with examples](../../config/posthouse.toml).
"""

ALL = """
## All settings

A setting marked "required" is needed only if you write its table. In a cluster, a *node setting* comes from each node's own file,
and all others are [shared](../configuration.md#in-a-cluster).
"""


@dataclasses.dataclass
class Setting:
    name: str
    meaning: str
    values: str  # type and range
    default: str
    notes: list[str]  # such as "node setting"


@dataclasses.dataclass
class Table:
    header: str
    meaning: str
    settings: list[Setting]


def setting(name: str, comment: list[str]) -> Setting:
    """The comment ends with lines such as `(size: 1KiB .. 4MiB; default "1MiB"; node setting)`."""
    start = max(index for index, line in enumerate(comment) if line.startswith("("))
    values, default, *notes = " ".join(comment[start:])[1:-1].split("; ")
    default = f"`{default.removeprefix('default ')}`" if default.startswith("default ") else default
    return Setting(name, " ".join(comment[:start]), values, "" if default == "no fixed default" else default, notes)


def tables(reference: str) -> dict[str, Table]:
    found: dict[str, Table] = {}
    current = ""
    comment: list[str] = []
    for line in reference.split("\n"):
        if line.startswith("# "):
            comment.append(line[2:])
            continue
        if header := re.fullmatch(r"#(\[+([\w.]+)\]+)", line):
            current = header[2]
            found[current] = Table(header[1], " ".join(comment), [])
        elif key := re.match(r"#(\w+) = ", line):
            found[current].settings.append(setting(f"{current}.{key[1]}", comment))
        comment = []
    return found


def full_row(one: Setting, is_advanced: bool) -> list[str]:
    notes = "".join(f" *{note.capitalize()}.*" for note in one.notes)
    return [f"`{one.name.rpartition('.')[2]}`" + (" **advanced**" if is_advanced else ""), plain(one.meaning) + notes,
            plain(one.values), one.default]


def text(reference: str) -> str:
    all_tables = tables(reference)
    settings = {one.name: one for section in all_tables.values() for one in section.settings}
    advanced = {f"{section}.{key}" for section, keys in ADVANCED.items() for key in keys.split()}
    if unknown := sorted(advanced.union(*COMMON.values()) - set(settings)):
        raise SystemExit(f"{__file__} lists settings that the program does not have: {', '.join(unknown)}")

    out = NOTICE + HEAD + "\n## Common settings\n"
    for task, texts in COMMON.items():
        out += f"\n### {task}\n\n" + table(("setting", "meaning", "default"), (
            (f"`{name}`", purpose, settings[name].default.removeprefix("required")) for name, purpose in texts.items()))
    out += ALL
    for section in all_tables.values():
        ordered = sorted(section.settings, key=lambda one: one.name in advanced)
        out += f"\n### `{section.header}`\n\n{plain(section.meaning)}\n\n"
        out += table(("setting", "meaning", "values", "default"), (full_row(one, one.name in advanced) for one in ordered))
    return out
