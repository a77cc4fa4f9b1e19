# Scrapes every node. List them here, or generate `file_sd_configs` targets from `--members-file members.json`:
#   jq '[{ targets: [.[] | select(.status == "alive") | .metadata.http // empty] }]' members.json > targets.json
rule_files: [alerts.yml]
scrape_configs:
  - job_name: shoal
    scrape_interval: 15s
    static_configs:
      - targets: ["node1.example.org:8080", "node2.example.org:8080", "node3.example.org:8080"]
