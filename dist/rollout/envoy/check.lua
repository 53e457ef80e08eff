-- Sends a marked check to the Lapse agent while a site is observed. The request does not wait for the agent's response.

local TIMEOUT_MS = 1000

-- Splits "192.0.2.7:443" or "[::1]:443" into the address and the port.
local function split_address(text)
  return text:match("^%[?(.-)%]?:(%d+)$")
end

function envoy_on_request(handle)
  local stream, request = handle:streamInfo(), handle:headers()
  local metadata = stream:dynamicMetadata():get("envoy.filters.http.rbac")
  if metadata == nil or metadata.lapse_shadow_effective_policy_id ~= "observe" then
    return
  end
  local client, client_port = split_address(stream:downstreamDirectRemoteAddress())
  local server, server_port = split_address(stream:downstreamDirectLocalAddress())
  local tls = stream:downstreamSslConnection()
  local check = {
    [":method"] = "GET",
    [":path"] = "/observe",
    [":authority"] = "localhost",
    ["x-original-uri"] = request:get(":path"),
    ["x-original-method"] = request:get(":method"),
    ["x-original-host"] = request:get(":authority"),
    -- The filter "clean" has overwritten this header with the client's address.
    ["x-real-ip"] = request:get("x-forwarded-for"),
    ["x-forwarded-user"] = request:get("x-forwarded-user"),
    ["x-client-certificate"] = tls and tls:urlEncodedPemEncodedPeerCertificate(),
    ["x-client-connection"] = table.concat({ client, client_port, server, server_port, stream:protocol() }, " "),
  }
  handle:httpCall("lapse", check, "", { timeout_ms = TIMEOUT_MS, asynchronous = true })
end
