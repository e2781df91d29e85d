# These settings as ConfigMaps. Their names end with a hash of the content, so after a change
# `kubectl apply -k` restarts the pods that use them, one at a time.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
configMapGenerator:
  - {name: pyredis-node, files: [node.conf, cluster.conf]}
  - {name: pyredis-sentinel, files: [sentinel.conf]}
