# Adds replicas when the pods use much memory. This needs the metrics server, and a free host for
# each new pod.
#
# More replicas give more capacity for reads and for connections. They do NOT give room for more
# data, since each holds all of it, and they do NOT give more writes, since the one primary takes
# them all. For either, raise the limits and maxmemory, or use a cluster.
#
# So the target is above what the data alone can take (a full cache with maxmemory 256mb takes about
# 45 % of 1Gi). It is reached by client buffers, which more replicas do spread. With a lower target,
# a full cache would drive the group to maxReplicas and keep it there.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: redis
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: redis}
  minReplicas: 3
  maxReplicas: 5
  metrics:
    - type: Resource
      resource:
        name: memory
        target: {type: Utilization, averageUtilization: 70}
  behavior:
    # A snapshot nearly doubles the memory for a short time, and each new replica causes one.
    scaleUp:
      stabilizationWindowSeconds: 300
      policies: [{type: Pods, value: 1, periodSeconds: 300}]
    scaleDown:
      stabilizationWindowSeconds: 900
      policies: [{type: Pods, value: 1, periodSeconds: 300}]
