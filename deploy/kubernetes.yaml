# Three brokers, three parameter servers and four workers, with TLS and one credentials file for each role.
#
#     make image                                  # then push the image `tributary`, and put its name below
#     tributary keys keys --address tributary-broker-0.tributary-broker,tributary-broker-1.tributary-broker,tributary-broker-2.tributary-broker
#     tributary keys keys --add workers --pool --job digits
#     kubectl create secret generic tributary-broker --from-file=keys/broker
#     kubectl create secret generic tributary-server --from-file=keys/server.creds
#     kubectl create secret generic tributary-workers --from-file=keys/workers.creds
#     kubectl create secret generic tributary-http --from-literal=token=$(openssl rand -hex 16)
#     kubectl apply -f deploy/kubernetes.yaml
#     kubectl exec tributary-server-0 -- /tributary doctor
#     kubectl exec tributary-server-0 -- /tributary submit -o /data/digits.safetensors      # the built-in job digits
#     kubectl exec tributary-server-0 -- /tributary model digits -o - > digits.safetensors   # kubectl cp needs tar
#
# From your own machine, run `kubectl port-forward tributary-broker-0 4222`, and add --nats tls://127.0.0.1:4222 to
# commands with --creds keys/operator.creds, and to `tributary keys keys --revoke NAME`.
#
# Brokers and servers serve metrics on port 9464, for the alerts in deploy/watch. Prometheus needs the token above.
#
# What was tested: `make test-long` validates this file against the schemas of Kubernetes 1.30, and a test parses each
# container's command line and checks the security settings. The commands above ran on Kubernetes 1.34, with two nodes
# in namespaces of one machine. Training continued within 7 s of a resume and of each of six evictions of the only
# worker. After these and the drain of a node, the model was that of an undisturbed run.
# NOT tested: the NetworkPolicy, memory limits, GPUs and PyTorch pods.

apiVersion: v1
kind: Service
metadata: {name: tributary-broker}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # a broker is ready only after it has found the others
  selector: {app.kubernetes.io/name: tributary, app.kubernetes.io/component: broker}
  ports: [{name: nats, port: 4222}, {name: routes, port: 6222}, {name: metrics, port: 9464}]
---
apiVersion: v1
kind: Service
metadata: {name: tributary-server}
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: tributary, app.kubernetes.io/component: server}
  ports: [{name: direct, port: 4300}, {name: metrics, port: 9464}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: tributary-broker}
spec:
  serviceName: tributary-broker
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: tributary, app.kubernetes.io/component: broker}
  template:
    metadata:
      labels: {app.kubernetes.io/name: tributary, app.kubernetes.io/component: broker}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: tributary, app.kubernetes.io/component: broker}
      containers:
        - name: broker
          image: tributary
          imagePullPolicy: IfNotPresent
          command: [/tributary]
          args:
            - broker
            - --name=$(POD_NAME)
            - --dir=/data
            - --keys=/keys
            - --host=0.0.0.0
            - --http=0.0.0.0:9464
            - --cluster=tributary
            - --routes=tributary-broker-0.tributary-broker:6222,tributary-broker-1.tributary-broker:6222,tributary-broker-2.tributary-broker:6222
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: TRIBUTARY_HTTP_TOKEN, valueFrom: {secretKeyRef: {name: tributary-http, key: token}}}
          ports: [{name: nats, containerPort: 4222}, {name: routes, containerPort: 6222}, {name: metrics, containerPort: 9464}]
          # `health` also fails while other processes are down, which a restart does not repair. So it is no liveness probe.
          readinessProbe: {exec: {command: [/tributary, health, --dir=/data]}, periodSeconds: 5, timeoutSeconds: 5}
          startupProbe: {tcpSocket: {port: nats}, periodSeconds: 5, failureThreshold: 120}
          livenessProbe: {tcpSocket: {port: nats}, periodSeconds: 30}
          resources: {requests: {cpu: 250m, memory: 512Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /data}, {name: keys, mountPath: /keys, readOnly: true}]
      volumes:
        - {name: keys, secret: {secretName: tributary-broker, defaultMode: 0440}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: tributary-server}
