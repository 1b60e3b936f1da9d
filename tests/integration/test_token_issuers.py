"""Tokens of a company's identity provider: audience, issuer, and keys from a URL."""
import http.server
import json
import threading
import time

import pytest
from harness.access import gateway  # noqa: F401
from harness.devices import try_connect
from harness.tls_gateway import reload
from harness.tokens import b64, es, hs, openssl, token
from harness.waiting import wait_until


def login(node, password, name="c"):
    node.host = "127.0.0.1"
    return try_connect(node, name, durable=False, user=name, password=password)


def test_tokens_of_other_applications_are_refused(gateway):  # noqa: F811
    node = gateway({"jwt": {"secret": "k" * 16, "audience": "wiki"}}, {"allow_anonymous": False})

    def signed(**claims):
        return token({"sub": "s", "exp": time.time() + 600, **claims}, hs(b"k" * 16), "HS256")
    foreign = login(node, signed(aud="wiki", iss="us"), "foreign")
    own = login(node, signed(aud=["wiki", "mqtt"], iss="us"), "own")
    node.tables["broker"]["jwt"].update(audience="mqtt", issuer="us")
    node.write_config()
    reload(node)
    foreign.expect("disconnect")
    own.ping()
    for number, (claims, accepted) in enumerate([
            ({"aud": ["wiki", "mqtt"], "iss": "us"}, True), ({"aud": "wiki", "iss": "us"}, False), ({"iss": "us"}, False),
            ({"aud": "mqtt", "iss": "them"}, False), ({"aud": "mqtt"}, False), ({"aud": 5, "iss": "us"}, False)]):
        assert (login(node, signed(**claims), f"c{number}").connack.reason == 0) == accepted, claims
    login(node, signed(aud="mqtt", iss="us", exp=1), "old")
    login(node, token({"sub": "s"}, hs(b"other"), "HS256"), "forged")
    for client, cause in {"c1": "aud lacks", "c3": "iss is not", "old": "it has expired", "forged": "no key"}.items():
        node.wait_log(f'token_refused .* client_id={client} cause="{cause}')


@pytest.fixture
def provider():
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.server.requests += 1
            self.send_response(self.server.status)
            self.send_header("Content-Length", str(len(self.server.body)))
            self.end_headers()
            self.wfile.write(self.server.body)

        def log_message(self, *_):
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.requests, server.status, server.body = 0, 200, b""
    threading.Thread(target=server.serve_forever, daemon=True).start()
    yield server
    server.shutdown()
    server.server_close()


def test_keys_follow_their_url_and_outlast_its_outage(gateway, provider, tmp_path):  # noqa: F811
    sets, tokens = {}, {}
    for name in ("old", "new"):
        key = tmp_path / f"{name}.pem"
        openssl("ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", str(key))
        point = openssl("ec", "-in", str(key), "-pubout", "-outform", "DER")[-64:]
        sets[name] = json.dumps({"keys": [{"kty": "EC", "crv": "P-256", "kid": name, "x": b64(point[:32]),
                                           "y": b64(point[32:])}]}).encode()
        tokens[name] = token({"sub": "s", "exp": time.time() + 600}, es(key), "ES256", kid=name)

    def serve(status, body):
        provider.status, provider.body, before = status, body, provider.requests
        wait_until(lambda: provider.requests > before + 1, 30)
    provider.body = sets["old"]
    node = gateway({"jwt": {"jwks_url": f"http://127.0.0.1:{provider.server_port}/keys", "jwks_refresh": "1s",
                            "no_audience": True}},
                   {"allow_anonymous": False})
    serve(200, sets["old"])
    client = login(node, tokens["old"], "first")
    assert client.connack.reason == 0 and login(node, tokens["new"], "early").connack.reason != 0
    serve(200, sets["new"])
    client.expect("disconnect")
    serve(200, b"<html>maintenance</html>")
    provider.status = 503
    node.restart()
    assert login(node, tokens["new"], "second").connack.reason == 0
    assert login(node, tokens["old"], "late").connack.reason != 0
    wait_until(lambda: "jwks_unreachable" in json.dumps(node.status()["alarms"]), 30)
