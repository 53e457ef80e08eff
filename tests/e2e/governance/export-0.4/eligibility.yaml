eligibility:
  - name: dba
    member: group:dba
    resources: [db/*]
    reason: "database team"
    until: "2027-06-24T15:54:16.311Z"
  - name: orders-dev1
    member: user:dev1
    resources: [db/prod/orders]
    actions: [read, write]
    reason: "on call for orders"
    until: "2027-02-24T15:54:16.185Z"
