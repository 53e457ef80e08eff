# Example: the changes to envoy.yaml for checks over gRPC. Prefer envoy.yaml as it is, because over gRPC the agent
# receives all of the client's headers, and sends no page to a denied browser.
#
# The agent needs these settings:
#
#   [http]
#   proxy = envoy
#   trusted-headers = X-Forwarded-User
#   [ext_authz]
#   listen = unix:/run/lapse-agent/ext_authz.sock
#   [connections]
#   ports = 8080

# Replace the filter "lapse" with these filters. During a rollout, they also replace the filter "observe".
http_filters:
                  # Both headers must be overwritten in every request, or a client could forge them.
                  - name: client
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.header_mutation.v3.HeaderMutation
                      mutations:
                        request_mutations:
                          - append:
                              header: {key: x-real-ip, value: "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"}
                              append_action: OVERWRITE_IF_EXISTS_OR_ADD
                          - append:
                              header:
                                key: x-client-connection
                                value: >-
                                  %DOWNSTREAM_DIRECT_REMOTE_ADDRESS_WITHOUT_PORT% %DOWNSTREAM_DIRECT_REMOTE_PORT%
                                  %DOWNSTREAM_DIRECT_LOCAL_ADDRESS_WITHOUT_PORT% %DOWNSTREAM_DIRECT_LOCAL_PORT% %PROTOCOL%
                              append_action: OVERWRITE_IF_EXISTS_OR_ADD

                  # Envoy cannot send this check in the background, so a suspended agent delays each request by the timeout.
                  #rollout - name: observe
                  #rollout   typed_config:
                  #rollout     "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
                  #rollout     filter_enabled_metadata:
                  #rollout       {filter: envoy.filters.http.rbac, path: [{key: lapse_shadow_effective_policy_id}], value: {string_match: {exact: observe}}}
                  #rollout     shadow_mode: true
                  #rollout     failure_mode_allow: true
                  #rollout     include_peer_certificate: true
                  #rollout     grpc_service: {envoy_grpc: {cluster_name: lapse}, timeout: 0.05s}

                  # Never set failure_mode_allow or shadow_mode. No later filter may change the host, path or route.
                  - name: lapse
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
                      status_on_error: {code: ServiceUnavailable}
                      #rollout filter_enabled_metadata:
                      #rollout   {filter: envoy.filters.http.rbac, path: [{key: lapse_shadow_effective_policy_id}], value: {present_match: true}, invert: true}
                      # "lapse logout" locks the certificate's key, so the agent needs the whole certificate.
                      include_peer_certificate: true
                      # This timeout must exceed the time that the agent may wait for the cluster during a check.
                      grpc_service: {envoy_grpc: {cluster_name: lapse}, timeout: 15s}

# During a rollout, add this to route_config. Without the mark, the agent could confirm a revocation that has no effect.
#rollout typed_per_filter_config:
#rollout   observe:
#rollout     "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthzPerRoute
#rollout     check_settings: {context_extensions: {lapse-mode: observe}}

# Replace the cluster "lapse" with this one.
clusters:
    - name: lapse
      # With the default limits, Envoy fails checks during a burst of requests from one client.
      circuit_breakers:
        thresholds: [{max_pending_requests: 1000000, max_requests: 1000000}]
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: {http2_protocol_options: {max_concurrent_streams: 1024}}
          # Envoy must close an idle connection before the agent does.
          common_http_protocol_options: {idle_timeout: 60s}
      load_assignment:
        cluster_name: lapse
        endpoints: [{lb_endpoints: [{endpoint: {address: {pipe: {path: /run/lapse-agent/ext_authz.sock}}}}]}]
