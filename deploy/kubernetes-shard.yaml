# An additional shard, named b, for the cluster of kubernetes.yaml. Create the secret snipdb-b-certs first, as
# manual/reference/KUBERNETES.md describes. The Services in kubernetes.yaml cover these pods too, and data moves to the
# new shard automatically. For yet another shard, replace snipdb-b and "shard: b" everywhere.
apiVersion: v1
kind: ConfigMap
metadata:
  name: snipdb-b
  labels: {app.kubernetes.io/name: snipdb, shard: b}
data:
  # join names the nodes of the default shard and those of this one. Other settings, such as models
  # and backups, must be the same as in the ConfigMap snipdb.
  snipdb.yaml: |
    shard: b
    data-dir: /var/lib/snipdb
    http-addr: 0.0.0.0:8001
    raft-addr: 0.0.0.0:7001
    log-format: json
    #backup: {to: "s3://my-bucket/snipdb?region=eu-central-1"}
    bootstrap-expect: 3
    join:
      - https://snipdb-0.snipdb-nodes:8001
      - https://snipdb-1.snipdb-nodes:8001
      - https://snipdb-2.snipdb-nodes:8001
      - https://snipdb-b-0.snipdb-nodes:8001
      - https://snipdb-b-1.snipdb-nodes:8001
      - https://snipdb-b-2.snipdb-nodes:8001
---
# Each shard needs two of its three nodes, so at most one may be taken away on purpose.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: snipdb-b
  labels: {app.kubernetes.io/name: snipdb, shard: b}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: snipdb, shard: b}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: snipdb-b
  labels: {app.kubernetes.io/name: snipdb, shard: b}
spec:
  serviceName: snipdb-nodes
  replicas: 3
  podManagementPolicy: Parallel # no node is ready before most of them run
  selector:
    matchLabels: {app.kubernetes.io/name: snipdb, shard: b}
  template:
    metadata:
      labels: {app.kubernetes.io/name: snipdb, shard: b}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables would begin with SNIPDB_, as the settings do
      terminationGracePeriodSeconds: 60 # covers the preStop pause, and a stop of up to 30 s
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: # two nodes on one machine would fail together
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: snipdb}
          preferredDuringSchedulingIgnoredDuringExecution: # a shard in three zones survives the loss of a zone
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: snipdb, shard: b}
      containers:
        - name: snipdb
          image: registry.example.com/snipdb:VERSION
          args: [serve, --config, /etc/snipdb/snipdb.yaml]
          envFrom: # optional variables, such as the credentials of the backup store
            - secretRef: {name: snipdb-environment, optional: true}
          env:
            - name: SNIPDB_NODE_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: SNIPDB_HTTP_ADVERTISE, value: "https://$(SNIPDB_NODE_ID).snipdb-nodes:8001"}
            - {name: SNIPDB_RAFT_ADVERTISE, value: "$(SNIPDB_NODE_ID).snipdb-nodes:7001"}
            - {name: SNIPDB_CERTS_DIR, value: "/etc/snipdb/certs/$(SNIPDB_NODE_ID)"}
            # For snipctl under `kubectl exec`.
            - {name: SNIPCTL_ENDPOINTS, value: "https://$(SNIPDB_NODE_ID).snipdb-nodes:8001"}
            - {name: SNIPCTL_CERTS_DIR, value: "/etc/snipdb/certs/$(SNIPDB_NODE_ID)"}
          ports:
            - {name: http, containerPort: 8001}
            - {name: raft, containerPort: 7001}
          # A node responds only once its data is open, which takes minutes if much of the log has to be applied.
          startupProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 5
            failureThreshold: 360
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A node is ready only once it votes, so that the next one may then be stopped. The parameters take a
          # follower out of service while it lags far behind.
          readinessProbe:
            httpGet: {path: "/readyz?consistency=bounded&max_staleness=10s", port: http, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 3
          # The Service learns of a stop only after it has begun, and sends new connections until then.
          lifecycle: # before Kubernetes 1.30, remove these two lines
            preStop: {sleep: {seconds: 5}}
          resources:
            requests: {cpu: "1", memory: 4Gi}
            limits: {memory: 4Gi} # the node keeps its caches below it
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/snipdb}
            - {name: config, mountPath: /etc/snipdb/snipdb.yaml, subPath: snipdb.yaml}
            - {name: certs, mountPath: /etc/snipdb/certs, readOnly: true}
            - {name: tmp, mountPath: /tmp} # for PDF files while they are parsed
      volumes:
        - name: tmp
          emptyDir: {}
        - name: config
          configMap: {name: snipdb-b}
        - name: certs
          secret:
            secretName: snipdb-b-certs
            defaultMode: 0440
            items:
              - {key: ca.crt, path: snipdb-b-0/ca.crt}
              - {key: snipdb-b-0.crt, path: snipdb-b-0/node.crt}
              - {key: snipdb-b-0.key, path: snipdb-b-0/node.key}
              - {key: ca.crt, path: snipdb-b-1/ca.crt}
              - {key: snipdb-b-1.crt, path: snipdb-b-1/node.crt}
              - {key: snipdb-b-1.key, path: snipdb-b-1/node.key}
              - {key: ca.crt, path: snipdb-b-2/ca.crt}
              - {key: snipdb-b-2.crt, path: snipdb-b-2/node.crt}
              - {key: snipdb-b-2.key, path: snipdb-b-2/node.key}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
