"""The only place that starts Weaviate. By default, Weaviate sends telemetry and listens on all addresses."""

import http.client
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from server import CALL_TIMEOUT, JSON, Server, is_listening, wait_until

HOST = "127.0.0.1"


def check_is_new(links: list[JSON]) -> None:
    """Exit unless the network interfaces are those of a new namespace: only loopback, which is still down."""
    if [link["ifname"] for link in links] != ["lo"] or "UP" in links[0]["flags"]:
        sys.exit("Weaviate runs only in a new network namespace that has only loopback: use make bench-weaviate")


def environment(data_dir: Path, port: int, all_ports: list[int]) -> dict[str, str]:
    """Return a node's whole environment. The node takes its HTTP port and the next five."""
    settings: dict[str, object] = {
        "DISABLE_TELEMETRY": "true",
        "API_BASED_MODULES_DISABLED": "true",
        "DEFAULT_VECTORIZER_MODULE": "none",
        "GO_PROFILING_DISABLE": "true",
        "AUTHENTICATION_ANONYMOUS_ACCESS_ENABLED": "true",
        "PERSISTENCE_DATA_PATH": data_dir,
        "LOG_LEVEL": "error",
        "CLUSTER_HOSTNAME": f"n{port}",
        "CLUSTER_BIND_ADDR": HOST,
        "CLUSTER_ADVERTISE_ADDR": HOST,
        "GRPC_PORT": port + 1,
        "CLUSTER_GOSSIP_BIND_PORT": port + 2,
        "CLUSTER_DATA_BIND_PORT": port + 3,
        "RAFT_PORT": port + 4,
        "RAFT_INTERNAL_RPC_PORT": port + 5,
    }
    if len(all_ports) > 1:
        settings["CLUSTER_IN_LOCALHOST"] = "true"
        settings["RAFT_BOOTSTRAP_EXPECT"] = len(all_ports)
        settings["RAFT_JOIN"] = ",".join(f"n{other}:{other + 4}" for other in all_ports)
    if port != all_ports[0]:
        settings["CLUSTER_JOIN"] = f"{HOST}:{all_ports[0] + 2}"
    return {name: str(value) for name, value in settings.items()}


def is_ready(port: int) -> bool:
    with closing(http.client.HTTPConnection(HOST, port, timeout=CALL_TIMEOUT)) as connection:
        try:
            connection.request("GET", "/v1/.well-known/ready")
            return connection.getresponse().status == 200
        except ConnectionError:
            return False


class Namespace:
    """The network namespace of this process, which must be new."""

    def __init__(self, weaviate: Path) -> None:
        check_is_new(json.loads(subprocess.check_output(["ip", "-json", "link"])))  # noqa: S607
        subprocess.check_call(["ip", "link", "set", "lo", "up"])  # noqa: S607
        for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
            del os.environ[name]  # Weaviate's client would try to reach the proxy.
        self._weaviate = weaviate

    @contextmanager
    def serve_weaviate(self, folder: Path, ports: list[int]) -> Iterator[list[Server]]:
        """Run a cluster with a node at each of the ports."""
        processes: list[subprocess.Popen[bytes]] = []
        log = folder / "log"

        def are_ready() -> bool:
            if any(process.poll() is not None for process in processes):
                sys.exit(f"Weaviate did not start:\n{log.read_text()[-2000:]}")
            return all(map(is_ready, ports))

        try:
            for port in ports:
                command = [str(self._weaviate), "--scheme=http", f"--host={HOST}", f"--port={port}"]
                settings = environment(folder / str(port), port, ports)
                with log.open("a") as output:
                    processes += [subprocess.Popen(command, cwd=folder, stdout=output, stderr=output, env=settings)]  # noqa: S603
                # A node exits if it can't join the first one.
                wait_until("Weaviate listens", lambda: are_ready() or is_listening(HOST, ports[0] + 2))
            wait_until("Weaviate is ready", are_ready)
            yield [
                Server(process.pid, http.client.HTTPConnection(HOST, port))
                for process, port in zip(processes, ports, strict=True)
            ]
        finally:
            for process in processes:
                process.terminate()
            for process in processes:
                process.wait(CALL_TIMEOUT)
