# Stage: the agent receives a copy of each check, and cannot fail the request.
http:
  routers:
    application-stage:
      parentRefs: [application, application-websockets]
      rule: '!Method(`CONNECT`)'
      priority: 1000000
      middlewares: [lapse-observe, lapse-no-password]
      service: application
