roles:
  - member: group:dba
    roles: [requester]
  - member: spiffe://example.org/ci/*
    roles: [requester]
  - member: spiffe://example.org/workload/orders-db
    roles: [enforcer]
    scope: [db/prod/orders]
  - member: spiffe://example.org/workload/probe
    roles: [requester, prober]
  - member: spiffe://example.org/workload/proxy1
    roles: [enforcer]
  - member: user:auditor
    roles: [auditor]
    owner: user:operator
    until: "2027-12-26T15:54:14.673Z"
  - member: user:dev1
    roles: [requester]
  - member: user:dev2
    roles: [requester]
  - member: user:lead1
    roles: [requester, approver]
    owner: user:oncall
    until: "2027-03-26T15:54:15.766Z"
  - member: user:oncall
    roles: [approver]
    owner: user:operator
    until: "2027-12-26T15:54:14.646Z"
  - member: user:operator
    roles: [operator]
    owner: user:operator
    until: "2027-12-26T15:54:14.633Z"
