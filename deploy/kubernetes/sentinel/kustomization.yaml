# A Sentinel group with TLS. It needs the secrets pyredis and pyredis-tls; see docs/containers.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../conf
  - nodes.yaml
  - sentinels.yaml
  - autoscaler.yaml
  - network.yaml
images:
  - {name: pyredis, newName: registry.example.com/pyredis, newTag: 2.1.0}
