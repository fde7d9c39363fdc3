# The carts service as a Deployment, whose pods hand over their data before they exit, because their volumes end with them. It
# needs one machine more than it has replicas, a default storage class, and the Secret "carts". See docs/embedded-service.md.
apiVersion: v1
kind: Service
metadata:
  name: carts-nodes # headless Service whose name resolves to all pods
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must find each other before they can become ready
  ipFamilyPolicy: SingleStack
  selector: {app: carts}
---
apiVersion: v1
kind: Service
metadata:
  name: carts # the Service that clients connect to
spec:
  selector: {app: carts}
  ports:
    - {name: http, port: 80, targetPort: http}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: carts
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: carts}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: carts
spec:
  replicas: 3 # at least the replication factor, because a pod never leaves if fewer would remain
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: carts}
  template:
    metadata:
      labels: {app: carts}
    spec:
      terminationGracePeriodSeconds: 1200 # for -wait-on-shutdown
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      affinity:
        podAntiAffinity: # one pod per machine, so that a machine's failure takes only one member
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: carts}}}
      containers:
        - name: carts
          image: carts:1
          args:
            - -name=$(POD_NAME)
            - -data=/data
            - -secret-file=/secret/secret
            - -listen=:8080
            - -http=:7420 # includes the loopback address, to which kubectl port-forward connects
            - -rpc=:7421
            - -gossip=[$(POD_IP)]:7422 # the node advertises this address
            - -join=carts-nodes:7422
            - -leave-on-shutdown
            - -wait-on-shutdown=19m # for a successor to start, and for the data to be copied
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: GOMEMLIMIT, value: 768MiB} # the rest of the limit is for the block cache and the memtables
          ports:
            - {name: http, containerPort: 8080}
          startupProbe: # the service responds only once its node has recovered and joined; allow a day
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 43200
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 30 # do not wait the whole grace period for a process that hangs
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /secret, readOnly: true}
      volumes:
        # Not an emptyDir: the kubelet would evict the pod and delete its data before the node finds the disk full.
        - name: data
          ephemeral:
            volumeClaimTemplate:
              spec:
                accessModes: [ReadWriteOnce]
                resources:
                  requests: {storage: 20Gi}
        - name: secret
          secret: {secretName: carts, defaultMode: 0440}
