"""Runs and validates the files in ``deploy/`` and the commands in ``docs/deploy.md``.

The Compose files run under Docker. The pods of the Kubernetes manifests run without a kubelet, as
processes that each have their own network namespace, host name in DNS, root directory and user.

    checks.py          verdicts, programs, and the commands of the manual
    deployment.py      a started deployment, whichever file describes it
    scenarios.py       what a Sentinel group and a cluster must survive
    full_stops.py      a whole group stops, and returns in random order
    docker.py          a Compose project and its containers
    compose.py         the Compose files and the proxies
    sandbox.py         a network, DNS and root directories for the pods
    image.py           executes the Containerfile for the pods
    kubernetes.py      the pods of the manifests
    control_plane.py   the manifests on a real API server, with controllers and scheduler
    defects.py         changes to the files, each of which must make a check fail
"""
