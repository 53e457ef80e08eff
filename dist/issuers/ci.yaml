# CI jobs log in with a token from their CI system. The name of a job is built from the claims of that token.
issuer: ci
description: Jobs of the CI system
url: https://token.ci.example
client_id: lapse
workloads:
  - name: deployments
    when:
      - {claim: repository_owner, pattern: shop}
      - {claim: environment, pattern: production}
    identity: ci/{repository/}
login: 1h
