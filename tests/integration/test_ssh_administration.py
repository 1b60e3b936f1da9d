"""An appliance after its first day, through the restricted login (restricted_login.py)."""
import json
import re
import subprocess

import pytest

from harness.machines import site  # noqa: F401
from harness.recipes import Recipe
from harness.restricted_login import ANNA, AS_SERVICE, BERT, CLEO, CONFIG, PLAIN, STATE, SYSTEM, Appliance, connects
from harness.waiting import wait_until

QUEUE = PLAIN + """[[upstream]]
name = "far"
addresses = ["127.0.0.1:3706"]
tls = false
[[route]]
name = "pay"
topics = ["pay/#"]
to = ["far"]
"""
TLS = PLAIN + """[[listener]]
name = "devices"
bind = "127.0.0.1:8883"
tls = true
client_certificate = "required"
[tls]
ca = "/etc/posthouse/tls/ca.crt"
cert = "/etc/posthouse/tls/gw.crt"
key = "/etc/posthouse/tls/gw.key"
"""


@pytest.fixture
def gw(site):  # noqa: F811
    return Appliance(site, "gw", {"posthouse.toml": "# factory\n" + PLAIN, "authorized_keys": ANNA + "\n"})


def receiver(site):  # noqa: F811
    far = site["far"]
    far.write("far.toml", '[receiver]\nlink = "[::]:3706"\ndir = "/var/lib/posthouse/events"\ninsecure_plain = true\n'
              '[[route]]\nname = "all"\nto = ["files"]\n')
    far.run("posthouse config apply far.toml")
    return far


def received(far):
    return far.attempt("cat /var/lib/posthouse/events/pay/pay-*").stdout.split()


def test_an_import_takes_only_what_has_changed(gw):
    gw.apply(QUEUE)
    gw.ssh("publish pay/1 5 --qos 1")
    gw.ssh(f"system add-key {CLEO}")
    gw.supply({"authorized_keys": f"{ANNA}\n{BERT}\n"})
    assert "skipped posthouse.toml" in gw.ssh("firstboot --import")
    assert gw.read(CONFIG) == QUEUE and gw.administrators() == ["anna", "bert", "cleo"]
    assert "unsent events would have no reader" in gw.refused("firstboot --import --again", 1)
    gw.supply({"posthouse.toml": "# second\n" + QUEUE})
    gw.ssh("firstboot --import --confirm 5m")
    assert gw.read(CONFIG) == "# second\n" + QUEUE
    gw.supply({"posthouse.toml": "# third\n" + QUEUE, "force": ""})
    gw.boot()
    assert gw.read(CONFIG) == "# third\n" + QUEUE
    gw.ssh("config rollback")
    assert gw.read(CONFIG) == QUEUE


def test_tabs_and_spaces_separate_the_fields_of_a_key(gw):
    gw.supply({"authorized_keys": ANNA + "\n" + BERT.replace(" ", "\t"),
               "user-data": f"#cloud-config\nssh_authorized_keys: [{CLEO.replace(' ', '  ')}]"})
    gw.ssh("firstboot --import")
    assert gw.administrators() == ["anna", "bert", "cleo"]


