# Lets all pods run on one small host. Such a deployment does not survive the loss of that host.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet}
    patch: |
      - {op: remove, path: /spec/template/spec/affinity}
      - {op: remove, path: /spec/template/spec/containers/0/resources/requests/cpu}
