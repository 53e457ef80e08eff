policy: production
description: "People's access to production databases and hosts"
priority: 100
rules:
  - name: no-contractors-in-payments
    description: "Whatever other rules say"
    deny: true
    requesters: [user:ext-*]
    resources: [db/prod/payments/*]
  - name: read-databases
    description: "A glance at the data, for a ticket, at once"
    requesters: [user:dev*, user:oncall*]
    resources: [db/prod/*]
    actions: [connect, read]
    max_duration: 1h
    justification:
      min_length: 10
    ticket:
      required: true
      pattern: "INC-[0-9]{1,8}"
    approval:
      automatic: true
    limits:
      concurrent: 5
      requests: 10
      resources: 5
      window: 1h
      excess: hold
  - name: change-databases
    description: "Two people, one of them from the database team"
    requesters: [user:dev*, user:oncall*]
    resources: [db/prod/*]
    actions: [connect, read, write]
    max_duration: 4h
    eligibility: required
    ticket:
      required: true
      pattern: "[CI][HN][GC]-[0-9]{1,8}"
    approval:
      steps:
        - approvers: [user:lead-*]
        - approvers: [user:dba-*]
    decide_within: 2h
  - name: break-glass
    description: "When the house burns. Looked at by a lead within a day"
    break_glass: true
    requesters: [user:oncall*]
    resources: [db/prod/*, host/*]
    max_duration: 30m
    justification:
      min_length: 20
    approval:
      automatic: true
    review:
      within: 1d
      reviewers: [user:lead-*]