def test_no_rollback_ends_a_revocation(gw):
    def admitted():
        return [name for name in "abc" if connects(gw, f"-p 8883 --cafile ca/ca.crt --cert ca/{name}.crt --key ca/{name}.key")]
    gw.machine.run("posthouse pki init ca; posthouse pki issue ca gw --ip 127.0.0.1; "
                   "for name in a b c; do posthouse pki issue ca $name --role client; done; "
                   "posthouse pki revoke ca a; cp ca/ca.crl old.crl")
    gw.apply(TLS, "ca/ca.crt", "ca/gw.crt", "ca/gw.key")
    assert admitted() == ["a", "b", "c"]
    gw.apply(TLS + 'crl = "/etc/posthouse/tls/ca.crl"\n', "ca/ca.crl", flags="")
    gw.ssh("config revert")
    assert admitted() == ["b", "c"]
    gw.ssh("backup > backup")
    gw.machine.run("posthouse pki revoke ca b")
    gw.ssh("config put tls/ca.crl < ca/ca.crl")
    gw.ssh("config confirm")
    gw.machine.run("posthouse pki init other; posthouse pki issue other z; posthouse pki revoke other z")
    for wrong in ("old.crl", "other/ca.crl"):
        assert "revokes more certificates" in gw.refused(f"config put ca.crl < {wrong}", 2)
        assert admitted() == ["c"]
    for command in ("config rollback", "restore --no-confirm < backup"):
        assert "revokes more certificates" in gw.ssh(command)
        assert admitted() == ["c"]
    assert "/etc/posthouse/tls/ca.crl" in gw.refused("config put ca.crl < next.toml", 2)
    assert "in use by tls.key" in gw.refused("config remove tls/gw.key", 2)
    assert {row["name"]: row["used_by"] for row in json.loads(gw.ssh("config files --json"))["data"]} == {
        "tls/ca.crl": ["tls.crl"], "tls/ca.crt": ["tls.ca"], "tls/gw.crt": ["tls.cert"], "tls/gw.key": ["tls.key"]}


@pytest.mark.parametrize("folder", ["tls", "renewed"])
def test_a_rollback_restores_a_removed_authority_only_on_request(gw, folder):
    def admitted(server):
        return [ca for ca in ("old", "new")
                if connects(gw, f"-p 8883 --cafile {server}/ca.crt --cert {ca}/a.crt --key {ca}/a.key")]
    gw.machine.run("for ca in old new; do posthouse pki init $ca; posthouse pki issue $ca gw --ip 127.0.0.1; "
                   "posthouse pki issue $ca a --role client; done; cat new/ca.crt old/ca.crt >ca.crt")
    changed = TLS.replace("/tls/", f"/{folder}/")
    gw.apply(TLS, "old/ca.crt", "old/gw.crt", "old/gw.key")
    gw.apply(changed, "ca.crt", "old/gw.crt", "old/gw.key")
    assert admitted("old") == ["old", "new"]
    gw.ssh("config rollback")
    assert admitted("old") == ["old"] and gw.read(CONFIG) == TLS
    gw.apply(changed, "new/ca.crt", "new/gw.crt", "new/gw.key")
    assert "--restore-credentials" in gw.ssh("config rollback")
    assert admitted("new") == ["new"]
    gw.ssh("config rollback 2 --restore-credentials")
    assert admitted("old") == ["old"]


def test_a_wrong_file_is_named(gw):
    gw.machine.run("posthouse pki init ca; for name in gw a b; do posthouse pki issue ca $name; done; cp -a ca twin; "
                   "posthouse pki revoke ca a; posthouse pki revoke twin b; truncate -s 9M big")
    gw.apply(TLS + 'crl = "/etc/posthouse/tls/ca.crl"\n', "ca/ca.crt", "ca/gw.crt", "ca/gw.key", "ca/ca.crl")
    assert "pki revoke --serial" in gw.refused("config put ca.crl --no-confirm < twin/ca.crl", 2)
    assert "ca.clr has no effect" in gw.ssh("config put tls/ca.clr --no-confirm < ca/ca.crl")
    assert "without tls.crl" not in gw.apply(TLS), "the list beside the CA still applies"
    gw.ssh("config put lists/own.crl --no-confirm < ca/ca.crl")
    gw.apply(TLS + 'crl = "/etc/posthouse/lists/own.crl"\n')
    assert "without tls.crl" in gw.apply(TLS)
    assert "no certificate of an authority" in gw.ssh("config put ca.crt --no-confirm < ca/a.crt")
    assert "8 MiB" in gw.refused("config put big < big", 2)
    gw.ssh("backup > backup")
    assert "posthouse restore" in gw.refused("config apply < backup", 2)


