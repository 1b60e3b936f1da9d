"""Revoked certificates, expiring lists and the limits of TLS, with OpenSSL as the peer."""
import json
import ssl
import subprocess

import pytest
from harness import readers, writers
from harness.api import Api, add_key
from harness.old_certificate import issue_without_role
from harness.tls_gateway import authority, gateway, publish, reload, session  # noqa: F401
from harness.transports import alive, client_context, open_tls, read_all
from harness.waiting import holds_for, patience, wait_until


def pki(program, *words, code=0):
    done = subprocess.run([str(program), "pki", *map(str, words)], capture_output=True, text=True, timeout=patience(60))
    assert done.returncode == code, done.stderr
    return done.stdout + done.stderr


def openssl(folder, words):
    return subprocess.run(["openssl", *words.split()], cwd=folder, check=True, capture_output=True, text=True, input="").stdout


def tls_of(authority, name):  # noqa: F811
    certificate, key = authority.issue(name)
    return {"ca": authority.ca, "cert": certificate, "key": key}


def alarms(node):
    return {alarm["code"] for alarm in node.status()["alarms"]}


def test_certificates_are_listed_and_revoked_by_name_file_or_serial(program, authority, tmp_path):  # noqa: F811
    folder = authority.folder
    for name in ("a", "b", "c", "d"):
        authority.issue(name)
    for record in (folder / "issued").iterdir():  # as an authority of 0.1.0 has it
        record.unlink()
    (folder / "b.crt").rename(tmp_path / "b.crt")
    serial = openssl(folder, "x509 -in c.crt -noout -serial").strip().partition("=")[2]
    for which in (["a"], ["--cert", tmp_path / "b.crt"], ["--serial", serial], ["a"]):
        pki(program, "revoke", folder, *which)
    rows = json.loads(pki(program, "list", folder, "--json"))["data"]
    assert {row["name"]: row["revoked"] for row in rows} == {"a": True, "b": True, "c": True, "d": False, "server": False}
    assert openssl(folder, "crl -in ca.crl -noout -text -CAfile ca.crt").count("Serial Number") == 3
    assert "OK" in openssl(folder, "verify -crl_check -CRLfile ca.crl -CAfile ca.crt d.crt")
    assert "nobody" in pki(program, "revoke", folder, "nobody", code=1)
    pki(program, "revoke", folder, code=2)
    pki(program, "init", tmp_path / "other")
    pki(program, "revoke", tmp_path / "other", "--cert", folder / "d.crt", code=1)


def test_a_revoked_gateway_stops_sending_at_the_reload(program, net, authority):  # noqa: F811
    center = net.node("center", receiver={}, routes=[{"name": "all", "to": ["files"]}], tls=tls_of(authority, "center"))
    edges = [net.edge(name, [center], tls=tls_of(authority, name)) for name in ("stolen", "honest")]
    net.start()

    def send(text):
        for edge in edges:
            writers.append(edge.source_dir / "clicks/1.log", f"{edge.name} {text}\n".encode())

    def arrived():
        return set(readers.lines(center.events_dir, "clicks"))
    send("before")
    wait_until(lambda: len(arrived()) == 2, 30, arrived)
    ends = [edge.log().count("upstream_disconnected") for edge in edges]  # an edge may start before the center
    pki(program, "revoke", authority.folder, "stolen")
    center.tables["tls"]["crl"] = authority.crl
    center.write_config()
    assert "configuration_reloaded" in reload(center)
    wait_until(lambda: edges[0].log().count("upstream_disconnected") > ends[0], 30, edges[0].log)
    send("after")
    wait_until(lambda: b"honest after" in arrived(), 30, arrived)
    holds_for(lambda: b"stolen after" not in arrived(), 1)
    assert edges[1].log().count("upstream_disconnected") == ends[1]


def test_a_link_ends_with_the_table_that_admitted_its_certificate(net, authority):  # noqa: F811
    center = net.node("center", receiver={"peer": [{"name": "edge"}]}, routes=[{"name": "all", "to": ["files"]}],
                      tls=tls_of(authority, "center"))
    issue_without_role(authority.folder, "edge")
    net.edge("edge", [center], tls={"ca": authority.ca, **{key: authority.folder / f"edge.{end}" for key, end in
                                                           (("cert", "crt"), ("key", "key"))}})
    net.start()
    center.wait_log("link_session_opened", 30)
    reload(center)
    holds_for(lambda: "link_peer_refused" not in center.log(), 1.5)
    del center.tables["receiver"]["peer"]
    center.write_config()
    reload(center)
    center.wait_log("link_peer_refused.*has no role")
    wait_until(lambda: center.status()["receiver"]["connections"] == 0, 20)


def test_a_sender_leaves_a_revoked_receiver(program, net, authority):  # noqa: F811
    center = net.node("center", receiver={}, routes=[{"name": "all", "to": ["files"]}], tls=tls_of(authority, "center"))
    edge = net.edge("edge", [center], tls=tls_of(authority, "edge"))
    net.start()
    edge.wait_log("upstream_connected")
    pki(program, "revoke", authority.folder, "center")
    edge.tables["tls"]["crl"] = authority.crl
    edge.write_config()
    reload(edge)
    edge.wait_log("upstream_disconnected.*revoked")


