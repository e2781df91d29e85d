# The Sentinels. They have volumes because they must remember their IDs and their votes.
apiVersion: v1
kind: Service
metadata:
  name: sentinel
spec:
  clusterIP: None
  # The members need each other's names in order to become ready.
  publishNotReadyAddresses: true
  selector: {app: sentinel}
  ports:
    - {name: redis, port: 26379}
    - {name: metrics, port: 9121}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: sentinel
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: sentinel}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sentinel
spec:
  serviceName: sentinel
  replicas: 3
  # In order, pod 0 could wait forever for a pod that is not started before pod 0 is ready.
  podManagementPolicy: Parallel
  # The others get time to notice a restarted pod before an update stops the next one.
  # Kubernetes before 1.35 may ignore this with Parallel; see docs/reference/deployments.md.
  minReadySeconds: 15
  selector:
    matchLabels: {app: sentinel}
  template:
    metadata:
      labels: {app: sentinel}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9121"}
    spec:
      affinity:
        podAntiAffinity:
          # The loss of a host leaves a majority.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: sentinel}
      # Only a preference, so that hosts without zones, or the zones that are left, can be used.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: sentinel}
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
        - name: sentinel
          image: pyredis
          command: [pyredis, service, start]
          env:
            - {name: PYREDIS_ROLE, value: sentinel}
            - {name: PYREDIS_TLS_DIR, value: /tls}
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: PYREDIS_NAME, value: "$(POD).sentinel.$(NAMESPACE).svc"}
            - {name: PYREDIS_PRIMARY, value: "redis-0.redis.$(NAMESPACE).svc"}
            - name: PYREDIS_SENTINELS
              value: >-
                sentinel-0.sentinel.$(NAMESPACE).svc,
                sentinel-1.sentinel.$(NAMESPACE).svc,
                sentinel-2.sentinel.$(NAMESPACE).svc
            - name: REDISCLI_AUTH
              valueFrom: {secretKeyRef: {name: pyredis, key: password}}
          ports:
            - {name: redis, containerPort: 26379}
            - {name: metrics, containerPort: 9121}
          startupProbe:
            exec: {command: [pyredis, service, live]}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 120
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
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 256Mi}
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
          configMap: {name: pyredis-sentinel}
        - name: tls
          secret: {secretName: pyredis-tls, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Mi}
