# Scrape configuration for Lapse. Merge it into your prometheus.yml. The alerts and the dashboard depend on the job
# names and on the label "cluster", which must be the same for all nodes and enforcement points of a cluster.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
  # The address of your copy of the documentation, for the runbook links of the alerts.
  # external_labels: {lapse_docs_url: "https://docs.example.org/lapse"}

rule_files:
  - lapse-alerts.yml

scrape_configs:
  # The listen.http address of every node (lapsed.conf).
  - job_name: lapse-nodes
    static_configs:
      - targets: [lapse1.example.org:7402, lapse2.example.org:7402, lapse3.example.org:7402]
        labels: {cluster: production}

  # The metrics address of every prober (`lapse probe`).
  - job_name: lapse-probes
    static_configs:
      - targets: [probe1.example.org:7483]
        labels: {cluster: production}

  # Every agent, proxy and MCP gateway. For `listen` and `allow` in [metrics], see
  # docs/operations/monitoring.md.
  - job_name: lapse-points
    static_configs:
      - targets: [web1.example.org:7483, db1.example.org:7483]
        labels: {cluster: production}