@pytest.mark.parametrize("end", ["revert", "boot"])
def test_the_users_of_a_cut_password_file_return_on_request(gw, end):
    hashed = gw.ssh("users hash -p secret").strip()
    gw.machine.write("passwords", f"ann:{hashed}\nbob:{hashed}\n")
    gw.machine.write("cut", f"ann:{hashed}\n")
    gw.apply(PLAIN + '[broker.authn]\npassword_file = "/etc/posthouse/passwords"\n', "passwords")
    gw.ssh("config put passwords < cut")
    if end == "boot":
        gw.boot()
    else:
        assert "config rollback 2 --restore-credentials" in gw.ssh("config revert")
    assert "bob" not in gw.read("/etc/posthouse/passwords")
    gw.ssh("config rollback --restore-credentials")
    assert connects(gw, "-u bob -P secret") and not connects(gw, "-u bob -P wrong")


def test_the_authority_of_an_upstream_travels_and_returns(gw):
    gw.machine.run("posthouse pki init ca; posthouse pki init other; posthouse pki issue ca hq --dns localhost")
    gw.machine.write("hq.conf", "user root\nallow_anonymous true\nlistener 8883 127.0.0.1\n"
                     "certfile ca/hq.crt\nkeyfile ca/hq.key\n")
    gw.machine.serve("mosquitto -c hq.conf", 8883)
    bridge = QUEUE.replace("127.0.0.1:3706", "mqtts://localhost:8883").replace(
        "tls = false", 'protocol = "mqtt"\nca = "/etc/posthouse/hq/ca.crt"')
    gw.apply(bridge, "other/ca.crt")
    gw.ssh("publish pay/1 5 --qos 1 --retain")
    gw.ssh("config put hq/ca.crt < ca/ca.crt")
    assert gw.machine.run("mosquitto_sub -p 8883 --cafile ca/ca.crt -t pay/1 -C 1") == "5\n"
    gw.boot()
    assert gw.read("/etc/posthouse/hq/ca.crt") == gw.read("other/ca.crt")


@pytest.mark.parametrize("through", ["file", "log"])
def test_a_rollback_restores_a_removed_user_only_on_request(gw, through):
    hashed = gw.ssh("users hash -p secret").strip()
    for names in (["ann", "bob"], ["ann"]):
        text = PLAIN + "".join(f'[[broker.user]]\nusername = "{name}"\npassword_hash = "{hashed}"\n' for name in names)
        if through == "file":
            gw.apply(text)
        else:
            gw.machine.write("body", json.dumps({"text": text}))
            gw.machine.run("curl -sS --fail-with-body --unix-socket /run/posthouse/api.sock "
                           "--json @body http://gw/api/v5/configs/apply")
    gw.ssh("config rollback")
    assert connects(gw, "-u ann -P secret") and not connects(gw, "-u bob -P secret")
    assert json.loads(gw.ssh("config history --json"))["data"][-1]["origin"] == f"rollback to {2 if through == 'file' else 1}"
    gw.ssh(f"config rollback {2 if through == 'file' else 1} --restore-credentials")
    assert connects(gw, "-u bob -P secret")


def test_a_removed_key_stays_removed(gw):
    with_keys = PLAIN + f'[system]\nadmin_keys = ["{BERT}", "{CLEO}"]  # on call\n'
    gw.apply(with_keys, flags="")
    assert "pending" in gw.refused("system remove-key anna", 1)
    gw.ssh("config confirm")
    gw.ssh("backup > backup")
    keys = {row["comment"]: row["fingerprint"] for row in json.loads(gw.ssh("system keys --json"))["data"]}
    assert keys["anna"] in gw.machine.run(f"echo {ANNA} | ssh-keygen -l -f -")
    gw.ssh(f"system remove-key {keys['anna']}")
    gw.ssh("system remove-key bert")
    assert gw.administrators() == ["cleo"] and "# on call" in gw.read(CONFIG)
    # Earlier releases read only these files.
    assert gw.machine.attempt("grep -rE ' (anna|bert)' /etc/posthouse /var/lib/posthouse-system").stdout == ""
    assert "last key" in gw.refused("system remove-key cleo", 1)
    assert "no key matches" in gw.refused("system remove-key dora", 2)
    assert "no valid SSH key" in gw.refused("firstboot --import --again --no-confirm", 1)
    assert "was removed" in gw.apply(with_keys)
    gw.ssh("restore --no-confirm < backup")
    gw.boot()
    assert gw.administrators() == ["cleo"] and "bert" not in gw.read(CONFIG)
    gw.ssh(f"system add-key {BERT}")
    assert gw.administrators() == ["bert", "cleo"]


