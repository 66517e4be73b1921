"""Issues certificates and bearer tokens for a test with openssl."""

import base64
import json
import pathlib
import subprocess
import time
import uuid

ISSUER, AUDIENCE = "https://issuer.example", "kafka"
HOSTS = "DNS:localhost,IP:127.0.0.1"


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

    def issue(self, name: str, subject: str | None = None, days: int = 30, names: str = HOSTS) -> pathlib.Path:
        """Creates NAME.pem with a key and a certificate for clients and for servers on this machine, or with these
        subject alternative names. Replaces an existing file."""
        key, extensions, new = (self.folder / f"{name}.{part}" for part in ("key", "extensions", "new"))
        extensions.write_text(f"basicConstraints=critical,CA:FALSE\nsubjectAltName={names}\nextendedKeyUsage=serverAuth,clientAuth\n")
        request = openssl("req", "-new", *self._new_key(key), "-subj", subject or f"/CN={name}")
        signed = ["-CA", self.certificate, "-CAkey", self._key, "-set_serial", uuid.uuid4().int >> 1, "-days", days]
        certificate = openssl("x509", "-req", *signed, "-extfile", extensions, data=request)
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
