# Example: the static configuration of Traefik for lapse.yml.
#
# Copy the directory plugins-local, including its hidden file, into Traefik's working directory. Traefik interprets the
# plugin's source, so it needs no compiler and no download.

entryPoints:
  web:
    # Do not set forwardedHeaders.insecure. It would let a client choose the host and address that the agent checks.
    address: 127.0.0.1:8080
    # Behind an HTTP load balancer, remove "#balancer " and enter the balancer's address.
    #balancer forwardedHeaders: {trustedIPs: [10.0.0.9]}

experimental:
  localPlugins:
    lapse:
      moduleName: lapse

providers:
  file:
    # Copy lapse.yml into this directory.
    directory: /etc/traefik/dynamic