def test_a_backup_has_the_keys_and_the_identity(site, gw):  # noqa: F811
    gw.supply({"wan.network": "[Match]\nName=wan\n"})
    gw.ssh("firstboot --import")
    gw.machine.run("posthouse pki init ca")
    gw.apply(QUEUE.replace("tls = false\n", "") + '[tls]\nca = "/etc/posthouse/tls/ca.crt"\n[fleet]\nupstream = "far"\n',
             "ca/ca.crt")
    assert "PRIVATE KEY" not in gw.ssh("backup | tar -xO --exclude 'records/*'")
    new = Appliance(site, "new", {"authorized_keys": BERT})
    known = new.read(f"{STATE}/ssh/ssh_host_ed25519_key")
    assert "--host-keys" in gw.ssh("backup --private-keys | ssh admin@new posthouse restore --no-confirm")
    assert new.read(f"{STATE}/ssh/ssh_host_ed25519_key") == known
    gw.ssh("backup --private-keys | ssh admin@new posthouse restore --no-confirm --host-keys")
    assert new.administrators() == ["anna", "bert"]
    for path in (f"{STATE}/ssh/ssh_host_ed25519_key", f"{STATE}/network/wan.network", "/var/lib/posthouse/fleet/node.key"):
        assert new.machine.run(f"stat -c '%U %a' {path}; cat {path}") == gw.machine.run(f"stat -c '%U %a' {path}; cat {path}")


def test_the_spool_and_the_store_are_repaired_without_a_shell(gw):
    def queued():
        return sum(row["queued"] for row in json.loads(gw.ssh("status --json"))["routes"])
    gw.apply(QUEUE)
    gw.ssh("publish pay/1 5 --qos 1")
    assert "--stop-node" in gw.refused("spool check", 2)
    assert "pay" in gw.ssh("spool check --stop-node") and json.loads(gw.ssh("spool repair --stop-node --json"))
    assert "no configured route" in gw.refused("spool list --stop-node --route none", 2) and queued() == 1
    assert gw.ssh("log show --since 1h").splitlines()[-1] in gw.machine.service.log()
    gw.machine.run("systemctl stop posthouse; echo damage > /var/lib/posthouse/store/CURRENT")
    gw.refused("system restart-node", 1)
    assert "--yes" in gw.refused("system restart-node --new-store", 1)
    gw.ssh("system restart-node --new-store --yes")
    assert queued() == 1


def test_a_medium_that_was_installed_from_refuses_changes_and_takes_no_events(gw):
    gw.machine.run("systemctl stop posthouse; touch /var/lib/posthouse-system/moved /run/posthouse-system/moving")
    for command in ("system remove-key anna", "system restart-node"):
        assert "has moved to another disk" in gw.refused(command, 1)
    gw.ssh("config confirm")
    gw.machine.write("next.toml", PLAIN)
    for command in (f"system add-key {CLEO}", "config apply --no-confirm < next.toml", "config rollback", "pki request"):
        assert "has moved to another disk" in gw.refused(command, 1)
    assert gw.administrators() == ["anna"] and not connects(gw, "")
    gw.ssh("system restart-node --resume")
    gw.ssh(f"system add-key {BERT}")
    assert connects(gw, "")


