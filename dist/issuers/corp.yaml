# Users log in through the company's OpenID provider. Register the cluster at the provider with the redirect address
# http://127.0.0.1:7404/ as a public client, or configure its client secret in the file that login.issuers names.
issuer: corp
description: The company's single sign-on
url: https://login.corp.example
client_id: lapse
person:
  name: preferred_username
  groups: groups
login: 12h
