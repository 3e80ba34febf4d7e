# Envoy in front of shoal's routers. Name your routers, then run: envoy -c envoy.yaml
#
# shoal's tests check this file against Envoy's protobuf definitions, but do not run Envoy.
static_resources:
  listeners:
    - name: api
      address:
        socket_address: {address: 0.0.0.0, port_value: 8080}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: shoal
                request_headers_timeout: 10s
                # A response that is not streamed is silent until its last token, and a model may have to wake first.
                stream_idle_timeout: 900s
                # Codex sends its requests over a WebSocket.
                upgrade_configs: [{upgrade_type: websocket}]
                route_config:
                  virtual_hosts:
                    - name: shoal
                      domains: ["*"]
                      routes:
                        # Metrics have tenants' names and costs.
                        - match: {path: /metrics}
                          direct_response: {status: 404}
                        # Files and batches are on one router's disk. Delete this route if the routers share a --batches folder.
                        - match:
                            safe_regex: {regex: "/v1/(files|batches).*"}
                          route: {cluster: batches, timeout: 0s}
                        # So are stored responses. You can also delete this route if no tenant stores any.
                        - match: {prefix: /v1/responses}
                          route: {cluster: responses, timeout: 0s}
                        - match: {prefix: /}
                          route:
                            cluster: routers
                            # The default would end every stream after 15 seconds.
                            timeout: 0s
                            # Only failed connections are retried: a POST that was sent may have been answered and billed.
                            retry_policy:
                              retry_on: connect-failure
                              num_retries: 3
                              host_selection_retry_max_attempts: 3
                              retry_host_predicate:
                                - name: envoy.retry_host_predicates.previous_hosts
                                  typed_config:
                                    "@type": type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate
                http_filters:
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
  clusters:
    - name: routers
      type: STRICT_DNS
      connect_timeout: 2s
      lb_policy: LEAST_REQUEST
      # Use only ready routers, however few they are.
      common_lb_config:
        healthy_panic_threshold: {value: 0}
      # Each stream holds a connection, and the default allows 1,024. The routers shed load themselves.
      circuit_breakers: &unlimited
        thresholds:
          - {max_connections: 16384, max_pending_requests: 16384, max_requests: 16384, max_retries: 1024}
      # A stopping router fails this check for its leave-s, which must be longer than two intervals.
      health_checks: &ready
        - http_health_check: {path: /ready}
          interval: 1s
          no_traffic_interval: 1s
          timeout: 2s
          unhealthy_threshold: 2
          healthy_threshold: 1
      load_assignment:
        cluster_name: routers
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address:
                    socket_address: {address: router1.example.com, port_value: 8000}
              - endpoint:
                  address:
                    socket_address: {address: router2.example.com, port_value: 8000}
    - name: responses
      type: STRICT_DNS
      connect_timeout: 2s
      circuit_breakers: *unlimited
      health_checks: *ready
      load_assignment:
        cluster_name: responses
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address:
                    socket_address: {address: router1.example.com, port_value: 8000}
          - priority: 1
            lb_endpoints:
              - endpoint:
                  address:
                    socket_address: {address: router2.example.com, port_value: 8000}
    - name: batches
      type: STRICT_DNS
      connect_timeout: 2s
      load_assignment:
        cluster_name: batches
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address:
                    socket_address: {address: router1.example.com, port_value: 8000}
