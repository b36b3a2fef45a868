# Scrapes every node behind the name "gamed" of compose.yaml. The viewer's token is read anew at each scrape.
global:
  scrape_interval: 5s
  scrape_timeout: 4s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: gamed
    authorization:
      type: Bearer
      credentials_file: /secrets/monitoring/viewer.token
    dns_sd_configs:
      - names: [gamed]
        type: A
        port: 7303
        refresh_interval: 5s

  - job_name: gamed-proxy
    params:
      scope: [global]
    static_configs:
      - targets: ["proxy:8405"]
