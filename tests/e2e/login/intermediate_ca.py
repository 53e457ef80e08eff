"""A cluster whose only trust anchors are an intermediate CA and the login CA."""

import shutil

from tests.support.harness import DOMAIN, LAPSE, Pki, run
from tests.support.login_cluster import LoginCluster

CA_EXTENSIONS = (
    f"basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign,cRLSign\nsubjectAltName=URI:spiffe://{DOMAIN}\n"
)


class IntermediateCluster(LoginCluster):
    """The CAs in pki/ and sibling/ are intermediates of the CA in root/."""

    def create_ca(self, name, issuer=None):
        directory = self.dir / name
        directory.mkdir()
        signer = ["-CA", issuer / "ca.pem", "-CAkey", issuer / "ca.key"] if issuer else ["-key", directory / "ca.key"]
        (directory / "extensions").write_text(CA_EXTENSIONS)
        run(
            "openssl",
            "genpkey",
            "-algorithm",
            "EC",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-out",
            directory / "ca.key",
        )
        request = run("openssl", "req", "-new", "-key", directory / "ca.key", "-subj", f"/CN={name}").stdout
        run(
            "openssl",
            "x509",
            "-req",
            *signer,
            "-days",
            800,
            "-extfile",
            directory / "extensions",
            "-out",
            directory / "ca.pem",
            input=request,
        )
        return directory

    def issued(self):
        self.root = self.create_ca("root")
        self.sibling = self.create_ca("sibling", self.root)
        pki = object.__new__(Pki)
        pki.dir = self.create_ca("ours", self.root)
        for node in self.nodes:
            pki.issue(f"node{node.id}", f"lapse/node/{node.id}", [node.host])
        for name, path in ("operator", "user/operator"), ("proxy1", "workload/proxy1"):
            pki.issue(name, path)
        return pki

    def issue_from(self, ca, name, path):
        """Writes pki/NAME.pem with its whole chain, and pki/NAME.key."""
        run(LAPSE, "pki", "issue", path, "--dir", ca, "--name", name, "--host", "127.0.0.1")
        shutil.copy(ca / f"{name}.key", self.pki.dir)
        (self.pki.dir / f"{name}.pem").write_text(
            "".join(file.read_text() for file in (ca / f"{name}.pem", ca / "ca.pem", self.root / "ca.pem"))
        )
