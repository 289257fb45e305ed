"""Three nodes that have certificates and require credentials."""

from pathlib import Path

from harness import Cluster


class SecuredCluster(Cluster):
    @property
    def ca_file(self) -> Path:
        return self.directory / "certs/ca.crt"

    def bootstrap(self) -> None:
        """Starts the nodes, and creates the administrator's token and a certificate for the client `ada`."""
        self.run("cert", "create-ca")
        self.run("cert", "create-client", "ada")
        for name in "abc":
            self.run("cert", "create-node", name, "--host", "127.0.0.1")
            self._start_with_certificate(name)
        self.run("access", "bootstrap", "--data", "a", "--write", "admin.token", "--at", self.nodes["a"]["http"])
        self.token_file = self.directory / "admin.token"
        self.run("role", "grant", "client", "ada")
        self.run("access", "require")

    def restart_killed(self) -> None:
        for name, process in list(self.processes.items()):
            if process.poll() is not None:
                self.stop(name, kill=True)
                self._start_with_certificate(name)

    def _start_with_certificate(self, name: str) -> None:
        self.start(name, "--ca", str(self.ca_file), "--certificate", f"certs/{name}.crt")
