# Stage: the agent receives no request.
http:
  routers:
    application-stage:
      parentRefs: [application, application-websockets]
      rule: '!Method(`CONNECT`)'
      priority: 1000000
      middlewares: [lapse-no-password]
      service: application
