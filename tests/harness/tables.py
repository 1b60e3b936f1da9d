"""The regular tables of a cluster, through the HTTP API of its nodes."""
import base64
import hashlib

from harness.cluster import wait_status
from harness.waiting import wait_until

DATABASE = "authentication/password_based:built_in_database"
USERS, IMPORT, RULES = f"{DATABASE}/users", f"{DATABASE}/import_users", "authorization/sources/built_in_database/rules"
PASSWORD, SALT = "password", b"twelve bytes"
HASH = "$7$101$" + "$".join(base64.b64encode(part).decode()
                            for part in (SALT, hashlib.pbkdf2_hmac("sha512", PASSWORD.encode(), SALT, 101)))


def user(name):
    return {"user_id": name, "password_hash": HASH}


def ask(node, method, path, body=None):
    """Returns the status and the document of the response."""
    return node.request(method, f"/{path}", body)[:2]


def change(node, method, path, body=None):
    """Repeats a request until its outcome is known, and checks that one of the attempts took effect."""
    statuses = []

    def attempt():
        statuses.append(ask(node, method, path, body)[0])
        return statuses[-1] != 503
    wait_until(attempt, 120, lambda: f"a quorum at {node.name}: {ask(node, method, path, body)}")
    assert statuses[-1] < 300 or (len(statuses) > 1 and statuses[-1] == (404 if method == "DELETE" else 409)), statuses


def listed(node, path):
    document = ask(node, "GET", f"{path}?limit=10000")[1]
    rows = document if isinstance(document, list) else document["data"]
    return [row for row in rows if row.get("origin", "api") == "api"]


def user_names(node):
    return {row["user_id"] for row in listed(node, USERS)}


def wait_equal(nodes):
    """Waits until all copies are equal and have all committed writes."""
    def copies():
        return [node.status()["tables"] for node in nodes]
    wait_until(lambda: ask(next(iter(nodes)), "DELETE", f"{USERS}/absent")[0] == 404, 120, "a refusal by a fresh copy")
    wait_status(lambda: len({copy["digest"] for copy in copies()}) == 1, copies)
