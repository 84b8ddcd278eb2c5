"""Certificates and OAuth tokens, made with the openssl command as users make theirs."""

import base64
import json
import subprocess
import time
from pathlib import Path

ISSUER, AUDIENCE = "https://issuer.example", "jangbu"


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Pki:
    """A CA, a server certificate for loopback with an intermediate, the client certificate CN=carol, and a JWKS."""

    def __init__(self, home: Path) -> None:
        self.home = home
        home.mkdir()
        self.issue("ca", None, "basicConstraints=critical,CA:TRUE")
        self.issue("intermediate", "ca", "basicConstraints=critical,CA:TRUE")
        leaf = "basicConstraints=CA:FALSE"
        self.issue("server", "intermediate", leaf, "subjectAltName=IP:127.0.0.1,DNS:localhost")
        self.issue("carol", "ca", leaf, "extendedKeyUsage=clientAuth")
        self.issue("stranger", None, leaf, "extendedKeyUsage=clientAuth")
        self.join("chain.pem", "server.pem", "intermediate.pem")
        # Java reads the key and its chain from one file.
        self.join("server.keystore", "server.key", "chain.pem")
        for name in ("carol", "stranger"):
            self.join(f"{name}.keystore", f"{name}.key", f"{name}.pem")
        self.openssl("genrsa", "-out", "issuer.key", "2048")
        modulus = self.openssl("rsa", "-in", "issuer.key", "-noout", "-modulus").decode().strip().split("=")[1]
        key = {"kty": "RSA", "kid": "1", "use": "sig", "alg": "RS256", "e": "AQAB"}
        (home / "jwks.json").write_text(json.dumps({"keys": [{**key, "n": base64url(bytes.fromhex(modulus))}]}))

    def path(self, name: str) -> str:
        return str(self.home / name)

    def openssl(self, *arguments: str, given: bytes = b"") -> bytes:
        command = ["openssl", *arguments]
        return subprocess.run(command, cwd=self.home, input=given, capture_output=True, check=True).stdout

    def issue(self, name: str, issuer: str | None, *extensions: str) -> None:
        options = ["-subj", f"/O=Example/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem"]
        options += ["-CA", f"{issuer}.pem", "-CAkey", f"{issuer}.key"] if issuer else []
        options += [word for extension in extensions for word in ("-addext", extension)]
        self.openssl("req", "-x509", "-config", "/dev/null", "-newkey", "rsa:2048", "-nodes", "-days", "90", *options)

    def join(self, name: str, *parts: str) -> None:
        (self.home / name).write_text("".join((self.home / part).read_text() for part in parts))

    def token(self, subject: str, audience: str = AUDIENCE) -> str:
        now = int(time.time())
        claims = {"sub": subject, "iss": ISSUER, "aud": audience, "iat": now, "exp": now + 3600}
        signed = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
        signature = self.openssl("dgst", "-sha256", "-sign", "issuer.key", given=signed.encode())
        return f"{signed}.{base64url(signature)}"

    def jangbu_flags(self) -> list[str]:
        return ["--tls-cert", self.path("chain.pem"), "--tls-key", self.path("server.key")]

    def kafka_settings(self) -> list[str]:
        return ["ssl.keystore.type=PEM", f"ssl.keystore.location={self.path('server.keystore')}"]
