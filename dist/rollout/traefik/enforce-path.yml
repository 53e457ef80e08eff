# Stage: the agent checks only the paths that were given to install-stage, and receives no other request.
http:
  routers:
    application-stage:
      parentRefs: [application, application-websockets]
      rule: '!PathRegexp(`(GO_PATHS)?`)'
      priority: 1000000
      middlewares: [lapse-no-password]
      service: application
