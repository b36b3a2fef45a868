# Scrapes the services of compose.yaml. The viewer's token is read anew at each scrape.
global:
  scrape_interval: 5s
  scrape_timeout: 4s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

alerting:
  alertmanagers:
    - static_configs:
        - targets: ["alertmanager:9093"]

scrape_configs:
  - job_name: gamed
    authorization:
      type: Bearer
      credentials_file: /secrets/monitoring/viewer.token
    # Docker hands out the addresses anew at each start, so nodes are scraped and labelled by name. Add any node of your own here.
    static_configs:
      - targets: [gamed-1, gamed-2, gamed-3]
    dns_sd_configs: # these are targets only while they run
      - {names: [gamed-4, gamed-5], type: A, port: 7303, refresh_interval: 10s}
    relabel_configs:
      - {source_labels: [__meta_dns_name], regex: (.+), target_label: __address__}
      - {source_labels: [__address__], target_label: instance}
      - {source_labels: [__address__], target_label: node}
      - {source_labels: [__address__], target_label: __address__, replacement: "$1:7303"}
    honor_labels: true # gamed_build_info has the label node already

  - job_name: gamed-proxy
    params:
      scope: [global, backend]
    static_configs:
      - targets: ["proxy:8405"]

  - job_name: gamed-backup
    dns_sd_configs: # a target only with the profile backup
      - {names: [backup], type: A, port: 7304, refresh_interval: 10s}
    relabel_configs:
      - {target_label: __address__, replacement: "backup:7304"}
