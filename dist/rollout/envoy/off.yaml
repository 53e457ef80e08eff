# Stage: the agent receives no request.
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
            permissions: [{any: true}]
