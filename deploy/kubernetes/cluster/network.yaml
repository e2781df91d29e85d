# Only the members and pods with the label pyredis-client=true may connect; the cluster bus
# is for members only.
# Metrics are open to namespaces with the label pyredis-metrics=true.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: cluster
spec:
  podSelector:
    matchExpressions:
      - {key: app, operator: In, values: [cluster]}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchExpressions:
              - {key: app, operator: In, values: [cluster]}
    - from:
        - podSelector:
            matchLabels: {pyredis-client: "true"}
      ports: [{port: 6379}]
    - from:
        - namespaceSelector:
            matchLabels: {pyredis-metrics: "true"}
      ports: [{port: 9121}]
