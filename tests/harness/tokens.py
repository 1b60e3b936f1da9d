"""Signed JSON Web Tokens."""
import base64
import hmac
import json
import subprocess


def b64(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def token(claims, sign, algorithm, **header):
    text = b64(json.dumps({"alg": algorithm, "typ": "JWT", **header}).encode()) + "." + b64(json.dumps(claims).encode())
    return text + "." + b64(sign(text.encode()))


def hs(secret, kind="sha256"):
    return lambda text: hmac.new(secret, text, kind).digest()


def openssl(*arguments, data=None):
    return subprocess.run(["openssl", *arguments], input=data, check=True, stdout=subprocess.PIPE,
                          stderr=subprocess.DEVNULL).stdout


def es(key):
    def sign(text):
        der = openssl("dgst", "-sha256", "-sign", str(key), data=text)
        out, at = b"", 2
        for _ in range(2):  # two INTEGERs
            size = der[at + 1]
            out += der[at + 2:at + 2 + size].lstrip(b"\0").rjust(32, b"\0")
            at += 2 + size
        return out
    return sign
