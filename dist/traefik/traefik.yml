# Example: the static configuration of Traefik for lapse.yml.

entryPoints:
  web:
    # Do not set forwardedHeaders.insecure. It would let a client choose the host and address that the agent checks.
    address: 127.0.0.1:8080

providers:
  file:
    filename: /etc/traefik/lapse.yml
