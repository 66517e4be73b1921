"""Issues certificates and bearer tokens for a test with openssl."""

import base64
import json
import pathlib
import subprocess
import tempfile
import time

ISSUER, AUDIENCE = "https://issuer.example", "kafka"
HOSTS = "DNS:localhost,IP:127.0.0.1"
DAY_S = 24 * 3600
CONFIG = """[ca]
default_ca = own
[own]
database = {work}/index
new_certs_dir = {work}
rand_serial = yes
default_md = sha256
preserve = yes
policy = any
x509_extensions = extensions
[any]
organizationName = optional
commonName = supplied
[extensions]
basicConstraints = critical,CA:FALSE
subjectAltName = {names}
extendedKeyUsage = serverAuth,clientAuth
"""


def openssl(*arguments: object, data: bytes = b"") -> bytes:
    """Runs openssl, and returns its output as bytes."""
    done = subprocess.run(["openssl", *map(str, arguments)], input=data, capture_output=True, check=False)
    if done.returncode:
        raise RuntimeError(f"openssl {arguments[0]}: {done.stderr.decode().strip()[-300:]}")
    return done.stdout


class Authority:
    """A certificate authority. `certificate` is the file with its own certificate, for truststores."""

    def __init__(self, folder: str | pathlib.Path, name: str) -> None:
        self.folder = pathlib.Path(folder)
        self.certificate, self._key = self.folder / f"{name}.crt", self.folder / f"{name}.key"
        extensions = ["-addext", "keyUsage=critical,keyCertSign", "-days", 30, "-out", self.certificate]
        openssl("req", "-x509", *self._new_key(self._key), "-subj", f"/CN={name}", *extensions)

    @staticmethod
    def _new_key(path: pathlib.Path) -> list[object]:
        return ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout", path]

    def issue(self, name: str, subject: str | None = None, days: int = 30, names: str = HOSTS, age_days: int = 7) -> pathlib.Path:
        """Creates NAME.pem with a key and a certificate for clients and for servers on this machine, or with these
        subject alternative names. Replaces an existing file."""
        key, new = (self.folder / f"{name}.{part}" for part in ("key", "new"))
        request = openssl("req", "-new", *self._new_key(key), "-subj", subject or f"/CN={name}")
        # Only `openssl ca` can set the start, which must also be in the past for a node whose clock is behind.
        start = time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() - age_days * DAY_S))
        with tempfile.TemporaryDirectory() as work:
            pathlib.Path(work, "index").touch()
            pathlib.Path(work, "request").write_bytes(request)
            pathlib.Path(work, "config").write_text(CONFIG.format(work=work, names=names))
            signed = ["-cert", self.certificate, "-keyfile", self._key, "-startdate", start, "-days", days]
            certificate = openssl("ca", "-batch", "-notext", "-config", f"{work}/config", "-in", f"{work}/request", *signed)
        new.write_bytes(key.read_bytes() + certificate)
        return new.replace(self.folder / f"{name}.pem")


def _encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class TokenIssuer:
    """Signs JSON Web Tokens. `keys` is the JWKS file with the public keys."""

    def __init__(self, folder: str | pathlib.Path, name: str = "tokens") -> None:
        self._key, self.keys = pathlib.Path(folder) / f"{name}.key", pathlib.Path(folder) / f"{name}.json"
        openssl("genrsa", "-out", self._key, 2048)
        modulus = openssl("rsa", "-in", self._key, "-noout", "-modulus").decode().strip().partition("=")[2]
        key = {"kty": "RSA", "kid": "one", "use": "sig", "alg": "RS256", "e": "AQAB", "n": _encoded(bytes.fromhex(modulus))}
        self.keys.write_text(json.dumps({"keys": [key]}))

    def token(self, subject: str, seconds: int = 600, **claims: object) -> str:
        now = int(time.time())
        claims = {"sub": subject, "iss": ISSUER, "aud": AUDIENCE, "iat": now, "exp": now + seconds} | claims
        parts = [{"alg": "RS256", "kid": "one", "typ": "JWT"}, claims]
        signed = ".".join(_encoded(json.dumps(part).encode()) for part in parts)
        return f"{signed}.{_encoded(openssl('dgst', '-sha256', '-sign', self._key, data=signed.encode()))}"
