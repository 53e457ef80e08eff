# Expected decisions: lapse policy test production-tests.yaml production.yaml
#
# Each test inherits the fields that it omits from this request.
request:
  requester: user:dev1
  resource: db/prod/orders
  actions: [connect, read]
  duration: 30m
  justification: a slow query in the order list
  ticket: INC-4711

tests:
  - name: a developer gets read access automatically
    expect: automatic
    rule: production/read-databases

  - name: read access needs a ticket
    request: {ticket: "none"}
    expect: deny
    because: ticket

  - name: read access cannot last a day
    request: {duration: 24h}
    expect: deny
    because: 1h

  - name: extending read access beyond one hour needs two approvers
    request: {extends: 1h, eligible: true}
    expect: approval
    rule: production/change-databases

  - name: extensions cannot exceed four hours in total
    request: {extends: 4h, eligible: true}
    expect: deny
    because: to the end of its extensions

  - name: write access needs two approvers
    request: {actions: [write], duration: 2h, eligible: true}
    expect: approval
    rule: production/change-databases

  - name: write access also needs an eligibility
    request: {actions: [write], duration: 2h}
    expect: deny
    because: eligib

  - name: a user who requests many databases needs manual approval
    request:
      history: {requests: 4, resources: 6}
    expect: hold
    rule: read-databases

  - name: a sixth concurrent grant is denied
    request:
      history: {concurrent: 5}
    expect: deny

  - name: contractors cannot access payments
    request: {requester: user:ext-7, resource: db/prod/payments/cards}
    expect: deny
    because: no-contractors-in-payments

  - name: other users cannot request payments access for contractors
    request: {subject: user:ext-7, resource: db/prod/payments/cards}
    expect: deny

  - name: break-glass is denied to users who are not on call
    request: {break_glass: true, justification: "all orders fail, nobody else answers"}
    expect: deny

  - name: break-glass is approved automatically for users on call
    request: {requester: user:oncall, break_glass: true, justification: "all orders fail, nobody else answers"}
    expect: automatic
    rule: break-glass
