policy: starter
description: "Holds for resources that no other rule names. To allow more, edit this policy or add another."
rules:
  - name: one-resource-for-an-hour
    description: "One resource by its full name, for yourself, for at most an hour, with a reason. Another person approves."
    fallback: true
    requesters: ["*"]
    resources: ["*"]
    wildcards: forbidden
    max_duration: 1h
    justification:
      required: true
    token: bound
