# A backup of the cluster of gamed.yaml, every night. The newest 14 stay in the volume gamed-backups.
#
#   kubectl apply -f deploy/kubernetes/backup.yaml
#   kubectl create job --from=cronjob/gamed-backup backup-now      one at once, for example before an upgrade
#   kubectl logs job/backup-now                                    its file, and what is in it
#
# restore.yaml brings a backup back. Give the volume a storage class that outlives the loss of the nodes' disks.
#
# A backup on your own machine, with a token that secrets.sh has made:
#
#   kubectl port-forward service/gamed-admin 7303 &
#   gamed backup monday.gamed --admin-token-file deploy/kubernetes/secrets/backup.token
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: gamed-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 50Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: gamed-backup
spec:
  schedule: "17 4 * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that hangs would keep all later ones from starting.
      activeDeadlineSeconds: 7200
      template:
        metadata:
          # Not "gamed": the services and the disruption budget would take the pod for a node.
          labels: {app: gamed-backup}
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: gamed:dev
              args: [backup, /backups, --keep, "14"]
              env:
                - {name: GAMED_SERVER, value: "gamed-admin:7303"}
                # This token can take backups, and nothing else.
                - {name: GAMED_ADMIN_TOKEN_FILE, value: /run/gamed/backup.token}
              resources:
                requests: {cpu: 200m, memory: 128Mi}
                limits: {memory: 1Gi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: token, mountPath: /run/gamed, readOnly: true}
                - {name: backups, mountPath: /backups}
          volumes:
            - name: token
              secret: {secretName: gamed-backup, defaultMode: 288}
            - name: backups
              persistentVolumeClaim: {claimName: gamed-backups}
