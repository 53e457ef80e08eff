issuer: partner
url: https://login.partner.example
client_id: lapse
person:
  name: email
  id: oid
  groups: groups
  only_groups: [support-*, "CORP\\dba"]
  when:
    - claim: hd
      pattern: partner.example
login: 8h
device: true
