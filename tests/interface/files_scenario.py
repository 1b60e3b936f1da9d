"""The verbs that work on files: checks, certificates, migrations, revisions of the configuration, and backups."""
import json

from harness import toml_text

LISTENER = '[[listener]]\nbind = "127.0.0.1:1883"\n'


def add_usage(probe):
    for case, words in {"no verb": [], "unknown verb": ["none"], "group without a verb": ["users"], "help": ["--help"],
                        "unknown flag": ["version", "--none"], "missing argument": ["pki", "init"],
                        "version": ["--version"]}.items():
        probe.listing.add(f"run ({case}): exit", probe.run(*words).returncode)
    probe.verb(None, "version")
    for verb in ("run", "status", "spool list"):
        probe.verb("none.toml", verb, case="no configuration")


def add_checks(probe):
    node = f'[node]\ndata_dir = "{probe.folder}/checked"\n'
    probe.verb(None, "config check", "-", given=node + LISTENER)
    probe.verb(None, "config check", "-", given=node + LISTENER + "max_conn_rate = 10\n", case="old key")
    probe.verb(None, "config check", "-", given=node + LISTENER + "none = 1\n", case="invalid")
    probe.verb(None, "config check", "none.toml", case="no file")
    probe.verb(None, "config init", "edge")
    probe.verb(None, "config reference")


def add_certificates(probe):
    probe.verb(None, "pki init", "authority")
    probe.verb(None, "pki init", "authority", case="exists")
    probe.verb(None, "pki issue", "authority", "gw", "--dns", "gw.example", "--ip", "127.0.0.1")
    probe.verb(None, "pki issue", "none", "gw", case="no authority")
    probe.verb(None, "pki show", "authority/gw.crt")
    probe.verb(None, "pki revoke", "authority", "gw")
    probe.verb(None, "pki list", "authority")


def add_migrations(probe):
    client = {"source_dir": str(probe.folder / "lsd"), "routing": [{"receivers": [{"addr": "127.0.0.1:1", "weight": 1}]}]}
    (probe.folder / "lsd.conf").write_text(json.dumps({"daemon_config": {}, "client_config": client}))
    (probe.folder / "mosquitto.conf").write_text("listener 1883 127.0.0.1\nallow_anonymous true\n")
    for product in ("lsd", "mosquitto"):
        probe.verb(None, f"migrate {product}", f"{product}.conf")
        probe.verb(None, f"migrate {product}", "none.conf", case="no file")


def add_revisions(probe):
    config = probe.service_config
    config.parent.mkdir()
    tables = {"node": {"name": "gw", "data_dir": config.parent / "data"}, "api": {"socket": config.parent / "api.sock"},
              "listener": [{"bind": f"127.0.0.1:{probe.net.ports.take()}"}]}
    config.write_text(toml_text.document(tables))
    assert probe.service.restart() == 0, probe.service.log()
    changed = toml_text.document({**tables, "log": {"level": "warn"}})
    probe.verb(config, "config diff", given=changed)
    probe.verb(config, "config apply", given="none = 1", case="invalid")
    probe.verb(config, "config apply", "--base", 99, given=changed, case="stale base")
    probe.verb(config, "config apply", "--confirm", "1h", given=changed)
    probe.verb(config, "config apply", given=toml_text.document(tables), case="another change waits")
    for verb in ("config history", "config confirm", "config rollback"):
        probe.verb(config, verb)
    probe.verb(config, "backup", "backup.tar")
    probe.verb(config, "restore", "backup.tar", "--no-confirm")
    probe.verb(config, "restore", config, "--no-confirm", case="invalid")
    probe.run("config", "apply", "--no-confirm", "-c", config, given=changed)
    probe.run("restore", "backup.tar", "--no-confirm", "-c", config)
    *_, applied, restored = json.loads(probe.run("config", "history", "--json", "-c", config).stdout)["data"]
    assert restored["current"] and applied["origin"] == "apply", (applied, restored)
    probe.listing.add("run config history (after a restore): origin", restored["origin"])
    probe.service.end()


def add(probe):
    for part in (add_usage, add_checks, add_certificates, add_migrations, add_revisions):
        part(probe)
