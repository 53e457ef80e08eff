issuer: corp
description: "The company's single sign-on"
url: https://login.corp.example
client_id: lapse
person:
  name: preferred_username
  groups: groups
  only_groups: [dba, oncall, platform]
login: 12h
