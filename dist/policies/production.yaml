# Policy for production access. Test it with: lapse policy test production-tests.yaml production.yaml
policy: production
description: People's access to production databases and hosts
priority: 100
# With "keep", grants that a new version of the policy would not allow stay active until they expire. "end" revokes
# them.
on_change: keep

rules:
  - name: no-contractors-in-payments
    description: Applies regardless of other rules
    deny: true
    requesters: [user:ext-*]
    resources: [db/prod/payments/*]

  - name: read-databases
    description: Read access with a ticket, approved automatically
    requesters: [user:dev*, user:oncall*]
    resources: [db/prod/*]
    actions: [connect, read]
    max_duration: 1h
    ticket: {required: true, pattern: "INC-[0-9]{1,8}"}
    justification: {min_length: 10}
    approval: {automatic: true}
    # Requests beyond these limits need manual approval.
    limits: {concurrent: 5, requests: 10, resources: 5, window: 1h, excess: hold}

  - name: change-databases
    description: Needs two approvers, one of them from the database team
    requesters: [user:dev*, user:oncall*]
    resources: [db/prod/*]
    actions: [connect, read, write]
    max_duration: 4h
    eligibility: required
    ticket: {required: true, pattern: "[CI][HN][GC]-[0-9]{1,8}"}
    approval:
      steps:
        - approvers: [user:lead-*]
        - approvers: [user:dba-*]
    decide_within: 2h

  - name: break-glass
    description: For emergencies. A lead reviews each use within a day
    break_glass: true
    requesters: [user:oncall*]
    resources: [db/prod/*, host/*]
    max_duration: 30m
    justification: {min_length: 20}
    approval: {automatic: true}
    review: {within: 24h, reviewers: [user:lead-*]}
