# Users log in with their Google Workspace accounts. This example is tested against a stub that imitates Google's
# documented behavior, and not against Google itself.
#
# Create an OAuth client of the type "Desktop app", and configure its client secret in the file that login.issuers names.
# Google's tokens have no groups, so assign roles to users.
issuer: google
description: Google Workspace
url: https://accounts.google.com
client_id: 000000000000-example.apps.googleusercontent.com
person:
  name: email
  # Without these conditions, every Google account can log in.
  when:
    - {claim: hd, pattern: corp.example}
    - {claim: email_verified, pattern: "true"}
# Google issues a refresh token only with access_type=offline, and only after it has prompted for consent.
authorization_parameters: [access_type=offline]
consent: true
