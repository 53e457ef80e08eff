policy: agents
priority: 200
on_change: end
rules:
  - name: no-secrets
    deny: true
    requesters: [spiffe://example.org/agent/*]
    resources: [secrets/*]
  - name: read
    requesters: [spiffe://example.org/agent/*]
    resources: [repo/*, ci/*, logs/staging/*]
    actions: [read]
    max_duration: 15m
    max_uses: 200
    binding: [spiffe_id]
    approval:
      automatic: true
    limits:
      concurrent: 3
      requests: 20
      resources: 5
      window: 15m
      cool_down: 10s
      excess: hold
    delegation:
      depth: 1
      to: [spiffe://example.org/helper/*]
    token: bound
  - name: deploy
    requesters: [spiffe://example.org/agent/deploy]
    resources: [k8s/staging/*]
    actions: [deploy]
    max_duration: 30m
    max_uses: 3
    ticket:
      required: true
      pattern: "REL-[0-9]+"
    binding: [spiffe_id, network]
    approval:
      steps:
        - approvers: [user:oncall*, user:lead-*]
    token: forbidden
