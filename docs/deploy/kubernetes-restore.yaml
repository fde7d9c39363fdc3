# Restores the newest backup of kubernetes.yaml into its cluster. Keys that have a value are kept. See docs/deploy.md.
apiVersion: batch/v1
kind: Job
metadata: {name: henge-restore}
spec:
  template: # an interrupted restore can run again, so the Job may retry it
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: restore
          image: henge:VERSION
          args: [restore, /backups/henge, --tokens, "--url=https://henge:7420", --secret-file=/secret/secret]
          envFrom: [{secretRef: {name: henge-s3, optional: true}}]
          resources: {requests: {cpu: 100m, memory: 256Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: backups, mountPath: /backups}
            - {name: secret, mountPath: /secret, readOnly: true}
      volumes:
        - {name: backups, persistentVolumeClaim: {claimName: henge-backups}}
        - {name: secret, secret: {secretName: henge, defaultMode: 0440}}
