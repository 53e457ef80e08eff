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

# Replace the filter "lapse" with these two filters.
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

                  # Never set failure_mode_allow or shadow_mode. No later filter may change the host, path or route.
                  - name: lapse
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
                      status_on_error: {code: ServiceUnavailable}
                      # "lapse logout" locks the certificate's key, so the agent needs the whole certificate.
                      include_peer_certificate: true
                      # This timeout must exceed the time that the agent may wait for the cluster during a check.
                      grpc_service: {envoy_grpc: {cluster_name: lapse}, timeout: 15s}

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
