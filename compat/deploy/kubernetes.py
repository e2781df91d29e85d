"""Runs the pods that the Kubernetes manifests describe, as a kubelet would.

The commands, variables, mounts, user, probes and preStop hook come from the manifests, and the
names from their headless services. ``control_plane.py`` checks what the control plane does.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from compat.deploy import full_stops, scenarios
from compat.deploy.checks import Failed, program, require, run, run_documented
from compat.deploy.deployment import WAIT_S, Deployment, Inspection, Service
from compat.deploy.image import Image
from compat.deploy.sandbox import FILES, Context, Network, bind

NAMESPACE: Final = "cache"
Manifest = dict[str, Any]


def manifests(folder: str) -> list[Manifest]:
    """Return the objects that kustomize makes of a folder in ``deploy/kubernetes``."""
    kubectl = program("kubectl")
    text = run(kubectl, "kustomize", FILES / "kubernetes" / folder)
    # An empty local patch converts YAML to JSON, without a server.
    text = run(kubectl, *"patch --local -f - --type merge -p {} -o json".split(), text=text)
    return json.loads("[" + text.replace("\n}\n{", "\n},\n{") + "]")  # type: ignore[no-any-return]


class Pod(Service):
    """A pod in the sandbox. It has an address and a DNS record only while it runs."""

    process: subprocess.Popen[bytes]  # set by ``start``

    def __init__(self, host: str, context: Context, container: Manifest, network: Network) -> None:
        self.host = host
        self.env = context.env
        self.probes = [
            probe["exec"]["command"] for key, probe in container.items() if key.endswith("Probe")
        ]
        self._context = context
        self._container = container
        self._network = network
        self._dns_name = f"{host}.cluster.local"

    @property
    def pid(self) -> int:
        return self.process.pid

    def mounted(self, folder: str) -> Path:
        return self._context.path(folder)

    def run(self, *command: str) -> str:
        return self._context.run(*command)

    def start(self) -> None:
        words = self._container["command"] + self._container.get("args", [])
        command = [_expand(word, self.env) for word in words]
        self._network.attach(self._context.namespace, self._dns_name)
        self.process = self._context.spawn(f"{self.host}.{self.role}", *command)

    def run_to_end(self) -> None:
        """Start a job, and wait for its success."""
        self.start()
        require(self.process.wait(2 * WAIT_S) == 0, f"{self.host} succeeds")

    def kill(self) -> None:
        os.killpg(self.pid, signal.SIGKILL)
        self._reap()

    def stop(self) -> None:
        if hook := self._container.get("lifecycle", {}).get("preStop"):
            self.run(*hook["exec"]["command"])
        self.process.terminate()
        require(self._reap() == 0, f"{self.host} exits with status 0 on SIGTERM")

    def _reap(self) -> int:
        status = self.process.wait(WAIT_S)
        self._network.detach(self._context.namespace, self._dns_name)
        return status


def _expand(text: str, env: Mapping[str, str]) -> str:
    """Replace each $(NAME) by its variable. As in Kubernetes, an unknown name stays."""
    return re.sub(r"\$\((\w+)\)", lambda found: env.get(found[1], found[0]), text)


class _Kubelet:
    """Creates pods from pod templates."""

    def __init__(self, image: Image) -> None:
        self._image = image
        self._network = Network()
        self._maps: dict[str, dict[str, str]] = {}
        password = run_documented("password", env=os.environ)["REDISCLI_AUTH"]
        self._secrets = {("pyredis", "password"): password}
        names = [f"*.{name}.{NAMESPACE}.svc" for name in ("redis", "sentinel", "cluster")]
        run("sh", "deploy/certificates.sh", "pyredis-tls", *names)

    def start(self, objects: list[Manifest]) -> Deployment:
        """Start the pods of all StatefulSets."""
        by_name = {
            (each["kind"], each["metadata"]["name"]): each.get("spec") or each["data"]
            for each in objects
        }
        self._maps = {name: data for (kind, name), data in by_name.items() if kind == "ConfigMap"}
        pods = []
        for (kind, name), spec in by_name.items():
            if kind == "StatefulSet":
                service = by_name["Service", spec["serviceName"]]
                require(
                    service["clusterIP"] == "None"
                    and service.get("publishNotReadyAddresses")
                    and service["selector"] == spec["template"]["metadata"]["labels"],
                    f"the pods of {name} have DNS names before they are ready",
                )
                count = spec.get("replicas")
                for index in range(
                    count or by_name["HorizontalPodAutoscaler", name]["minReplicas"]
                ):
                    pods.append(self.pod(f"{name}-{index}", spec["serviceName"], spec["template"]))
        for pod in pods:
            pod.start()
        return Deployment.of(pods)

    def pod(self, name: str, subdomain: str, template: Manifest) -> Pod:
        """Return the pod of a template."""
        spec = template["spec"]
        (container,) = spec["containers"]
        context = self._image.container(name)
        context.namespace = self._network.add_namespace()
        context.user = "{runAsUser}:{runAsGroup}".format_map(spec["securityContext"])

        fields = {"metadata.name": name, "metadata.namespace": NAMESPACE}
        for variable in container["env"]:
            match variable:
                case {"value": value}:
                    value = _expand(value, context.env)
                case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                    value = fields[path]
                case _:
                    secret = variable["valueFrom"]["secretKeyRef"]
                    value = self._secrets[secret["name"], secret["key"]]
            context.env[variable["name"]] = value

        volumes = {each["name"]: each for each in spec["volumes"]}
        for mount in container["volumeMounts"]:
            target = context.path(mount["mountPath"])
            volume = volumes.get(mount["name"], {})
            if "configMap" in volume:
                shutil.rmtree(target)  # the mount hides the image's files
                target.mkdir()
                for file_name, text in self._maps[volume["configMap"]["name"]].items():
                    (target / file_name).write_text(text)
            if secret := volume.get("secret"):
                shutil.copytree(FILES.parent / secret["secretName"], target)
                for file in target.iterdir():
                    file.chmod(secret["defaultMode"])
                    os.chown(file, 0, spec["securityContext"].get("fsGroup", 0))
            bind(target, target, writable=not volume)
        if container["securityContext"]["readOnlyRootFilesystem"]:
            bind(context.root, context.root)

        return Pod(f"{name}.{subdomain}.{NAMESPACE}.svc", context, container, self._network)


def check_group(image: Image, inspect: Inspection) -> None:
    """Run the pods of ``kubernetes/sentinel``."""
    with (FILES / "conf/node.conf").open("a") as file:
        file.write("maxmemory 300mb\n")  # the image has the old value
    group = _Kubelet(image).start(manifests("sentinel"))
    _, limit = scenarios.stable_primary(group).call("CONFIG", "GET", "maxmemory")
    require(int(limit) == 300 << 20, "the nodes read the ConfigMap")
    scenarios.check_servers(group)
    inspect(group)
    scenarios.lose_primary_and_volume(group)
    scenarios.restart_sentinels(group)
    scenarios.stop_primary(group)
    full_stops.stop_and_start(group, 0)


def check_full_stops(image: Image, seeds: Iterable[int]) -> None:
    """Stop and start the pods of ``kubernetes/sentinel``, once for each seed."""
    group = _Kubelet(image).start(manifests("sentinel"))
    failures = 0
    for seed in seeds:
        try:
            full_stops.stop_and_start(group, seed)
        except Failed as error:
            print(f"  FAILED  {error}", flush=True)
            failures += 1
    require(not failures, f"all rounds succeed, but {failures} failed")


def check_cluster(image: Image, inspect: Inspection) -> None:
    """Run the pods and the job of ``kubernetes/cluster``."""
    kubelet, objects = _Kubelet(image), manifests("cluster")
    cluster = kubelet.start(objects)
    (job,) = (each for each in objects if each["kind"] == "Job")
    kubelet.pod("create", "job", job["spec"]["template"]).run_to_end()
    scenarios.check_servers(cluster)
    inspect(cluster)
    scenarios.lose_and_stop_primaries(cluster)
    scenarios.lose_cluster_volume(cluster)
