"""Runs and validates the files in ``deploy/`` and the commands in ``docs/containers.md``.

The Compose files run under Docker, and the Kubernetes manifests in a cluster that the caller names.

    checks.py          verdicts, programs, and the commands of the manual
    deployment.py      a started deployment, whichever file describes it
    scenarios.py       what a Sentinel group and a cluster must survive
    full_stops.py      a whole group stops, and returns in random order
    docker.py          a Compose project and its containers
    compose.py         the Compose files and the proxies
    recipes.py         the recipes of docs/containers.md, for ``pyredis up``
    application.py     their application; with application.js, also that of tests/tools/
    kubectl.py         a namespace and its pods
    relay.py           the program in the client pod
    kubernetes.py      the manifests under a kubelet
    control_plane.py   the manifests on a real API server, with controllers and scheduler
    defects.py         changes to the files, each of which must make a check fail
"""