spec:
  serviceName: tributary-server
  replicas: 3 # run `tributary drain` before you lower it
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: tributary, app.kubernetes.io/component: server}
  template:
    metadata:
      labels: {app.kubernetes.io/name: tributary, app.kubernetes.io/component: server}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 600 # The server exits as soon as its jobs have moved.
      securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints: # the two copies of a checkpoint should be on different machines
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: tributary, app.kubernetes.io/component: server}
      containers:
        - name: server
          image: tributary
          imagePullPolicy: IfNotPresent
          command: [/tributary]
          args: [serve, --name=$(POD_NAME), --dir=/data, "--direct-at=0.0.0.0:4300", "--http=0.0.0.0:9464", --wait=5m]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: TRIBUTARY_CREDS, value: /keys/server.creds}
            - {name: TRIBUTARY_HTTP_TOKEN, valueFrom: {secretKeyRef: {name: tributary-http, key: token}}}
          ports: [{name: direct, containerPort: 4300}, {name: metrics, containerPort: 9464}]
          readinessProbe: {exec: {command: [/tributary, health, --dir=/data]}, periodSeconds: 5, timeoutSeconds: 5}
          startupProbe: {tcpSocket: {port: direct}, periodSeconds: 5, failureThreshold: 120}
          livenessProbe: {tcpSocket: {port: direct}, periodSeconds: 30}
          resources: {requests: {cpu: "1", memory: 2Gi}, limits: {memory: 2Gi}} # the limit is the server's --capacity
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /data}, {name: keys, mountPath: /keys, readOnly: true}]
      volumes:
        - {name: keys, secret: {secretName: tributary-server, defaultMode: 0440}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
---
# The workers share a pool file. They are no Job, because a Job replaces evicted pods ever more slowly, and starts none
# after `tributary resume`. With --stay they wait while their job does not run; scale them to 0 when you are done.
# For a PyTorch script, use your own image and command with the same variable. Its pod restarts whenever it exits.
# Also set TRIBUTARY_STEP_TIMEOUT=30m, so that a script that hangs exits. That time must exceed the longest validation.
apiVersion: apps/v1
kind: Deployment
metadata: {name: tributary-workers}
spec:
  replicas: 4
  selector:
    matchLabels: {app.kubernetes.io/name: tributary, app.kubernetes.io/component: worker}
  template:
    metadata:
      labels: {app.kubernetes.io/name: tributary, app.kubernetes.io/component: worker}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: worker
          image: tributary
          imagePullPolicy: IfNotPresent
          command: [/tributary]
          args: [worker, run, --job=digits, --stay, --wait=1h]
          env:
            - {name: TRIBUTARY_CREDS, value: /keys/workers.creds}
          resources: {requests: {cpu: 500m, memory: 256Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: tmp, mountPath: /tmp}, {name: keys, mountPath: /keys, readOnly: true}]
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: keys, secret: {secretName: tributary-workers, defaultMode: 0440}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: tributary-broker}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: tributary, app.kubernetes.io/component: broker}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: tributary-server}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: tributary, app.kubernetes.io/component: server}
---
# Other pods reach only the metrics, and only brokers reach the route port. Workers listen on no port. Add a rule for
# port 4222 to admit workers from elsewhere. Outgoing connections are not limited, because workers may fetch data.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: tributary}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: tributary}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: tributary}}}]
      ports: [{port: 4222}, {port: 4300}]
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: tributary, app.kubernetes.io/component: broker}}}]
      ports: [{port: 6222}]
    - from: [{namespaceSelector: {}}] # for Prometheus, in any namespace; narrow it to yours
      ports: [{port: 9464}]