@pytest.mark.parametrize("hardware", ["same", "other"])
def test_the_old_medium_still_works_and_is_a_new_node_on_other_hardware(site, gw, hardware):  # noqa: F811
    def identity():
        return gw.status()["node_id"], gw.read(f"{STATE}/ssh/ssh_host_ed25519_key.pub")
    far = receiver(site)
    gw.apply(QUEUE.replace("127.0.0.1:3706", "far:3706").replace("tls = false", "insecure_plain = true") + 'format = "raw"\n')
    gw.ssh("publish pay/1 first --qos 1")
    wait_until(lambda: received(far) == ["first"], 60)
    far.run("systemctl stop posthouse")
    gw.ssh("publish pay/1 second --qos 1")
    gw.ssh("users add ann -p secret")
    before = identity()
    gw.machine.run(f"echo same >{STATE}/moved")
    gw.boot(hardware)
    assert [a == b for a, b in zip(before, identity())] == [hardware == "same"] * 2
    assert ("machine_moved" in gw.alarms()) == (hardware == "same")
    assert connects(gw, "-u ann -P secret") and not connects(gw, "-u ann -P wrong")
    far.run("systemctl start posthouse")
    gw.ssh("publish pay/1 third --qos 1")
    wait_until(lambda: received(far) == ["first", "second", "third"], 60, lambda: received(far))
    after = identity()
    gw.ssh("system restart-node --resume")
    assert identity() == after and "machine_moved" not in gw.alarms()


@pytest.mark.parametrize("mode", ["spool", "tail"])
def test_source_files_continue_on_an_installed_disk(site, gw, mode):  # noqa: F811
    def write(first, last):
        gw.machine.run(f"seq {first} {last} >>/var/spool/posthouse/pay.log")

    def arrives(last):
        wait_until(lambda: received(far) == [str(n + 1) for n in range(last)], 60, lambda: len(received(far)))
    far = receiver(site)
    gw.apply(QUEUE.replace("127.0.0.1:3706", "far:3706").replace("tls = false", "insecure_plain = true").replace(
        'topics = ["pay/#"]', "") + f'[agent]\ndir = "/var/spool/posthouse"\nmode = "{mode}"\n')
    write(1, 2000)
    arrives(2000)
    far.run("systemctl stop posthouse")
    write(2001, 4000)
    if mode == "tail":
        wait_until(lambda: gw.machine.attempt("find /var/lib/posthouse/tail-copies -type f").stdout, 60)
    gw.machine.run("systemctl stop posthouse; touch /var/lib/posthouse/copied")
    for machine in (gw.machine, far):
        machine.run("for one in /var/{lib,spool}/posthouse; do cp -a $one $one.new; rm -r $one; mv $one.new $one; done; "
                    "systemctl start posthouse")
    write(4001, 5000)
    arrives(5000)
    assert "source_bytes_lost" not in gw.alarms()


def test_a_new_instance_id_imports_only_the_changed_keys(site):  # noqa: F811
    def seed(instance, *keys):
        return {"meta-data": f"instance-id: {instance}", "user-data": f"#cloud-config\nssh_authorized_keys: {json.dumps(keys)}"}
    gw = Appliance(site, "gw", {"posthouse.toml": PLAIN, **seed(1, ANNA, BERT)})
    gw.apply(QUEUE)
    gw.ssh("system remove-key bert")
    for instance, hardware, keys, valid in ((2, "same", (ANNA, BERT, CLEO), ["anna", "cleo"]), (3, "same", (CLEO,), ["cleo"]),
                                            (4, "same", (BERT,), ["cleo"]), (5, "clone", (ANNA, BERT, CLEO), ["anna", "cleo"])):
        gw.supply(seed(instance, *keys))
        gw.boot(hardware)
        assert gw.administrators() == valid and gw.read(CONFIG) == QUEUE, instance


def test_a_template_and_its_copy_send_to_one_receiver(site):  # noqa: F811
    def publish(node, payload):
        node.ssh(f"publish pay/1 {payload} --qos 1")
        wait_until(lambda: payload in received(far), 60)
    far = receiver(site)
    text = QUEUE.replace("127.0.0.1:3706", "far:3706").replace("tls = false", "insecure_plain = true") + 'format = "raw"\n'
    template, copy = (Appliance(site, name, {"posthouse.toml": text, "meta-data": "instance-id: 1"}) for name in ("gw", "copy"))
    publish(template, "first")
    copy.machine.run("systemctl stop posthouse; rm -r /var/lib/posthouse")
    template.machine.run("systemctl stop posthouse; tar -cP /var/lib/posthouse | ssh root@copy tar -xP")
    template.machine.run("systemctl start posthouse")
    copy.supply({"meta-data": "instance-id: 2"})
    copy.boot("other")
    assert copy.status()["node_id"] != template.status()["node_id"]
    publish(copy, "second")
    publish(template, "third")
    assert received(far) == ["first", "second", "third"]


