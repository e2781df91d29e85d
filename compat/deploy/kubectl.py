"""A namespace of a Kubernetes cluster, and its pods. Everything goes through ``kubectl``.

So the cluster may be on another host. Commands reach the servers from a client pod, as those of an
application would: by name, with TLS, and through the network policy.
"""

import ast
import contextlib
import inspect
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from compat.deploy import relay
from compat.deploy.checks import LOG_LINES, Failed, documented, require, run, run_documented
from compat.deploy.deployment import Server
from pyredis.protocol.client.blocking import ClientError
from pyredis.protocol.client.replies import Reply

MANUAL_NAMESPACE: Final = "cache"
WAIT_S: Final = 300
TIMEOUT: Final = f"--timeout={WAIT_S}s"
SERVERS: Final = "--selector=app in (redis, sentinel, cluster)"
Manifest = dict[str, Any]


class Namespace:
    """A new namespace in the cluster of a kubectl context."""

    def __init__(self, context: str) -> None:
        # With the name in the manual, the check could delete a user's own deployment.
        self.name = f"pyredis-check-{os.urandom(4).hex()}"
        # The manual's commands name no context, so they get a file that has only this one.
        config = Path("kubeconfig").absolute()
        config.write_text(run(*"kubectl config view --minify --flatten --context".split(), context))
        self._env = run_documented("password", env={**os.environ, "KUBECONFIG": str(config)})

    def kubectl(self, *words: object, text: str = "") -> str:
        """Run kubectl with ``text`` as its input, and return its output. Raises Failed."""
        return run("kubectl", "-n", self.name, *words, env=self._env, text=text)

    @contextlib.contextmanager
    def spawn(self, *words: str) -> Iterator[subprocess.Popen[str]]:
        """Run kubectl during a ``with`` block, with pipes for its input and output."""
        command, pipe = ["kubectl", "-n", self.name, *words], subprocess.PIPE
        with subprocess.Popen(command, env=self._env, stdin=pipe, stdout=pipe, text=True) as child:
            try:
                yield child
            finally:
                child.kill()

    def items(self, kind: str, *options: str) -> list[Manifest]:
        """Return the objects of a kind, ordered by name."""
        return json.loads(self.kubectl("get", kind, "--output=json", *options))["items"]

    def follow_manual(self, title: str) -> None:
        """Run a block of docs/containers.md, with this namespace in place of the manual's."""
        run("sh", "-ec", documented(title).replace(MANUAL_NAMESPACE, self.name), env=self._env)

    @contextlib.contextmanager
    def created(self) -> Iterator[None]:
        """Create the namespace and its secrets. Delete it at the end of the ``with`` block."""
        try:
            self.follow_manual("kubernetes secrets")
            yield
        except Exception:
            with contextlib.suppress(Failed):
                print(self.kubectl("get", "pods"))
                print(self.kubectl("logs", SERVERS, "--prefix", f"--tail={LOG_LINES}"))
            raise
        finally:
            self.kubectl("delete", "namespace", self.name, "--ignore-not-found", TIMEOUT)

    def add_client_pod(self) -> None:
        """Start an idle pod with the image, the user and the secrets of the servers."""
        servers = self.items("statefulsets")[0]["spec"]["template"]["spec"]
        (server,) = servers["containers"]
        container = {
            **{key: server[key] for key in ("name", "image", "env", "securityContext")},
            "command": ["sleep", "infinity"],
            "volumeMounts": [each for each in server["volumeMounts"] if each["name"] == "tls"],
        }
        pod = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": "client", "labels": {"pyredis-client": "true"}},
            "spec": {
                **{key: servers[key] for key in ("securityContext", "volumes")},
                "automountServiceAccountToken": False,
                "containers": [container],
                "terminationGracePeriodSeconds": 0,
            },
        }
        self.kubectl("create", "-f", "-", text=json.dumps(pod))
        self.kubectl("wait", "--for=condition=Ready", "pod/client", TIMEOUT)

    @contextlib.contextmanager
    def connected(self) -> Iterator[list[Pod]]:
        """Yield the pods of the servers, with a relay that one thread can use."""
        program = f"{inspect.getsource(relay)}\nserve()"
        with self.spawn("exec", "-i", "client", "--", "python", "-c", program) as child:
            yield [Pod(self, each, child) for each in self.items("pods", SERVERS)]


class Pod(Server):
    """A pod of a StatefulSet, and the later pods of the same name."""

    def __init__(self, namespace: Namespace, pod: Manifest, child: subprocess.Popen[str]) -> None:
        (container,) = pod["spec"]["containers"]
        self.name = pod["metadata"]["name"]
        self.host = f"{self.name}.{pod['spec']['subdomain']}.{namespace.name}.svc"
        self.env = {each["name"]: each["value"] for each in container["env"] if "value" in each}
        self._namespace = namespace
        self._relay = child

    def call(self, *command: object) -> Reply:
        print((self.host, self.port, command), file=self._relay.stdin, flush=True)
        line = self._relay.stdout.readline()
        require(line, "the relay in the client pod is running")
        error, reply = ast.literal_eval(line)
        if error:
            raise ClientError(error)
        return reply

    def run(self, *command: str) -> str:
        return self._namespace.kubectl("exec", self.name, "--", *command)
