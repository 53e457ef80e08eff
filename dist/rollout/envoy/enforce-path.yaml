# Stage: the agent checks only the paths that were given to install-stage, and receives no other request.
resources:
  - "@type": type.googleapis.com/envoy.config.core.v3.TypedExtensionConfig
    name: stage
    typed_config:
      "@type": type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
      shadow_rules_stat_prefix: lapse_
      shadow_rules:
        policies:
          "off":
            principals: [{any: true}]
            permissions:
              - and_rules:
                  rules:
                    # If RE2 runs in UTF-8 mode, no expression matches an invalid byte. Such a path is then checked.
                    - url_path: {path: {safe_regex: {regex: '.*'}}}
                    - not_rule: {url_path: {path: {safe_regex: {regex: '(RE2_PATHS)?.*'}}}}