def test_the_recipes_work_on_an_appliance(site):  # noqa: F811
    def run_next(recipe):
        return fra.run(recipe.scripts.pop(0).replace("ssh root@", "ssh admin@"))
    fra, edge = site["fra-1"], Appliance(site, "edge-17")
    lines, bridge, cloud = Recipe("Edge to datacenter"), Recipe("Bridge two nodes"), Recipe("Send to AWS IoT or Azure")
    fra.write("fra-1.toml", lines.toml[0] + bridge.toml[1])
    fra.write("edge-17.toml", lines.toml[1] + bridge.toml[0])
    assert "2 of 2 paths work" in run_next(lines)
    assert run_next(bridge).endswith("sensors/hall 21.5\n")
    wait_until(lambda: not any(row["queued"] for row in json.loads(edge.ssh("status --json"))["routes"]), 60)
    fra.write("aws.toml", cloud.toml[0].replace("example-ats.iot.eu-central-1.amazonaws.com", "localhost"))
    fra.run("posthouse pki issue authority aws; cp authority/aws.* .; " + cloud.scripts[0].replace("admin@gw", "admin@edge-17"))
    assert "aws" in edge.ssh("upstream list")


def test_no_import_repeats_the_configuration_of_the_image(site):  # noqa: F811
    gw = Appliance(site, "gw", {"posthouse.toml": (SYSTEM / "posthouse/settings/posthouse.toml").read_text(),
                                "authorized_keys": ANNA})
    gw.apply(QUEUE)
    assert "posthouse.toml" not in gw.ssh("firstboot --import --again")
    gw.supply({"force": ""})
    gw.boot()
    assert gw.read(CONFIG) == QUEUE


def test_an_import_needs_confirmation(gw):
    gw.machine.run("posthouse pki init ca; posthouse pki issue ca gw")
    gw.supply({"posthouse.toml": TLS, **{name: gw.read(f"ca/{name}") for name in ("ca.crt", "gw.crt", "gw.key")}})
    assert "needs confirmation" in gw.ssh("firstboot --import")
    gw.boot()
    assert gw.read(CONFIG) == "# factory\n" + PLAIN
    gw.ssh("config rollback 2")
    assert gw.read(CONFIG) == TLS and gw.read("/etc/posthouse/tls/gw.key") == gw.read("ca/gw.key")
    gw.supply({"posthouse.toml": QUEUE})
    gw.ssh("firstboot --import --no-confirm")
    gw.boot()
    assert gw.read(CONFIG) == QUEUE


