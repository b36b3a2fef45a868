# Checks exactly which alerts fire, in each drill and in one case for each alert: promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 30s
tests:
  - name: "all is well"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="c"}', values: '1x48'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="a"}', values: '7x48'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="a"}', values: '0x48'}
      - {series: 'gamed_node_ready{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="a"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="c"}', values: '1x48'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="b"}', values: '7x48'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="b"}', values: '0x48'}
      - {series: 'gamed_node_ready{job="gamed",instance="b"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="b"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="c"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="c"}', values: '1x48'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="c"}', values: '7x48'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="c"}', values: '0x48'}
      - {series: 'gamed_node_ready{job="gamed",instance="c"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="c"}', values: '0x48'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples: []
  - name: "one of three nodes is killed"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="c"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="a"}', values: '7x12 8x36'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="a"}', values: '0x12 340x4 0x32'}
      - {series: 'gamed_node_ready{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="a"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="c"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="b"}', values: '7x12 8x36'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="b"}', values: '0x12 340x4 0x32'}
      - {series: 'gamed_node_ready{job="gamed",instance="b"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="b"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="c"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="a"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="b"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="c"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="c"}', values: '7x12 stale'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="c"}', values: '0x12 stale'}
      - {series: 'gamed_node_ready{job="gamed",instance="c"}', values: '1x12 stale'}
      - {series: 'gamed_node_draining{job="gamed",instance="c"}', values: '0x12 stale'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="NodeDown"}', value: 1}
  - name: "two of three nodes are killed"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="b"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="c"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="a"}', values: '7x12 8x36'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="a"}', values: '0x12 1021x36'}
      - {series: 'gamed_node_ready{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="a"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="b"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="a"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="b"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="c"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="b"}', values: '7x12 stale'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="b"}', values: '0x12 stale'}
      - {series: 'gamed_node_ready{job="gamed",instance="b"}', values: '1x12 stale'}
      - {series: 'gamed_node_draining{job="gamed",instance="b"}', values: '0x12 stale'}
      - {series: 'up{job="gamed",instance="c"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="a"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="b"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="c"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="c"}', values: '7x12 stale'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="c"}', values: '0x12 stale'}
      - {series: 'gamed_node_ready{job="gamed",instance="c"}', values: '1x12 stale'}
      - {series: 'gamed_node_draining{job="gamed",instance="c"}', values: '0x12 stale'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="HalfTheClusterGone"}', value: 1}
          - {labels: '{alertname="NoCopies"}', value: 1}
          - {labels: '{alertname="NodeDown"}', value: 1}
  - name: "a process is paused: Prometheus gets no answer, and the others lose it"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="c"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="a"}', values: '7x12 8x36'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="a"}', values: '0x48'}
      - {series: 'gamed_node_ready{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="a"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="c"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="b"}', values: '7x12 8x36'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="b"}', values: '0x48'}
      - {series: 'gamed_node_ready{job="gamed",instance="b"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="b"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="c"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="a"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="b"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="c"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="c"}', values: '7x12 stale'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="c"}', values: '0x12 stale'}
      - {series: 'gamed_node_ready{job="gamed",instance="c"}', values: '1x12 stale'}
      - {series: 'gamed_node_draining{job="gamed",instance="c"}', values: '0x12 stale'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="NodeDown"}', value: 1}
  - name: "a split, two nodes on each side"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="c"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="d"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="a"}', values: '7x12 8x36'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="a"}', values: '0x12 500x4 0x32'}
      - {series: 'gamed_node_ready{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="a"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="c"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="d"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="b"}', values: '7x12 8x36'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="b"}', values: '0x12 500x4 0x32'}
      - {series: 'gamed_node_ready{job="gamed",instance="b"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="b"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="c"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="a"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="b"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="c"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="d"}', values: '1x48'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="c"}', values: '7x12 9x36'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="c"}', values: '0x12 500x4 0x32'}
      - {series: 'gamed_node_ready{job="gamed",instance="c"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="c"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="d"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="d",member="a"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="d",member="b"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="d",member="c"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="d",member="d"}', values: '1x48'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="d"}', values: '7x12 9x36'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="d"}', values: '0x12 500x4 0x32'}
      - {series: 'gamed_node_ready{job="gamed",instance="d"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="d"}', values: '0x48'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="ClusterSplit"}', value: 1}
          - {labels: '{alertname="NodeCutOff"}', value: 1}
  - name: "one node is cut off from the others, but not from Prometheus"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="c"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="a"}', values: '7x12 8x36'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="a"}', values: '0x48'}
      - {series: 'gamed_node_ready{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="a"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="c"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="b"}', values: '7x12 8x36'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="b"}', values: '0x48'}
      - {series: 'gamed_node_ready{job="gamed",instance="b"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="b"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="c"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="a"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="b"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="c"}', values: '1x48'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="c"}', values: '7x12 9x36'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="c"}', values: '0x12 1021x36'}
      - {series: 'gamed_node_ready{job="gamed",instance="c"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="c"}', values: '0x48'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="ClusterSplit"}', value: 1}
          - {labels: '{alertname="NoCopies"}', value: 1}
          - {labels: '{alertname="NodeCutOff"}', value: 1}
  - name: "copies are missing for long"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="a"}', values: '7x48'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="a"}', values: '0x12 200x36'}
      - {series: 'gamed_node_ready{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="a"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="b"}', values: '7x48'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="b"}', values: '0x12 200x36'}
      - {series: 'gamed_node_ready{job="gamed",instance="b"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="b"}', values: '0x48'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="NoCopies"}', value: 1}
  - name: "a node is drained and stopped in order: nobody is woken up"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="c"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="a"}', values: '7x12 8x36'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="a"}', values: '0x48'}
      - {series: 'gamed_node_ready{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="a"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="b"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="b",member="c"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="b"}', values: '7x12 8x36'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="b"}', values: '0x48'}
      - {series: 'gamed_node_ready{job="gamed",instance="b"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="b"}', values: '0x48'}
      - {series: 'up{job="gamed",instance="c"}', values: '1x12 0x36'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="a"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="b"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="c",member="c"}', values: '1x12 stale'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="c"}', values: '7x12 stale'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="c"}', values: '0x12 stale'}
      - {series: 'gamed_node_ready{job="gamed",instance="c"}', values: '0x12 stale'}
      - {series: 'gamed_node_draining{job="gamed",instance="c"}', values: '1x12 stale'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples: []
  - name: "a cluster of one node, as on a developer's machine"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_cluster_member_up{job="gamed",instance="a",member="a"}', values: '1x48'}
      - {series: 'gamed_cluster_table_id{job="gamed",instance="a"}', values: '7x48'}
      - {series: 'gamed_cluster_partitions_without_copy{job="gamed",instance="a"}', values: '1021x48'}
      - {series: 'gamed_node_ready{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_node_draining{job="gamed",instance="a"}', values: '0x48'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples: []
  - name: "no node answers"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x12 0x36'}
      - {series: 'up{job="gamed",instance="b"}', values: '1x12 0x36'}
      - {series: 'up{job="gamed",instance="c"}', values: '1x12 0x36'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="ClusterDown"}', value: 1}
  - name: "NodeNotReady"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'gamed_node_ready{instance="a"}', values: '0x60'}
      - {series: 'gamed_node_draining{instance="a"}', values: '0x60'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="NodeNotReady"}', value: 1}
  - name: "LinkDetour, with the name of the node"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'gamed_mesh_link_detour{instance="a",node="gamed-a",peer="gamed-b"}', values: '1x60'}
    promql_expr_test:
      - expr: group by (alertname, node) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="LinkDetour",node="gamed-a"}', value: 1}
  - name: "TableUnstable, but not during a rolling upgrade"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x200'}
      - {series: 'gamed_cluster_tables_installed_total{instance="a"}', values: '0+1x200'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 10m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="TableUnstable"}', value: 1}
  - name: "MessagesAreSlow"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'gamed_node_probe_seconds_bucket{instance="a",path="worker",le="0.25"}', values: '0x60'}
      - {series: 'gamed_node_probe_seconds_bucket{instance="a",path="worker",le="0.5"}', values: '0+20x60'}
      - {series: 'gamed_node_probe_seconds_bucket{instance="a",path="worker",le="+Inf"}', values: '0+20x60'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="MessagesAreSlow"}', value: 1}
  - name: "CallsFail"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'gamed_player_calls_failed_total{instance="a",code="busy"}', values: '0+100x150'}
      - {series: 'gamed_player_calls_total{instance="a"}', values: '0+1000x150'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="CallsFail"}', value: 1}
  - name: "HandlersFail"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'gamed_actor_dead_letters_total{instance="a"}', values: '0+5x150'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="HandlersFail"}', value: 1}
  - name: "HandlerQuarantined"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'gamed_actor_fatal_handlers{instance="a"}', values: '1x150'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="HandlerQuarantined"}', value: 1}
  - name: "StoreDown"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'gamed_store_breaker{instance="a"}', values: '2x60'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="StoreDown"}', value: 1}
  - name: "StoreWentBack"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'gamed_store_went_back_total{instance="a"}', values: '0x10 1x140'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="StoreWentBack"}', value: 1}
  - name: "ConnectionsRefused"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'gamed_listener_refused_total{instance="a",reason="per_addr_conns"}', values: '0+20x60'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="ConnectionsRefused"}', value: 1}
  - name: "LoginsRefused"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'gamed_listener_closed_total{instance="a",reason="bad_token"}', values: '0+100x150'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="LoginsRefused"}', value: 1}
  - name: "NoFileDescriptors"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'process_open_fds{job="gamed",instance="a"}', values: '950x60'}
      - {series: 'process_max_fds{job="gamed",instance="a"}', values: '1000x60'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="NoFileDescriptors"}', value: 1}
  - name: "ShortOfMemory"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'gamed_node_memory_pressure{instance="a"}', values: '1x60'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="ShortOfMemory"}', value: 1}
  - name: "LargeConsumersAreRefused"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'gamed_node_memory_refusals_total{instance="a"}', values: '0+10x60'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="LargeConsumersAreRefused"}', value: 1}
  - name: "LogLinesLost"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'gamed_log_dropped_lines_total{instance="a"}', values: '0x20 5x40'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="LogLinesLost"}', value: 1}
  - name: "StrangersAtTheCluster"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x150'}
      - {series: 'gamed_cluster_gossip_refused_total{instance="a",reason="key"}', values: '0+1x100'}
      - {series: 'gamed_mesh_refused_total{instance="a",by="us",reason="certificate"}', values: '0x100'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples:
          - {labels: '{alertname="StrangersAtTheCluster"}', value: 1}
  - name: "CertificateEnds"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x1500'}
      - {series: 'gamed_node_certificate_not_after_seconds{instance="a",what="players_certificate"}', values: '86400x1500'}
      - {series: 'kube_cronjob_created{cronjob="gamed-backup"}', values: '0x2000'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="CertificateEnds"}', value: 1}
  - name: "CertificateEnds waits until the renewal of a short-lived certificate is overdue"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x200'}
      - {series: 'gamed_node_certificate_not_after_seconds{instance="a",what="players_certificate"}', values: '136800x200'}
      - {series: 'gamed_node_certificate_renew_by_seconds{instance="a",what="players_certificate"}', values: '7200x200'}
      - {series: 'kube_cronjob_created{cronjob="gamed-backup"}', values: '0x200'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{severity!="none"})
        eval_time: 119m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 190m
        exp_samples:
          - {labels: '{alertname="CertificateEnds"}', value: 1}
  - name: "a rolling upgrade: each scrape meets another table"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_cluster_table_id{instance="a"}', values: '1+2x48'}
      - {series: 'gamed_cluster_table_id{instance="b"}', values: '2+2x48'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples: []
  - name: "two clusters that never met"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x48'}
      - {series: 'gamed_cluster_table_id{instance="a"}', values: '1x48'}
      - {series: 'gamed_cluster_table_id{instance="b"}', values: '2x48'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples: [{labels: '{alertname="ClusterSplit"}', value: 1}]
  - name: "a node is stopped, and does not come back"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x1500'}
      - {series: 'gamed_cluster_member_up{instance="a",member="a"}', values: '1x60'}
      - {series: 'gamed_cluster_member_up{instance="a",member="b"}', values: '1x60'}
      - {series: 'gamed_cluster_member_up{instance="a",member="c"}', values: '0x60'}
      - {series: 'gamed_cluster_member_stopped{instance="a",member="c"}', values: '1x60'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 2m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples: [{labels: '{alertname="NodeNotBack"}', value: 1}]
  - name: "NodeSlow"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x1500'}
      - {series: 'gamed_cluster_member_ailing{instance="a",member="c"}', values: '1x48'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples: [{labels: '{alertname="NodeSlow"}', value: 1}]
  - name: "NodeSlow"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x1500'}
      - {series: 'gamed_cluster_member_slow{instance="a",member="c"}', values: '1x48'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples: [{labels: '{alertname="NodeSlow"}', value: 1}]
  - name: "repairs before the first scrape fire for an hour"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x1500'}
      - {series: 'gamed_store_repaired_total{instance="a"}', values: '3x1500'}
      - {series: 'kube_cronjob_created{cronjob="gamed-backup"}', values: '0x2000'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples: [{labels: '{alertname="StoreRepaired"}', value: 1}]
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 65m
        exp_samples: []
  - name: "DiskNearlyFull"
    interval: 5s
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x1500'}
      - {series: 'gamed_node_disk_bytes{instance="a"}', values: '1e10x48'}
      - {series: 'gamed_node_disk_free_bytes{instance="a"}', values: '1e8x48'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 3m30s
        exp_samples: [{labels: '{alertname="DiskNearlyFull"}', value: 1}]
  - name: "a large disk at 99.5 %"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'gamed_node_disk_bytes{instance="a"}', values: '1e12x90'}
      - {series: 'gamed_node_disk_free_bytes{instance="a"}', values: '2e10x5 5e9x80'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 4m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 9m
        exp_samples: [{labels: '{alertname="DiskNearlyFull"}', value: 1}]
  - name: "one of two copies is missing: for a restart, then for good"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'gamed_cluster_partitions_under_replicated{instance="a"}', values: '340x7 0x5 340x70'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 7m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 20m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 25m
        exp_samples: [{labels: '{alertname="CopyMissing"}', value: 1}]
  - name: "three nodes at 56 % hold a failover"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'gamed_node_memory_capacity_bytes{instance="a"}', values: '1000x90'}
      - {series: 'gamed_node_memory_used_bytes{instance="a"}', values: '560x90'}
      - {series: 'gamed_node_draining{instance="a"}', values: '0x90'}
      - {series: 'gamed_node_memory_used_bytes{instance="b"}', values: '560x90'}
      - {series: 'gamed_node_draining{instance="b"}', values: '0x90'}
      - {series: 'gamed_node_memory_used_bytes{instance="c"}', values: '560x90'}
      - {series: 'gamed_node_draining{instance="c"}', values: '0x90'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 15m
        exp_samples: []
  - name: "three nodes at 57 % do not"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'gamed_node_memory_capacity_bytes{instance="a"}', values: '1000x90'}
      - {series: 'gamed_node_memory_used_bytes{instance="a"}', values: '570x90'}
      - {series: 'gamed_node_draining{instance="a"}', values: '0x90'}
      - {series: 'gamed_node_memory_used_bytes{instance="b"}', values: '570x90'}
      - {series: 'gamed_node_draining{instance="b"}', values: '0x90'}
      - {series: 'gamed_node_memory_used_bytes{instance="c"}', values: '570x90'}
      - {series: 'gamed_node_draining{instance="c"}', values: '0x90'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="NoMemoryForFailover"}', value: 1}]
  - name: "a drained node takes no share of a failover"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'gamed_node_memory_capacity_bytes{instance="a"}', values: '1000x90'}
      - {series: 'gamed_node_memory_used_bytes{instance="a"}', values: '500x90'}
      - {series: 'gamed_node_draining{instance="a"}', values: '0x90'}
      - {series: 'gamed_node_memory_used_bytes{instance="b"}', values: '500x90'}
      - {series: 'gamed_node_draining{instance="b"}', values: '0x90'}
      - {series: 'gamed_node_memory_used_bytes{instance="c"}', values: '20x90'}
      - {series: 'gamed_node_draining{instance="c"}', values: '1x90'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="NoMemoryForFailover"}', value: 1}]
  - name: "a single node has no failover"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'gamed_node_memory_capacity_bytes{instance="a"}', values: '1000x90'}
      - {series: 'gamed_node_memory_used_bytes{instance="a"}', values: '800x90'}
      - {series: 'gamed_node_draining{instance="a"}', values: '0x90'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 15m
        exp_samples: []
  - name: "settings differ for longer than a rolling restart"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'gamed_node_setting_info{instance="a",setting="copies",value="1"}', values: '1x90'}
      - {series: 'gamed_node_setting_info{instance="b",setting="copies",value="2"}', values: '1x90'}
      - {series: 'kube_cronjob_created{cronjob="gamed-backup"}', values: '0x2000'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 30m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 65m
        exp_samples: [{labels: '{alertname="SettingsDiffer"}', value: 1}]
  - name: "clocks differ by seconds"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'gamed_node_clock_skew_seconds{instance="a"}', values: '0x90'}
      - {series: 'gamed_node_clock_skew_seconds{instance="b"}', values: '20x90'}
      - {series: 'gamed_node_clock_skew_seconds{instance="c"}', values: '-30x90'}
    promql_expr_test:
      - expr: group by (alertname, instance) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 10m
        exp_samples: []
  - name: "one machine's clock is wrong"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'gamed_node_clock_skew_seconds{instance="a"}', values: '0x90'}
      - {series: 'gamed_node_clock_skew_seconds{instance="b"}', values: '-3600x90'}
      - {series: 'gamed_node_clock_skew_seconds{instance="c"}', values: '0x90'}
    promql_expr_test:
      - expr: group by (alertname, instance) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="MachineClockWrong",instance="b"}', value: 1}]
  - name: "cluster time is wrong"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'gamed_node_clock_skew_seconds{instance="a"}', values: '3600x90'}
      - {series: 'gamed_node_clock_skew_seconds{instance="b"}', values: '3601x90'}
      - {series: 'gamed_node_clock_skew_seconds{instance="c"}', values: '3600x90'}
    promql_expr_test:
      - expr: group by (alertname, instance) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="ClusterTimeWrong"}', value: 1}]
  - name: "a wrong clock has become cluster time"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'gamed_node_clock_skew_seconds{instance="a"}', values: '0x90'}
      - {series: 'gamed_node_clock_skew_seconds{instance="b"}', values: '-3600x90'}
      - {series: 'gamed_node_clock_skew_seconds{instance="c"}', values: '-3600x90'}
    promql_expr_test:
      - expr: group by (alertname, instance) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="ClusterTimeWrong"}', value: 1}, {labels: '{alertname="MachineClockWrong",instance="a"}', value: 1}]
  - name: "settings are alike"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'gamed_node_setting_info{instance="a",setting="copies",value="1"}', values: '1x90'}
      - {series: 'gamed_node_setting_info{instance="a",setting="auth",value="jwt"}', values: '1x90'}
      - {series: 'gamed_node_setting_info{instance="b",setting="copies",value="1"}', values: '1x90'}
      - {series: 'gamed_node_setting_info{instance="b",setting="auth",value="jwt"}', values: '1x90'}
      - {series: 'kube_cronjob_created{cronjob="gamed-backup"}', values: '0x2000'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 65m
        exp_samples: []
  - name: "SecretUnusable"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'gamed_node_secret_unusable{instance="a",what="mesh_ca"}', values: '0x5 1x80'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 9m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="SecretUnusable"}', value: 1}]
  - name: "ProxyFull"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'haproxy_process_max_connections{job="gamed-proxy",instance="p"}', values: '10000x90'}
      - {series: 'haproxy_process_current_connections{job="gamed-proxy",instance="p"}', values: '8000x9 9000x80'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 9m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 15m
        exp_samples: [{labels: '{alertname="ProxyFull"}', value: 1}]
  - name: "WorkStuck"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x90'}
      - {series: 'gamed_node_pending_work_age_seconds{instance="a",kind="delivery"}', values: '50x9 60+60x80'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 9m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 11m
        exp_samples: [{labels: '{alertname="WorkStuck"}', value: 1}]
  - name: "Watchdog"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x3000'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="none"})
        eval_time: 1m
        exp_samples: [{labels: '{alertname="Watchdog"}', value: 1}]
  - name: "the proxy hangs"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x3000'}
      - {series: 'up{job="gamed-proxy",instance="p"}', values: '1x5 0x10'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 5m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 7m
        exp_samples: [{labels: '{alertname="ProxyDown"}', value: 1}]
  - name: "the proxy reaches no node, although one is ready"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x3000'}
      - {series: 'haproxy_backend_active_servers{proxy="nodes"}', values: '3x5 0x10'}
      - {series: 'haproxy_backend_active_servers{proxy="to_https"}', values: '0x15'}
      - {series: 'gamed_node_ready{instance="a"}', values: '1x15'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 5m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 7m
        exp_samples: [{labels: '{alertname="ProxyDown"}', value: 1}]
  - name: "backups fail, and then succeed again"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x3000'}
      - {series: 'gamed_backup_last_success_timestamp_seconds', values: '0x9 600x19 1800x10'}
      - {series: 'gamed_backup_interval_seconds', values: '600x40'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 24m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 27m
        exp_samples: [{labels: '{alertname="BackupOverdue"}', value: 1}]
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 31m
        exp_samples: []
  - name: "the daily backups are stopped"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x3000'}
      - {series: 'gamed_backup_last_success_timestamp_seconds', values: '0x5 stale'}
      - {series: 'gamed_backup_interval_seconds', values: '86400x5 stale'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 60m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 68m
        exp_samples: [{labels: '{alertname="BackupOverdue"}', value: 1}]
  - name: "backups were never set up"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x3000'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 55m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 62m
        exp_samples: [{labels: '{alertname="BackupOverdue"}', value: 1}]
  - name: "the CronJob has not succeeded for 36 hours"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x3000'}
      - {series: 'kube_cronjob_created{cronjob="gamed-backup"}', values: '-900000x90'}
      - {series: 'kube_cronjob_status_last_successful_time{cronjob="gamed-backup"}', values: '-125400x90'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 65m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 73m
        exp_samples: [{labels: '{alertname="BackupOverdue"}', value: 1}]
  - name: "the CronJob has never succeeded"
    interval: 1m
    input_series:
      - {series: 'up{job="gamed",instance="a"}', values: '1x3000'}
      - {series: 'kube_cronjob_created{cronjob="gamed-backup"}', values: '-129000x90'}
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 5m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity!="none"})
        eval_time: 13m
        exp_samples: [{labels: '{alertname="BackupOverdue"}', value: 1}]
