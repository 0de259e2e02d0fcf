# PostgreSQL on three machines, with synchronous replication and automatic failover by Patroni.
# See docs/guides/replicated-postgresql.md. The first member to start generates the Secrets pg-app and pg-members.
apiVersion: v1
kind: ServiceAccount
metadata: {name: pg}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: pg}
rules:
  - {apiGroups: [""], resources: [configmaps], verbs: [get, list, watch, create]}
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [pg-leader, pg-config, pg-sync, pg-failover]
    verbs: [patch]
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list]}
  - {apiGroups: [""], resources: [pods], verbs: [list, watch]}
  - {apiGroups: [""], resources: [pods], resourceNames: [pg-0, pg-1, pg-2, pg-3, pg-4], verbs: [patch]}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [pg-app, pg-members], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: pg}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: pg}
subjects: [{kind: ServiceAccount, name: pg}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: pg}
data:
  # Patroni's dynamic configuration. Each member publishes it when it starts.
  cluster.yaml: |
    ttl: 21 # at least loop_wait + 2 * retry_timeout
    loop_wait: 3
    retry_timeout: 9
    primary_start_timeout: 20
    synchronous_mode: true
    synchronous_mode_strict: true # without a standby, commits wait
    failsafe_mode: true # without the API, the primary continues while it reaches all members
    check_timeline: true
    postgresql:
      use_pg_rewind: true
      parameters:
        max_connections: 100
        superuser_reserved_connections: 5 # Patroni and the health checks use four
        shared_buffers: 128MB
        max_slot_wal_keep_size: 2GB # a lost member's slot must not fill the disk
        wal_sender_timeout: 15s # commits wait this long for a lost synchronous standby
        wal_receiver_timeout: 15s
        wal_retrieve_retry_interval: 1s
        tcp_keepalives_idle: 10 # release the locks of clients on a lost machine
        tcp_keepalives_interval: 5
        tcp_keepalives_count: 3
        jit: "off"
  member.yaml: |
    scope: pg
    log: {level: WARNING}
    kubernetes:
      use_endpoints: false # a namespace's admin may not write Endpoints
      labels: {app: pg}
    restapi: {listen: "0.0.0.0:8008"}
    watchdog: {mode: "off"}
    postgresql:
      listen: "0.0.0.0:5432"
      data_dir: /data/pg
      pgpass: /run/postgresql/pgpass
      use_unix_socket: true
      use_unix_socket_repl: true
      remove_data_directory_on_rewind_failure: true
      basebackup: {checkpoint: fast}
      parameters: {unix_socket_directories: /run/postgresql}
      pg_hba:
        - local all all trust
        - local replication all trust
        - host all all all scram-sha-256
        - host replication replicator all scram-sha-256
---
apiVersion: v1
kind: Service
metadata: {name: pg}
spec:
  selector: {app: pg, role: master} # a new primary removes the label from its predecessor
  publishNotReadyAddresses: true # the leader lock alone decides
  ports: [{name: sql, port: 5432}]
---
apiVersion: v1
kind: Service
metadata: {name: pg-members}
spec:
  clusterIP: None
  selector: {app: pg}
  ports: [{name: sql, port: 5432}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: pg}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: pg}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pg
  annotations:
    flotilla.dev/claims: replicas
    flotilla.dev/primary: role=master
spec:
  replicas: 3 # the Role allows up to five
  serviceName: pg-members
  podManagementPolicy: Parallel # a standby is not ready before the primary, which may be any member
  selector:
    matchLabels: {app: pg}
  template:
    metadata:
      labels: {app: pg, cluster-name: pg}
    spec:
      serviceAccountName: pg
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 5432
        runAsGroup: 5432
        fsGroup: 5432
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: pg}
      containers:
        - name: postgres
          image: patroni:17
          env:
            - {name: CLUSTER_NAME, value: pg}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: PATRONI_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: PATRONI_KUBERNETES_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: "$(POD_IP):5432"}
            - {name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: "$(POD_IP):8008"}
          ports:
            - {name: sql, containerPort: 5432}
            - {name: patroni, containerPort: 8008}
            - {name: monitor, containerPort: 8009}
          readinessProbe:
            httpGet: {path: /, port: monitor}
            periodSeconds: 3
            timeoutSeconds: 3
          lifecycle:
            preStop:
              exec: {command: [python3, /opt/member/prepare_stop.py]}
          resources:
            requests: {cpu: 100m, memory: 384Mi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config}
            - {name: run, mountPath: /run/postgresql}
            - {name: shm, mountPath: /dev/shm}
      volumes:
        - {name: config, configMap: {name: pg}}
        - {name: run, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
        - {name: shm, emptyDir: {medium: Memory, sizeLimit: 512Mi}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
