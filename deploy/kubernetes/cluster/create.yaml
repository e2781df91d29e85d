# Joins the pods into a cluster. If they already are one, it only adds pods that have dropped out.
apiVersion: batch/v1
kind: Job
metadata:
  name: cluster-create
spec:
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels: {app: cluster-create, pyredis-client: "true"}
    spec:
      restartPolicy: OnFailure
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: create
          image: pyredis
          command:
            - pyredis
            - cluster
            - create
            - cluster-0.cluster.$(NAMESPACE).svc:6379
            - cluster-1.cluster.$(NAMESPACE).svc:6379
            - cluster-2.cluster.$(NAMESPACE).svc:6379
            - cluster-3.cluster.$(NAMESPACE).svc:6379
            - cluster-4.cluster.$(NAMESPACE).svc:6379
            - cluster-5.cluster.$(NAMESPACE).svc:6379
          args: [--replicas, "1", --yes, --timeout, "300", --tls, --cacert, /tls/ca.crt]
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: REDISCLI_AUTH
              valueFrom: {secretKeyRef: {name: pyredis, key: password}}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: pyredis-tls, defaultMode: 0440}
