# Users log in through the Keycloak realm "corp", with the client in client.json.
issuer: corp
description: Keycloak
url: https://keycloak.corp.example/realms/corp
client_id: lapse
person:
  name: preferred_username
  # Keycloak sends paths, so roles, rules and only_groups must name /dba instead of dba.
  groups: groups
