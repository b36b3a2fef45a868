#!/bin/sh
# Prints what the Prometheus Operator needs to monitor the cluster of gamed.yaml. The rules are those of deploy/prometheus/alerts.yml.
#
#   sh deploy/kubernetes/monitoring.sh [RELEASE] | kubectl apply -f -
#
# RELEASE is the name of your Helm release of kube-prometheus-stack, which selects objects by that label. The token is from secrets.sh.
set -eu
release=${1:-kube-prometheus-stack}

cat <<END
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: gamed
  labels: {release: "$release"}
spec:
  selector:
    matchLabels: {app: gamed}
  podMetricsEndpoints:
    - port: admin
      interval: 5s
      honorLabels: true
      authorization:
        credentials: {name: gamed-monitoring, key: viewer.token}
      # A pod gets another address at each start, so its series are identified by its name.
      relabelings:
        - {targetLabel: job, replacement: gamed}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        - {targetLabel: node, sourceLabels: [__meta_kubernetes_pod_name]}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: gamed
  labels: {release: "$release"}
spec:
END
sed 's/^./  &/' "$(dirname "$0")/../prometheus/alerts.yml"
