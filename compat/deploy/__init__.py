"""Runs and validates the files in ``deploy/`` and the commands in ``docs/deploy.md``.

No container engine is needed. The files' own commands run as processes, each with its own network
namespace, host name in DNS, root directory and user.

    sandbox.py         the network, DNS, and machines with their own root directory
    image.py           executes the Containerfile
    deployment.py      a started deployment, whichever file describes it
    scenarios.py       what a Sentinel group and a cluster must survive
    full_stops.py      a whole group stops, and returns in random order
    compose.py         the Compose files and the proxies
    kubernetes.py      the pods of the manifests
    control_plane.py   the manifests on a real API server, with controllers and scheduler
    defects.py         changes to the files, each of which must make a check fail
"""
