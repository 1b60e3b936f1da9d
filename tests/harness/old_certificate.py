"""Certificates as `pki issue` of release a582316 made them."""
import subprocess


def issue_without_role(pki, name):
    """Issues a certificate of the authority in the directory `pki`. Its subject is only a name."""
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "365",
                    "-subj", f"/CN={name}", "-addext", "basicConstraints=CA:FALSE", "-CA", pki / "ca.crt",
                    "-CAkey", pki / "ca.key", "-keyout", pki / f"{name}.key", "-out", pki / f"{name}.crt"],
                   check=True, capture_output=True)
