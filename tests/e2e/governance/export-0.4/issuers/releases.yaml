issuer: releases
url: https://token.release.example
client_id: lapse
workloads:
  - name: release
    when:
      - claim: ref
        pattern: refs/tags/*
    identity: ci/release
    new_key: true
    outlives_token: true
    keep: [ref]