def test_a_revoked_core_is_disconnected(program, make_cluster):
    a, b, c = cluster = make_cluster("abc").start()
    folder = a.tables["tls"]["ca"].parent
    pki(program, "revoke", folder, "c")
    for node in (a, b):
        node.tables["tls"]["crl"] = folder / "ca.crl"
        node.write_config()
        assert "configuration_reloaded" in reload(node)
    for node in cluster.nodes[:2]:
        node.wait_log("cluster_peer_changed peer=c state=suspect.*revoked", 30)
        node.wait_log("tls_handshake_failed.*revoked", 30)
    assert "peer=b state=suspect" not in a.log()


def test_a_listener_that_requires_certificates_after_a_reload_closes_the_clients_without_one(gateway, authority):  # noqa: F811
    node = gateway(client_certificate="optional")
    named = session(node.mqtt_port, client_context(authority.ca, *authority.issue("ann")), "named")
    unnamed = session(node.mqtt_port, client_context(authority.ca), "unnamed")
    node.tables["listener"][0]["client_certificate"] = "required"
    node.write_config()
    reload(node)
    read_all(unnamed)
    assert alive(named)


def test_a_list_raises_an_alarm_before_it_expires(gateway, authority):  # noqa: F811
    authority.write_crl("-crl_lastupdate", "20200101000000Z", "-crlhours", "2")
    node = gateway(tls={"crl": authority.crl})
    wait_until(lambda: "revocation_list_expires" in alarms(node), 20, lambda: alarms(node))
    authority.write_crl("-crldays", "300")
    reload(node)
    wait_until(lambda: "revocation_list_expires" not in alarms(node), 20)


def accepts(port, ciphers, curve=None):
    words = ["openssl", "s_client", "-connect", f"127.0.0.1:{port}", "-tls1_2", "-cipher", ciphers + ":@SECLEVEL=0"]
    done = subprocess.run(words + (["-curves", curve] if curve else []), input="", capture_output=True, text=True,
                          timeout=patience(30))
    return done.returncode == 0


def test_old_suites_remain_only_at_compatible_listeners(net, tmp_path):
    openssl(tmp_path,
            "req -x509 -newkey rsa:2048 -nodes -keyout rsa.key -out rsa.crt -subj /CN=gw -addext subjectAltName=IP:127.0.0.1")
    strict, old, api = (net.ports.take() for _ in range(3))
    node = net.node("gw", tls={"ca": tmp_path / "rsa.crt", "cert": tmp_path / "rsa.crt", "key": tmp_path / "rsa.key"},
                    api={"bind": f"127.0.0.1:{api}"},
                    listener=[{"bind": f"127.0.0.1:{strict}", "tls": True, "tls_profile": "strict"},
                              {"bind": f"127.0.0.1:{old}", "tls": True}])
    node.start()
    for port in (strict, old, api):
        assert accepts(port, "ECDHE-RSA-AES128-GCM-SHA256")
        assert not accepts(port, "ECDHE-RSA-AES128-GCM-SHA256", "P-192")
        for suite in ("AES128-GCM-SHA256", "ECDHE-RSA-AES128-SHA"):
            assert accepts(port, suite) == (port == old), suite
    context = ssl.create_default_context(cafile=tmp_path / "rsa.crt")
    assert Api(api, add_key(node, "ops", "viewer"), context).get("/api/v5/status")["node"] == "gw"


def test_an_intermediate_certificate_in_the_authorities_completes_the_chain(net, tmp_path):
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    signs = f"{key} -addext keyUsage=critical,keyCertSign"  # Python 3.13 refuses an authority without it
    openssl(tmp_path, f"req -x509 {signs} -keyout root.key -out root.crt -subj /CN=root")
    openssl(tmp_path, f"req -x509 {signs} -keyout middle.key -out middle.crt -subj /CN=middle -CA root.crt -CAkey root.key")
    openssl(tmp_path, f"req -x509 {key} -keyout leaf.key -out leaf.crt -subj /CN=leaf -CA middle.crt -CAkey middle.key "
                      "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:false")
    listener = {"bind": f"127.0.0.1:{net.ports.take()}", "tls": True, "client_certificate": "none", "ca": tmp_path / "middle.crt",
                "cert": tmp_path / "leaf.crt", "key": tmp_path / "leaf.key"}
    node = net.node("gw", listener=[listener]).start()
    open_tls(node.mqtt_port, client_context(tmp_path / "root.crt")).close()


@pytest.mark.parametrize("options, named", [
    ("-newkey ed25519", "Ed25519"),
    ("-newkey ec -pkeyopt ec_paramgen_curve:P-256 -addext nameConstraints=critical,permitted;DNS:example", "name constraints")])
def test_a_limit_of_mbedtls_is_named(net, tmp_path, options, named):
    openssl(tmp_path, f"req -x509 {options} -nodes -keyout x.key -out x.crt -subj /CN=gw")
    node = net.node("gw", tls={"ca": tmp_path / "x.crt", "cert": tmp_path / "x.crt", "key": tmp_path / "x.key"},
                    listener=[{"bind": f"127.0.0.1:{net.ports.take()}", "tls": True}])
    done = node.command("run", "-c", str(node.config_path))
    assert done.returncode != 0 and named in done.stderr and "mbedTLS" in done.stderr, done.stderr