@pytest.mark.parametrize("user", ["admin", "root"])
def test_an_upload_counts_only_if_its_connection_lasts(site, gw, user):  # noqa: F811
    def upload(command, text, cut):
        """Treats the pipes as sshd does. Returns the errors."""
        with subprocess.Popen(gw.machine.command(f"exec ssh {user}@gw posthouse {command}"), start_new_session=True, text=True,
                              env={**site.environment, "SSH_CONNECTION": "10.0.0.9 50000 10.0.0.1 22"},
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as session:
            session.stdin.write(text)
            if cut:
                session.stdout.close()
            session.stdin.close()
            return session.stderr.read()
    for command, text, listing in (("config apply --no-confirm", QUEUE, "config export"),
                                   ("config put spare --no-confirm", "half", "config files"),
                                   ("publish state --qos 1 --retain", "half", "retained list"),
                                   ("acl import -", "user ann\ntopic deny a\n", "acl list"),
                                   ("users add ann --stdin", "half", "users list")):
        before = gw.ssh(listing)
        assert "ssh.upload_cut" in upload(command, text, cut=True) and gw.ssh(listing) == before, command
        errors = upload(command, text, cut=False)
        assert gw.ssh(listing) != before, errors


def test_a_removed_key_starts_no_command_on_an_open_connection(gw):
    def run(name, command):
        return gw.machine.attempt(f"SSH_USER_AUTH=/run/{name} ssh admin@gw posthouse {command}")
    gw.apply(PLAIN + f'[system]\nadmin_keys = ["{BERT}", "{CLEO}"]\n')
    for line in (ANNA, BERT, CLEO):
        key, name = line.rsplit(" ", 1)
        gw.machine.run(f"echo publickey {key} >/run/{name}; chown 804 /run/{name}")
        assert run(name, "users list").returncode == 0
    gw.ssh("system remove-key bert")
    gw.apply(PLAIN, flags="")
    for name, command in (("bert", "users add left -p x"), ("bert", "config revert"), ("cleo", f"system add-key {CLEO}")):
        assert "ssh.key_removed" in run(name, command).stderr
    assert "confirmed" in run("cleo", "config confirm").stdout
    assert run("anna", "users list").returncode == 0 and gw.administrators() == ["anna"]


def test_a_mistyped_time_names_the_certificates_that_it_makes_invalid(gw):
    def set_time(when):
        """The clock belongs to the machine of the tests, so the calls that set it only seem to succeed."""
        return gw.machine.run(f"{AS_SERVICE} strace -o /dev/null -e inject=clock_settime,settimeofday,ioctl:retval=0 "
                              f"env ASAN_OPTIONS=detect_leaks=0 posthouse system set-time $(date -Iseconds -d '{when}')")
    gw.machine.run("posthouse pki init ca; posthouse pki issue ca gw")
    gw.apply(TLS, "ca/ca.crt", "ca/gw.crt", "ca/gw.key")
    late = set_time("7 years")
    assert "check the date: /etc/posthouse/tls/gw.crt" in late and "ca.crt" not in late
    assert "warning" not in set_time("now")


def test_the_history_names_imports_and_restores(gw):
    gw.ssh("backup > backup")
    gw.supply({"posthouse.toml": QUEUE})
    gw.ssh("firstboot --import --no-confirm")
    gw.ssh("restore --no-confirm < backup")
    gw.apply(PLAIN)
    assert [row["detail"] for row in json.loads(gw.ssh("config history --json"))["data"][1:]] == ["import", "restore", "apply"]


def test_a_backup_warns_of_an_unconfirmed_configuration(gw):
    gw.apply(QUEUE, flags="")
    assert "not confirmed" in gw.ssh("backup 2>&1 > backup")
    gw.ssh("config revert")
    assert "not confirmed" in gw.ssh("restore --no-confirm < backup")
    assert gw.ssh("backup 2>&1 > backup") == ""
    gw.machine.write("body", json.dumps({"text": QUEUE + "[broker]\ninflight_max = 7\n", "confirm_seconds": 300}))
    gw.machine.run("curl -sS --fail-with-body --unix-socket /run/posthouse/api.sock --json @body http://gw/api/v5/configs/apply")
    assert "not confirmed" in gw.ssh("backup 2>&1 > backup")


def test_a_restore_lists_the_keys_that_differ(site, gw):  # noqa: F811
    gw.ssh(f"system add-key {BERT}")
    new = Appliance(site, "new", {"authorized_keys": f"{BERT}\n{CLEO}"})
    bert = new.ssh("system remove-key bert").split()[1]
    text = gw.ssh("backup | ssh admin@new posthouse restore --no-confirm")
    assert re.findall(r"(\w+) the SSH key \S+ (\w+)", text) == [("kept", "cleo"), ("added", "anna")]
    assert f"skipped the removed key {bert}" in text and new.administrators() == ["anna", "cleo"]


def test_a_rollback_keeps_the_last_key(gw):
    gw.apply(PLAIN + f'[system]\nadmin_keys = ["{BERT}"]\n')
    gw.ssh("system remove-key anna")
    gw.refused("config rollback 1 --base 9", 4)
    assert gw.read(f"{STATE}/authorized_keys") == ""
    assert "no valid SSH key" in gw.ssh("config rollback 1")
    assert gw.administrators() == ["bert"] and gw.read(CONFIG) == "# factory\n" + PLAIN
