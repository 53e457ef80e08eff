# Expected decisions: lapse policy test agents-tests.yaml agents.yaml
request:
  requester: spiffe://example.org/agent/review-bot
  resource: repo/shop
  actions: [read]
  duration: 10m
  justification: review of change 4711
  max_uses: 50

tests:
  - name: an AI agent can read a repository with a grant bound to its identity
    expect: automatic
    rule: agents/read

  - name: an AI agent cannot bind a grant to another identity
    request: {binding: {spiffe_id: spiffe://example.org/agent/deploy}}
    expect: deny
    because: not to another's

  - name: an AI agent can delegate its own access to a helper
    request: {subject: spiffe://example.org/helper/lint, passes_on: true}
    expect: automatic

  - name: an AI agent cannot request access for a helper without delegating it
    request: {subject: spiffe://example.org/helper/lint}
    expect: deny

  - name: an AI agent cannot read for hours
    request: {duration: 2h}
    expect: deny
    because: 15m

  - name: an AI agent that requests many repositories needs manual approval
    request:
      history: {requests: 6, resources: 6}
    expect: hold

  - name: an AI agent that requests again within seconds needs manual approval
    request:
      history: {since_end: 2s}
    expect: hold

  - name: an AI agent never gets secrets
    request: {resource: secrets/signing-key}
    expect: deny
    because: no-secrets

  - name: the rules for AI agents do not apply to users
    request: {requester: user:dev1}
    expect: deny

  - name: a deployment needs approval
    request:
      requester: spiffe://example.org/agent/deploy
      resource: k8s/staging/shop
      actions: [deploy]
      duration: 20m
      max_uses: 1
      ticket: REL-42
      binding: {spiffe_id: spiffe://example.org/agent/deploy, networks: [10.0.0.0/8]}
    expect: approval
    rule: agents/deploy

  - name: a deployment must be bound to a network
    request:
      requester: spiffe://example.org/agent/deploy
      resource: k8s/staging/shop
      actions: [deploy]
      duration: 20m
      max_uses: 1
      ticket: REL-42
      binding: {spiffe_id: spiffe://example.org/agent/deploy}
    expect: deny
    because: network
