# Makes a new cluster from the newest backup of backup.yaml. The job fills the volume of gamed-0; the other nodes get their state from it.
#
# First stop the backups, and remove the old cluster. This deletes its state, so everything after the backup is lost:
#
#   kubectl delete cronjob gamed-backup
#   kubectl delete statefulset gamed --cascade=foreground
#   kubectl delete pvc -l app=gamed
#
# Then restore, and start the nodes only when the job is complete:
#
#   kubectl apply -f deploy/kubernetes/restore.yaml
#   kubectl wait --for=condition=complete --timeout=1h job/gamed-restore
#   kubectl logs job/gamed-restore && kubectl delete job gamed-restore
#   kubectl apply -f deploy/kubernetes/gamed.yaml -f deploy/kubernetes/backup.yaml
#
# For an older backup, put its file in the place of /backups below. A volume that has state already is refused, and stays as it is.
#
# For a file on your own machine, put "-" there, and give the container "stdin: true" and "stdinOnce: true". After apply, send the file:
#
#   kubectl attach -i job/gamed-restore <monday.gamed
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  # The name that the stateful set gives to the volume of its first pod. It uses a volume that is there already.
  name: data-gamed-0
  labels: {app: gamed}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 10Gi}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: gamed-restore
spec:
  # After a failure the volume may have half of the backup. No node starts from that: delete the job and the volume, and begin again.
  backoffLimit: 0
  template:
    metadata:
      labels: {app: gamed-restore}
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
        - name: restore
          image: gamed:dev
          args: [restore, /backups, --data-dir, /data]
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: backups, mountPath: /backups, readOnly: true}
            - {name: data, mountPath: /data}
      volumes:
        - name: backups
          persistentVolumeClaim: {claimName: gamed-backups}
        - name: data
          persistentVolumeClaim: {claimName: data-gamed-0}
