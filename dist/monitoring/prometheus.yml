# What Prometheus scrapes of Lapse, to be merged into your prometheus.yml. Alerts and dashboard rest on the jobs' names,
# and on the label "cluster", which every node and every enforcement point of one cluster shares.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - lapse-alerts.yml

scrape_configs:
  # listen.http of every node (lapsed.conf)
  - job_name: lapse-nodes
    static_configs:
      - targets: [lapse1.example.org:7402, lapse2.example.org:7402, lapse3.example.org:7402]
        labels: {cluster: production}

  # Every prober: `lapse probe`
  - job_name: lapse-probes
    static_configs:
      - targets: [probe1.example.org:7483]
        labels: {cluster: production}

  # Every agent, proxy, provisioner and MCP gateway. `listen` and `allow` of [metrics]: see docs/operations/monitoring.md.
  - job_name: lapse-points
    static_configs:
      - targets: [web1.example.org:7483, db1.example.org:7483]
        labels: {cluster: production}
