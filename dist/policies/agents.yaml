# Policy for AI agents. An AI agent gets narrow, short-lived grants that are bound to its own identity. If it sends many
# requests, or requests many resources, it needs manual approval.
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
    approval: {automatic: true}
    limits: {concurrent: 3, requests: 20, resources: 5, window: 15m, cool_down: 10s, excess: hold}
    token: bound
    # An AI agent may delegate part of its access to other AI agents, which cannot delegate further. A delegated grant
    # is bound to the AI agent that receives it.
    delegation: {depth: 1, to: [spiffe://example.org/helper/*]}

  - name: deploy
    requesters: [spiffe://example.org/agent/deploy]
    resources: [k8s/staging/*]
    actions: [deploy]
    max_duration: 30m
    max_uses: 3
    binding: [spiffe_id, network]
    ticket: {required: true, pattern: "REL-[0-9]+"}
    approval:
      steps:
        - approvers: [user:oncall*, user:lead-*]
    token: forbidden
