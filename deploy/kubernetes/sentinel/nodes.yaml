# The data nodes. Pod 0 is the primary only at first: each pod asks the Sentinels before it starts,
# and a primary that has lost its volume, or writes, waits until a replica has been promoted.
apiVersion: v1
kind: Service
metadata:
  name: redis
spec:
  clusterIP: None
  # The members need each other's names in order to become ready.
  publishNotReadyAddresses: true
  selector: {app: redis}
  ports:
    - {name: redis, port: 6379}
    - {name: metrics, port: 9121}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: redis
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: redis}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: redis
spec:
  serviceName: redis
  # No `replicas`: the autoscaler sets it, to at least 3, and `kubectl apply` must not reset it.
  # In order, pod 0 could wait forever for a pod that is not started before pod 0 is ready.
  podManagementPolicy: Parallel
  # The others get time to notice a restarted pod before an update stops the next one.
  # Kubernetes before 1.35 may ignore this with Parallel; see docs/reference/deployments.md.
  minReadySeconds: 15
  selector:
    matchLabels: {app: redis}
  template:
    metadata:
      labels: {app: redis}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9121"}
    spec:
      affinity:
        podAntiAffinity:
          # A host has at most one copy of the data.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: redis}
      # Only a preference, so that hosts without zones, or the zones that are left, can be used.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: redis}
      terminationGracePeriodSeconds: 60
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: node
          image: pyredis
          command: [pyredis, service, start]
          env:
            - {name: PYREDIS_ROLE, value: node}
            - {name: PYREDIS_TLS_DIR, value: /tls}
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: PYREDIS_NAME, value: "$(POD).redis.$(NAMESPACE).svc"}
            - name: PYREDIS_SENTINELS
              value: >-
                sentinel-0.sentinel.$(NAMESPACE).svc,
                sentinel-1.sentinel.$(NAMESPACE).svc,
                sentinel-2.sentinel.$(NAMESPACE).svc
            - name: REDISCLI_AUTH
              valueFrom: {secretKeyRef: {name: pyredis, key: password}}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: metrics, containerPort: 9121}
          startupProbe:
            exec: {command: [pyredis, service, live]}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 120
          # Slower than a failover, so that a primary that hangs is replaced before it is restarted.
          livenessProbe:
            exec: {command: [pyredis, service, live]}
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            exec: {command: [pyredis, service, ready]}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 2
          lifecycle:
            preStop:
              exec: {command: [pyredis, service, handover]}
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: conf, mountPath: /etc/pyredis, readOnly: true}
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - name: conf
          configMap: {name: pyredis-node}
        - name: tls
          secret: {secretName: pyredis-tls, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
