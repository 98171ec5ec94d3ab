# One training script on four pods, as `tributary run --machines` runs it. The Job finishes although pods are evicted.
# Build an image with your train.py and the package tributary, and put its name into each `image` below.
#
#     tributary keys keys --address train-0.train:24222,train-1.train:24222,train-2.train:24222
#     kubectl create secret generic train-keys --from-file=keys/broker --from-file=keys/operator.creds
#     kubectl apply -f deploy/job.yaml
#
# For another number of pods, change completions, parallelism, --machines and --min-machines. If spot nodes give a pod
# less time than its terminationGracePeriodSeconds, lower --notice to that time.
#
# With --min-machines=3, three pods start when the fourth has not come for --wait, with the same result. That pod joins
# when it is scheduled. The Job is complete only when it has run too: after the end, it waits for --wait and exits with 0.
#
# Three pods run the brokers, and no two of them should fail together, so the pods spread over the nodes.
# Five or more pods have five brokers, of which any two may fail; add "3" and "4" to the podAntiAffinity then.
#
# A Job with a podFailurePolicy replaces a pod only when that has fully ended. So a pod on an unreachable node is not
# replaced until the node is deleted (kubectl delete node NAME). The other pods keep training meanwhile, if two brokers
# are among them.
#
# The pods run as user 10001. Most storage drivers do not apply fsGroup to a ReadWriteMany volume, so the Job train-volume
# gives a new volume to that user, and the pods wait until they can write. Where a namespace forbids root, or the file
# server refuses chown, have the volume's top folder made writable for user 10001, and delete that Job.
#
# What was tested: these commands ran on Kubernetes 1.34, with a NumPy script and two nodes in namespaces of one machine.
# After two of the first three pods were evicted together, the Job finished with the model of an undisturbed run.
# When one of the four pods could not be scheduled, the other three started, trained to the end and exited with 0.
# NOT tested there: a pod that comes late, NFS, GPUs, PyTorch pods, the volumes for /dev/shm and the home folder, the
# spreading of the pods, and the Job train-volume with the wait for it.

apiVersion: v1
kind: Service
metadata: {name: train}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {job-name: train}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: train}
spec:
  accessModes: [ReadWriteMany] # The file system must support locks and renames, so it cannot be a mounted bucket.
  resources: {requests: {storage: 10Gi}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: train-volume}
spec:
  ttlSecondsAfterFinished: 600
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext: {runAsUser: 0, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: chown
          image: train
          imagePullPolicy: IfNotPresent
          command: [chown, "10001:10001", /data]
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL], add: [CHOWN]}}
          volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: train}}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: train}
spec:
  completionMode: Indexed
  completions: 4
  parallelism: 4
  podFailurePolicy: # Evictions do not count towards backoffLimit.
    rules: [{action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}]
  template:
    spec:
      subdomain: train
      restartPolicy: Never
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway # DoNotSchedule would leave a pod pending when only full nodes have none.
          labelSelector: {matchLabels: {job-name: train}}
      affinity: # Three nodes may have four pods, so the brokers also avoid each other.
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {job-name: train}
                  matchExpressions: [{key: batch.kubernetes.io/job-completion-index, operator: In, values: ["0", "1", "2"]}]
      terminationGracePeriodSeconds: 600 # for a step and the checkpoint of a large model; --notice has the same time
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      initContainers:
        - name: await-volume
          image: train
          imagePullPolicy: IfNotPresent
          command: [sh, -c, 'until test -w /data; do echo "user 10001 cannot write to the volume: see kubectl describe job train-volume"; sleep 5; done']
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /data}]
      containers:
        - name: train
          image: train
          imagePullPolicy: IfNotPresent
          command: [tributary]
          args: [run, "--machines=train-0.train,train-1.train,train-2.train,train-3.train", --min-machines=3, --until-finished, --wait=5m, --notice=600s, --dir=/data, train.py]
          env: # The image has no account 10001. PyTorch needs a user's name, and libraries keep their caches in the home folder.
            - {name: USER, value: train}
            - {name: HOME, value: /home/train}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: home, mountPath: /home/train}
            - {name: shared-memory, mountPath: /dev/shm} # A DataLoader with num_workers needs more than the default of 64 MiB.
            - {name: keys, mountPath: /data/keys/broker}
            - {name: keys, mountPath: /data/keys/operator.creds, subPath: operator.creds}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: train}}
        - {name: home, emptyDir: {}}
        - {name: shared-memory, emptyDir: {medium: Memory}}
        - {name: keys, secret: {secretName: train-keys, defaultMode: 0440}}
